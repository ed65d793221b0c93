package kubecmd

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube/history"
)

// censusTopMax bounds --top.
const censusTopMax = 10_000

type censusOptions struct {
	selection selection
	top       int
	point     command.PointOptions
	objects   source.Objects
}

func censusCommand() *command.Spec {
	o := &censusOptions{top: 10}
	return &command.Spec{
		Name: "census", Summary: "count the objects and bytes of a restore point",
		Help: `Shows what fills etcd: objects and bytes by type and by namespace, the share of events, and the
largest keys.`,
		Details: `It also shows which key encrypts which objects, and whether that key was found. Sizes are those of
the current values, without etcd's history.` + objectDetails,
		Examples: []string{"steward kube census", "steward kube census -n shop --to-time -24h -o wide"},
		Flags: slices.Concat([]*command.Flag{
			o.selection.namespaceFlag(),
			command.Int(&o.top, "top", "`NUMBER` of types, namespaces and keys"),
		}, o.point.Flags(), command.ObjectFlags(&o.objects)),
		Uses: command.Reading | command.Spool, Infer: true,
		Run: command.Searching(o.run),
	}
}

type censusAnswer struct {
	Point point.Resolved `json:"point"`
	*history.Census
}

func (o *censusOptions) run(ctx context.Context, s *command.Call) (err error) {
	session.BoundMemory()
	if o.top < 1 || o.top > censusTopMax {
		return s.Usage("--top %d: want 1 to %d", o.top, censusTopMax)
	}
	q, _, err := o.selection.parse(s, "")
	if err != nil {
		return err
	}
	at, err := o.point.Point(s)
	if err != nil {
		return err
	}
	b, err := o.objects.OpenAt(ctx, s.Session, at)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	noteUnread(ctx, s, b.Reader, q.Namespace)
	census, err := history.TakeCensus(ctx, b.Reader, q.Namespace, o.top)
	if err != nil {
		return err
	}
	if census.Total.Objects == 0 {
		return session.Wanting(hint.F("`{steward kube get namespaces %s}` lists the namespaces", o.objects.File.Args()),
			"no objects found in namespace %q at revision %d", q.Namespace, b.Point.Revision)
	}
	err = s.Answer(censusAnswer{b.Point.Resolved(), census}, census.Print)
	noteObjectProblems(s, census.Problems, hint.Text{})
	return err
}
