package kubecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/past"
	"etcd-steward/cmd/steward/internal/screen"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

type historyOptions struct {
	selection selection
	fields    diff.Options
	span      command.SpanOptions
	objects   ObjectOptions
}

func historyCommand() *command.Spec {
	o := new(historyOptions)
	return &command.Spec{
		Name: "history", Summary: "show who changed an object, when and how", Args: "TYPE/NAME",
		Help: "Lists an object's versions, oldest first. Exits with 3 if there is no change.",
		Details: `Each version has its revision, time, field manager, and the fields that differ from the one before.
The object and its CRD need not exist any more. "<=" marks the latest possible time of a change that was not
recorded at once. A field manager is the name of a client, not of a user. Kubernetes records none for a
deletion, and often none for the removal of a field. With --from-time or --from-revision, less is downloaded.
Nothing is restored.` + objectDetails,
		Examples: []string{
			"steward kube history deploy/web -n shop",
			"steward kube history node/worker-3 --from-time -2h --status",
		},
		Flags: slices.Concat([]*command.Flag{o.selection.namespaceFlag().DefaultText("default")},
			fieldFlags(&o.fields), o.span.Flags(), o.objects.Flags()),
		Uses: command.Reading | command.Spool, Infer: true,
		Run: o.run,
	}
}

func (o *historyOptions) run(ctx context.Context, s *command.Session) (err error) {
	command.BoundMemory()
	arg := s.Arg(0)
	q, types, err := o.selection.parse(s.Call, arg)
	if err != nil {
		return err
	}
	if q.Name == "" {
		return s.Usage("invalid argument %q: want TYPE/NAME", arg)
	}
	h, err := o.openHistory(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.Close()) }()
	if q.Types, err = resolveTypes(ctx, h.Reader, h.Discover, types); err != nil {
		return err
	}
	if len(q.Types) > 1 {
		return s.Usage("invalid argument %q: want one type", arg)
	}
	if !q.Types[0].Namespaced {
		q.Namespace = ""
	}
	return o.printVersions(ctx, s.Call, h, q.Types[0].Ref(q.Namespace, q.Name))
}

func (o *historyOptions) openHistory(ctx context.Context, s *command.Session) (*past.History, error) {
	first, last, err := o.span.Points(s.Call)
	if err != nil {
		return nil, err
	}
	r, err := o.objects.openRepo(ctx, s)
	if err != nil {
		return nil, err
	}
	span, err := r.LocateSpan(ctx, first, last)
	if err != nil {
		return nil, err
	}
	s.NoteSpan(span)
	return r.OpenHistory(ctx, span, last.Without)
}

type versionCounts struct {
	command.Counted
	Hidden int `json:"hidden"`
}

func (o *historyOptions) printVersions(ctx context.Context, c *command.Call, h *past.History, ref kube.Ref,
) error {
	predecessor, err := h.Predecessor(ctx, ref)
	if err != nil {
		return err
	}
	versions, hidden := diff.NewHistory(h.Reader, predecessor, o.fields), 0
	out := command.NewStream(c, h.Span, "versions", versionText(h.Span, c.Page().Wide),
		func(v *diff.Version) any { return v })
	for change, err := range h.Changes(ctx, ref) {
		if err != nil {
			return err
		}
		if v := versions.Add(change); v == nil {
			hidden++
		} else if err := out.Add(v); err != nil {
			return err
		}
	}
	if err := out.End(versionCounts{command.Counted{Count: out.N}, hidden}); err != nil {
		return err
	}
	c.NoteIncomplete(h.Span)
	if hidden > 0 {
		c.Note("%s only in status or metadata: add --status and --metadata to see all",
			term.Counted(hidden, "more version differs", "more versions differ"))
	}
	switch {
	case out.N > 0:
		return nil
	case predecessor != nil:
		return command.Wanting("leave out --from-time and --from-revision to see its earlier versions",
			"%s not changed after revision %d, up to %d", ref, predecessor.Revision, h.Span.Last)
	}
	return command.Wanting(
		hint.F("check the name and the namespace: {steward kube get %s -A %s %s}", ref.Type(), o.objects.File.Args(), c.CommonArgs()),
		"%s not found in revisions %d to %d", ref, min(max(h.Span.First, 1), h.Span.Last), h.Span.Last)
}

func versionText(span *point.Span, wide bool) func(*diff.Version) string {
	const row = "%-*v  %-24s  %-10s  %s\n"
	width := max(len("revision"), len(fmt.Sprint(span.Last)))
	title := fmt.Sprintf(row, width, "REVISION", "SEEN", "CHANGE", "MANAGER")
	return func(v *diff.Version) string {
		seen := screen.ChangeTime(rebuild.Time{After: v.SeenAfter, By: v.SeenBy})
		text := title + fmt.Sprintf(row, width, v.Revision, seen, v.Change,
			cmp.Or(strings.Join(v.Managers, ", "), "-"))
		title = ""
		return text + v.Details(wide)
	}
}
