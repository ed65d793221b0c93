package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/keyscmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

func kubeHistoryCommand() *cli.Command {
	return &cli.Command{
		Name:      "history",
		Usage:     "show who changed an object, when and how",
		ArgsUsage: "TYPE/NAME",
		Description: `Lists the versions of an object, the oldest first: revision, time, field manager, and the fields that differ from the version before.
The object and its CRD need not exist any more. "<=" marks the latest possible time of a change that was not recorded at once.
A field manager is the name of a client, not of a user. Kubernetes records none for a deletion, and often none for the removal of a field.
With --from-time or --from-revision, less is downloaded. Nothing is restored.

   steward kube history deploy/web -n shop
   steward kube history node/worker-3 --from-time -2h --status

Exits with 3 if there is no change.`,
		Flags: slices.Concat([]cli.Flag{command.TextFlag("namespace", "`NAMESPACE` of the object (default: default)", "n")},
			fieldFlags(), keyscmd.FromFlags(), command.PointFlags(), ObjectFlags()),
		Action: command.Restoring(kubeHistory),
	}
}

// objectPast is a span of the change log with the state that precedes it.
type objectPast struct {
	*backupObjects
	repo    *ObjectRepo
	span    *point.Span
	without string
	start   *point.Located // nil if the span begins with the snapshot's own history
}

