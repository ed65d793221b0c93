package kubecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/keyring"
)

func KubeGroup() *cli.Command {
	return command.Group("kube", "read, compare and bring back Kubernetes objects; verify a restore",
		kubeGetCommand(), kubeCensusCommand(), kubeHistoryCommand(), kubeDiffCommand(),
		kubeApplyCommand(),
		kubeVerifyCommand(),
	)
}

// ObjectFlags are for the commands that read the objects of a backup.
func ObjectFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("etcd-prefix", "the API server's --etcd-`PREFIX` (default: detected)"),
		command.TextFlag("encryption-config",
			"`FILE` with an EncryptionConfiguration, tried before this machine's and the node kits'"),
		command.SpoolFlag(), command.StandbyFlag(), command.NoStandbyFlag(),
	}
}

// selectFlags are kubectl's flags for which objects are meant.
func selectFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("namespace", "only objects in this `NAMESPACE`", "n"),
		command.BoolFlag("all-namespaces", "objects in all namespaces", "A"),
		command.TextFlag("selector", "only objects with these `LABELS`, as in app=web,tier!=cache", "l"),
	}
}

// KubeOptions returns the prefix and the keys of encryption at rest. Without a repository in o, no node kits
// are searched.
func KubeOptions(ctx context.Context, s *command.Session, o backup.ViewOptions) (_ kube.Options, err error) {
	search := keyring.Options{Root: "/", Repo: o.Repo, Identities: o.Identities, Note: s.Note}
	if file := s.String("encryption-config"); file != "" {
		if search.Given, err = keyring.ReadFile(file); err != nil {
			return kube.Options{}, fail.New(fail.Usage, fmt.Errorf("--encryption-config: %w", err),
				"pass the file of kube-apiserver's --encryption-provider-config")
		}
	}
	return kube.Options{Prefix: s.String("etcd-prefix"), Keys: keyring.New(ctx, search)}, nil
}

// ObjectRepo is a repository that was opened to read the objects of any number of restore points.
type ObjectRepo struct {
	call    *command.Call
	View    backup.ViewOptions
	Options kube.Options
}

func OpenObjectRepo(ctx context.Context, s *command.Session) (_ *ObjectRepo, err error) {
	if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
		return nil, err
	}
	r := &ObjectRepo{call: s.Call, View: backup.ViewOptions{StandbyCache: command.StandbyCache(s)}}
	r.View.Note, r.View.Progress = func(n string) { s.Note("%s", n) }, s.Bars.Update
	if r.View.Standby, err = command.StandbyToUse(s); err != nil {
		return nil, err
	}
	if r.View.Identities, r.View.Scratch, r.View.Repo, err = s.ForReading(ctx); err != nil {
		return nil, err
	}
	r.Options, err = KubeOptions(ctx, s, r.View)
	return r, err
}

// backupObjects are the objects of a restore point.
type backupObjects struct {
	*kube.Reader
	located  *point.Located
	view     *backup.View
	call     *command.Call
	discover func() error // Reader.Discover, in the context of the command
}

// openObjects fetches a restore point, and reports which one it is. The caller must close the result.
func openObjects(ctx context.Context, s *command.Session, at point.Point) (*backupObjects, error) {
	r, err := OpenObjectRepo(ctx, s)
	if err != nil {
		return nil, err
	}
	l, err := r.LocatePoint(ctx, at)
	if err != nil {
		return nil, err
	}
	s.NotePoint("", l.Resolved())
	return r.objectsAt(ctx, l)
}

func (r *ObjectRepo) LocatePoint(ctx context.Context, at point.Point) (*point.Located, error) {
	return point.Locate(ctx, r.View.Repo, at, point.Options{Identities: r.View.Identities})
}

// objectsAt fetches a located restore point. The caller must close the result.
func (r *ObjectRepo) objectsAt(ctx context.Context, l *point.Located) (*backupObjects, error) {
	v, err := backup.OpenView(ctx, l.Snapshot, r.View)
	if err != nil {
		return nil, err
	}
	reader, err := kube.Open(ctx, keyscmd.SourceAt(v, l), r.Options)
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return &backupObjects{
		Reader: reader, located: l, view: v, call: r.call,
		discover: func() error { return reader.Discover(ctx) },
	}, nil
}

// Close frees the disk space of the snapshot.
func (b *backupObjects) Close() error { return b.view.Close() }

// parseSelection checks selectFlags and an argument TYPE[,TYPE][/NAME], which may be empty. It needs no
// backup, and leaves the types unresolved. With a type but without -n or -A, the namespace is "default".
func parseSelection(c *command.Call, arg string) (q kube.Query, types string, err error) {
	types, name, named := strings.Cut(arg, "/")
	q.Name, q.Namespace = name, c.String("namespace")
	everywhere := c.Bool("all-namespaces")
	switch {
	case named && (types == "" || name == "" || strings.Contains(name, "/")):
		return q, "", c.Usage("invalid argument %q: want TYPE or TYPE/NAME", arg)
	case c.IsSet("namespace") && q.Namespace == "", strings.Contains(q.Namespace, "/"):
		return q, "", c.Usage("invalid namespace %q", q.Namespace)
	case everywhere && q.Namespace != "":
		return q, "", c.Usage("--namespace and --all-namespaces are mutually exclusive")
	case !everywhere && q.Namespace == "" && types != "":
		q.Namespace = "default"
	}
	if q.Selector, err = kube.ParseSelector(c.String("selector")); err != nil {
		return q, "", c.Usage("%w", err)
	}
	return q, types, nil
}

// query is parseSelection with the types of the backup.
func (b *backupObjects) query(arg string) (kube.Query, error) {
	q, types, err := parseSelection(b.call, arg)
	if err != nil || types == "" {
		return q, err
	}
	if q.Types, err = b.ResolveList(types); errors.Is(err, kube.ErrUnknownType) {
		if err := b.discover(); err != nil {
			return q, err
		}
		q.Types, err = b.ResolveList(types)
	}
	if err != nil {
		return q, fail.New(fail.Usage, err, suggestType(b.Reader, types))
	}
	return q, nil
}

// suggestType returns the hint for a list of types that cannot be resolved.
func suggestType(r *kube.Reader, types string) string {
	const census = "`steward kube census -o wide` lists the types in the backup"
	var known []string
	for _, t := range r.Types() {
		known = append(append(known, t.Resource, t.String()), t.ShortNames...)
	}
	// Two letters resemble too many words.
	known = slices.DeleteFunc(known, func(name string) bool { return len(name) < 3 })
	for name := range strings.SplitSeq(types, ",") {
		best := command.Resembling(strings.ToLower(name), known)
		if _, err := r.ResolveList(name); errors.Is(err, kube.ErrUnknownType) && best != "" {
			return fmt.Sprintf("did you mean %s? %s", term.Clean(best), census)
		}
	}
	return census
}
