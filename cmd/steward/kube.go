package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/keyring"
)

func kubeGroup() *cli.Command {
	return group("kube", "read, compare and bring back Kubernetes objects; verify a restore",
		kubeGetCommand(), kubeCensusCommand(), kubeHistoryCommand(), kubeDiffCommand(),
		kubeApplyCommand(),
		kubeVerifyCommand(),
	)
}

// objectFlags are for the commands that read the objects of a backup.
func objectFlags() []cli.Flag {
	return []cli.Flag{
		textFlag("etcd-prefix", "the API server's --etcd-`PREFIX` (default: detected)"),
		textFlag("encryption-config",
			"`FILE` with an EncryptionConfiguration, tried before this machine's and the node kits'"),
		spoolFlag(), standbyFlag(), noStandbyFlag(),
	}
}

// selectFlags are kubectl's flags for which objects are meant.
func selectFlags() []cli.Flag {
	return []cli.Flag{
		textFlag("namespace", "only objects in this `NAMESPACE`", "n"),
		boolFlag("all-namespaces", "objects in all namespaces", "A"),
		textFlag("selector", "only objects with these `LABELS`, as in app=web,tier!=cache", "l"),
	}
}

// kubeOptions returns the prefix and the keys of encryption at rest. Without a repository in o, no node kits
// are searched.
func kubeOptions(ctx context.Context, s *session, o backup.ViewOptions) (_ kube.Options, err error) {
	search := keyring.Options{Root: "/", Repo: o.Repo, Identities: o.Identities, Note: s.note}
	if file := s.String("encryption-config"); file != "" {
		if search.Given, err = keyring.ReadFile(file); err != nil {
			return kube.Options{}, fail.New(fail.Usage, fmt.Errorf("--encryption-config: %w", err),
				"pass the file of kube-apiserver's --encryption-provider-config")
		}
	}
	return kube.Options{Prefix: s.String("etcd-prefix"), Keys: keyring.New(ctx, search)}, nil
}

// objectRepo is a repository that was opened to read the objects of any number of restore points.
type objectRepo struct {
	call    *call
	view    backup.ViewOptions
	options kube.Options
}

func openObjectRepo(ctx context.Context, s *session) (_ *objectRepo, err error) {
	if s.typedIdentities, err = s.identitiesOrAsk(ctx); err != nil {
		return nil, err
	}
	r := &objectRepo{call: s.call, view: backup.ViewOptions{StandbyCache: standbyCache(s)}}
	r.view.Note, r.view.Progress = func(n string) { s.note("%s", n) }, s.bars.Update
	if r.view.Standby, err = standbyToUse(s); err != nil {
		return nil, err
	}
	if r.view.Identities, r.view.Scratch, r.view.Repo, err = s.forReading(ctx); err != nil {
		return nil, err
	}
	r.options, err = kubeOptions(ctx, s, r.view)
	return r, err
}

// backupObjects are the objects of a restore point.
type backupObjects struct {
	*kube.Reader
	located  *point.Located
	view     *backup.View
	call     *call
	discover func() error // Reader.Discover, in the context of the command
}

// openObjects fetches a restore point, and reports which one it is. The caller must close the result.
func openObjects(ctx context.Context, s *session, at point.Point) (*backupObjects, error) {
	r, err := openObjectRepo(ctx, s)
	if err != nil {
		return nil, err
	}
	l, err := r.locatePoint(ctx, at)
	if err != nil {
		return nil, err
	}
	s.notePoint("", l.Resolved())
	return r.objectsAt(ctx, l)
}

func (r *objectRepo) locatePoint(ctx context.Context, at point.Point) (*point.Located, error) {
	return point.Locate(ctx, r.view.Repo, at, point.Options{Identities: r.view.Identities})
}

// objectsAt fetches a located restore point. The caller must close the result.
func (r *objectRepo) objectsAt(ctx context.Context, l *point.Located) (*backupObjects, error) {
	v, err := backup.OpenView(ctx, l.Snapshot, r.view)
	if err != nil {
		return nil, err
	}
	reader, err := kube.Open(ctx, sourceAt(v, l), r.options)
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
func parseSelection(c *call, arg string) (q kube.Query, types string, err error) {
	types, name, named := strings.Cut(arg, "/")
	q.Name, q.Namespace = name, c.String("namespace")
	everywhere := c.Bool("all-namespaces")
	switch {
	case named && (types == "" || name == "" || strings.Contains(name, "/")):
		return q, "", c.usage("invalid argument %q: want TYPE or TYPE/NAME", arg)
	case c.IsSet("namespace") && q.Namespace == "", strings.Contains(q.Namespace, "/"):
		return q, "", c.usage("invalid namespace %q", q.Namespace)
	case everywhere && q.Namespace != "":
		return q, "", c.usage("--namespace and --all-namespaces are mutually exclusive")
	case !everywhere && q.Namespace == "" && types != "":
		q.Namespace = "default"
	}
	if q.Selector, err = kube.ParseSelector(c.String("selector")); err != nil {
		return q, "", c.usage("%w", err)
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
		best := resembling(strings.ToLower(name), known)
		if _, err := r.ResolveList(name); errors.Is(err, kube.ErrUnknownType) && best != "" {
			return fmt.Sprintf("did you mean %s? %s", term.Clean(best), census)
		}
	}
	return census
}
