package kubecmd

import (
	"context"
	"errors"
	"slices"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/kube/inspect"
)

// censusTopMax bounds --top.
const censusTopMax = 10_000

func kubeCensusCommand() *cli.Command {
	return &cli.Command{
		Name:  "census",
		Usage: "count the objects and bytes of a restore point",
		Description: `Shows what fills etcd: objects and bytes by type and by namespace, the share of events, and the largest keys. It also shows which
key encrypts which objects, and whether that key was found. Sizes are those of the current values, without etcd's history.

   steward kube census
   steward kube census -n shop --to-time -24h -o wide`,
		Flags: slices.Concat([]cli.Flag{
			command.TextFlag("namespace", "only objects in this `NAMESPACE`", "n"),
			&cli.IntFlag{Name: "top", Value: 10, Usage: "show this `NUMBER` of types, namespaces and keys"},
		}, command.PointFlags(), ObjectFlags()),
		Action: command.Restoring(kubeCensus),
	}
}

func kubeCensus(ctx context.Context, s *command.Session) (err error) {
	command.BoundMemory()
	top := s.Int("top")
	if top < 1 || top > censusTopMax {
		return s.Usage("--top %d: want 1 to %d", top, censusTopMax)
	}
	q, _, err := parseSelection(s.Call, "")
	if err != nil {
		return err
	}
	b, err := openChosenObjects(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	census, err := inspect.TakeCensus(ctx, b.Reader, q.Namespace, top)
	if err != nil {
		return err
	}
	if census.Total.Objects == 0 {
		return command.Wanting("`steward kube get namespaces` lists the namespaces",
			"no objects found in namespace %q at revision %d", q.Namespace, b.located.Revision)
	}
	err = s.Answer(struct {
		Point point.Resolved `json:"point"`
		*inspect.Census
	}{b.located.Resolved(), census}, census.Print)
	noteObjectProblems(s.Call, census.Problems, "")
	return err
}