func kubeHistory(ctx context.Context, s *command.Session) (err error) {
	command.BoundMemory()
	arg := s.Args().First()
	if q, _, err := parseSelection(s.Call, arg); err != nil {
		return err
	} else if q.Name == "" {
		return s.Usage("invalid argument %q: want TYPE/NAME", arg)
	}
	first, last, err := keyscmd.SpanPoints(s.Call)
	if err != nil {
		return err
	}
	p := &objectPast{without: last.Without}
	if p.repo, err = OpenObjectRepo(ctx, s); err != nil {
		return err
	}
	if p.span, err = keyscmd.LocateSpan(ctx, s.Call, p.repo.View, first, last); err != nil {
		return err
	}
	if err := p.fetchSnapshot(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	if err := p.readTypes(ctx); err != nil {
		return err
	}
	q, err := p.query(arg)
	if err != nil {
		return err
	}
	if len(q.Types) > 1 {
		return s.Usage("invalid argument %q: want one type", arg)
	}
	if !q.Types[0].Namespaced {
		q.Namespace = ""
	}
	return p.printVersions(ctx, q.Types[0].Ref(q.Namespace, q.Name))
}

func (p *objectPast) locateRevision(ctx context.Context, r object.Revision) (*point.Located, error) {
	return p.repo.LocatePoint(ctx, point.Point{Revision: r, Timeline: p.span.Timeline, Without: p.without})
}

// fetchSnapshot fetches the snapshot that leads to the revision before the span, or else to its first one.
func (p *objectPast) fetchSnapshot(ctx context.Context) (err error) {
	snapshot := p.span.Snapshot
	if p.span.First > 0 {
		if p.start, err = p.locateRevision(ctx, max(1, p.span.First-1)); fail.ExitCode(err) == fail.Unsafe {
			p.start, err = p.locateRevision(ctx, p.span.First)
		}
		if err != nil {
			return err
		}
		snapshot = p.start.Snapshot
	}
	p.backupObjects = &backupObjects{call: p.repo.call, discover: func() error { return p.searchTypes(ctx) }}
	if p.located, err = p.repo.LocatePoint(ctx, point.Point{ID: snapshot.ID}); err == nil {
		p.view, err = backup.OpenView(ctx, snapshot, p.repo.View)
	}
	return err
}

// readTypes reads the prefix and the CRDs from the snapshot alone, which spares two passes over the log.
func (p *objectPast) readTypes(ctx context.Context) (err error) {
	if p.Reader, err = kube.Open(ctx, keyscmd.SourceAt(p.view, p.located), p.repo.Options); !errors.Is(err,
		kube.ErrNotKubernetes) {
		return err
	}
	// The snapshot may be older than the first API server.
	end, err := p.repo.LocatePoint(ctx, point.Point{
		ID: p.located.Snapshot.ID, Revision: p.span.Last, Without: p.without,
	})
	if err == nil {
		p.Reader, err = kube.Open(ctx, keyscmd.SourceAt(p.view, end), p.repo.Options)
	}
	return err
}

// searchTypes adds the types of all CRDs that existed during the span, and those of objects without a CRD.
func (p *objectPast) searchTypes(ctx context.Context) error {
	crds := p.Range(kube.Query{Types: []kube.Type{kube.Builtin("customresourcedefinitions")}})
	if p.start != nil {
		for kv, err := range p.view.Get(ctx, p.start, crds) {
			if err != nil {
				return err
			}
			p.Define(kv)
		}
	}
	for c, err := range p.view.History(ctx, p.span, p.Range(kube.Query{})) {
		if err != nil {
			return err
		}
		p.Define(c.KeyValue)
	}
	return p.Discover(ctx)
}

// readPredecessor returns an object as it was before the span; nil if it did not exist, or is unknown.
func (p *objectPast) readPredecessor(ctx context.Context, key keys.Range) (found *kube.Object, _ error) {
	if p.start == nil {
		return nil, nil
	}
	for kv, err := range p.view.Get(ctx, p.start, key) {
		if err != nil {
			return nil, err
		}
		if o, ok := p.Object(kv); ok && o.Revision < int64(p.span.First) {
			found = o.Clone()
		}
	}
	return found, nil
}

func (p *objectPast) printVersions(ctx context.Context, ref kube.Ref) error {
	key := keys.Range{Key: []byte(p.Key(ref))}
	predecessor, err := p.readPredecessor(ctx, key)
	if err != nil {
		return err
	}
	history, hidden := diff.NewHistory(p.Reader, predecessor, fieldOptions(p.call)), 0
	out := keyscmd.NewStream(p.call, p.span, "versions", p.versionText(), func(v *diff.Version) any { return v })
	for c, err := range p.view.History(ctx, p.span, key) {
		if err != nil {
			return err
		}
		if v := history.Add(c); v == nil {
			hidden++
		} else if err := out.Add(v); err != nil {
			return err
		}
	}
	if err := out.End(map[string]int{"count": out.N, "hidden": hidden}); err != nil {
		return err
	}
	keyscmd.NoteIncomplete(p.call, p.span)
	if hidden > 0 {
		p.call.Note("%s only in status or metadata: add --status and --metadata to see all",
			term.Counted(hidden, "more version differs", "more versions differ"))
	}
	switch {
	case out.N > 0:
		return nil
	case predecessor != nil:
		return command.Wanting("leave out --from-time and --from-revision to see its earlier versions",
			"%s not changed after revision %d, up to %d", ref, predecessor.Revision, p.span.Last)
	}
	list := restore.Command{
		Args: append([]string{"steward", "kube", "get", ref.Type(), "-A"}, p.call.CommonArgs()...),
	}
	return command.Wanting("check the name and the namespace: "+list.String(),
		"%s not found in revisions %d to %d", ref, min(max(p.span.First, 1), p.span.Last), p.span.Last)
}

func (p *objectPast) versionText() func(*diff.Version) string {
	const row = "%-*v  %-24s  %-10s  %s\n"
	width, wide := max(len("revision"), len(fmt.Sprint(p.span.Last))), p.call.Page().Wide
	title := fmt.Sprintf(row, width, "REVISION", "SEEN", "CHANGE", "MANAGER")
	return func(v *diff.Version) string {
		seen := keyscmd.ChangeTime(rebuild.Time{After: v.SeenAfter, By: v.SeenBy})
		text := title + fmt.Sprintf(row, width, v.Revision, seen, v.Change,
			cmp.Or(strings.Join(v.Managers, ", "), "-"))
		title = ""
		return text + v.Details(wide)
	}
}
