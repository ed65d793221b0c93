package kubecmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"etcd-steward/backup/rebuild"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/fromfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
)

type diffOptions struct {
	selection    selection
	fields       diff.Options
	point        command.PointOptions // the arguments name the rest
	objects      ObjectOptions
	api          api.Options
	fromTimeline string
	historyFile  fromfile.Options // the last side that is not live, if that is a file

	events, leases, summary, direct bool
}

func diffCommand() *command.Spec {
	o := new(diffOptions)
	return &command.Spec{
		Name: "diff", Summary: "compare objects of two restore points, or with live ones",
		Args: "[A] [B] [TYPE[/NAME]]", Usage: "steward kube diff A B [TYPE[/NAME]] [flags]",
		Help: `A and B are each a revision, a time, a backup ID, a file, "newest" or "live".`,
		Details: `Prints a summary by namespace and kind, then each object that was added, removed, changed or moved
(same name, new UID) from A to B. Without TYPE, all namespaces are compared. With TYPE, the namespace is
"default" unless you pass -n or -A. "newest" is the newest recorded revision. "live" is read through the API
server, or from etcd with --direct or if no kubeconfig exists. --from-file stands for A.
--content confirms the result of "kube apply". Nothing is restored.

   steward kube diff "yesterday 18:00" newest -n shop
   steward kube diff 41200 41950 deploy/web -n shop --status

Exits with 0 if nothing differs, with 3 if something does or neither side has the namespace, and with 1 if
a type could not be listed.` + apiDetails + objectDetails,
		Examples: []string{"steward kube diff -15m live"},
		Flags: slices.Concat(o.selection.flags(command.ChangesNothing), []*command.Flag{
			command.Bool(&o.fields.Content, "content", "ignore UIDs, and what Kubernetes generates"),
			command.Bool(&o.events, "events", "also compare events"),
			command.Bool(&o.leases, "leases", "also compare leases"),
			command.Bool(&o.summary, "summary", "print only the summary"),
			command.Bool(&o.direct, "direct", "read live objects from etcd, not the API server"),
			command.String(&o.point.Timeline, "timeline", "`TIMELINE` of A and B, if there are several"),
			command.String(&o.fromTimeline, "from-timeline", "`TIMELINE` of A, if it is not that of B"),
			o.point.WithoutFlag(),
		}, fieldFlags(&o.fields), apiFlags(&o.api), o.objects.Flags()),
		Uses: command.Reading | command.Etcd | command.Spool, Infer: true,
		Run: command.Searching(o.run),
	}
}

// fieldFlags choose which fields of objects are compared and shown.
func fieldFlags(o *diff.Options) []*command.Flag {
	return []*command.Flag{
		command.Bool(&o.Status, "status", "also compare the status"),
		command.Bool(&o.Metadata, "metadata", "also compare managedFields, generation and so on"),
		command.Bool(&o.Secrets, "show-secrets", "print the values of Secrets"),
	}
}

func (o *diffOptions) run(ctx context.Context, s *command.Session) (err error) {
	platform.SetHeapLimit(2 * command.StreamMemory)
	if err := o.completeArguments(s.Call); err != nil {
		return err
	}
	if o.fields.Content && (o.fields.Status || o.fields.Metadata) {
		return s.Usage("--content cannot be combined with --status or --metadata")
	}
	q, types, err := o.selection.parse(s.Call, s.Arg(2))
	if err != nil {
		return err
	}
	d := &keys.ObjectSides{}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := o.openSides(ctx, s, d); err != nil {
		return err
	}
	noteUnread(ctx, s.Call, d.First, q.Namespace)
	if q.Types, err = resolveTypes(ctx, d.First, d.Discover, types); err != nil {
		return err
	}
	o.selection.noteDefaultNamespace(s.Call, o.api, q)
	c := &diff.Comparison{Options: o.fields, Query: q, Events: o.events, Leases: o.leases}
	// The summary comes first, so the objects wait in a file.
	spool, err := rebuild.NewScratchDir(d.Repo.View.Scratch, 0)
	if err != nil {
		return err
	}
	defer spool.Remove(&err)
	spool.Unlink()
	w := bufio.NewWriter(spool.File)
	c.Each = objectWriter(s.Call, w, o.summary)
	if err := d.Compare(ctx, c); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	found, objects := c.Summary(), io.NewSectionReader(spool.File, 0, math.MaxInt64)
	if err := printDifferences(ctx, s.Call, d, found, objects); err != nil {
		return err
	}
	if found.Compared == 0 && len(found.Gaps) == 0 && q.Name == "" && inNamespace(q) {
		if err := checkNamespace(ctx, d, q.Namespace); err != nil {
			return err
		}
	}
	if found.Total.Moved > 0 {
		s.Note("to compare without new UIDs and generated objects: %s",
			hint.F("{%s --content}", s.Again(&o.fields.Status, &o.fields.Metadata, &o.objects.File.Name)))
	}
	return diffVerdict(s.Call, c.Query, found, o.historyFile)
}

// checkNamespace fails if neither side has a namespace: a mistyped one would have no differences.
func checkNamespace(ctx context.Context, d *keys.ObjectSides, name string) error {
	q := kube.Query{Types: []kube.Type{kube.Builtin("namespaces")}, Name: name}
	advice, exists, err := findNamespace(ctx, d.First, name)
	if err != nil || exists {
		return err
	}
	c := &diff.Comparison{Query: q, Each: func(*diff.Object) error { return nil }}
	if err := d.Compare(ctx, c); err != nil || c.Summary().Compared > 0 {
		return err
	}
	return command.Wanting(cmp.Or(advice, "check its name"), "namespace %q not found on either side", name)
}

// objectWriter returns a function that writes the lines of an object in the format that the flags choose.
func objectWriter(c *command.Call, w io.Writer, summaryOnly bool) func(*diff.Object) error {
	wide := c.Page().Wide
	switch {
	case summaryOnly:
		return func(*diff.Object) error { return nil }
	case c.JSON():
		return func(o *diff.Object) error { return json.NewEncoder(w).Encode(o) }
	}
	gap := "\n"
	return func(o *diff.Object) error {
		_, err := io.WriteString(w, gap+o.Title()+"\n"+o.Details(wide))
		gap = ""
		return err
	}
}

// printDifferences prints the summary, and then the lines of objectWriter.
func printDifferences(ctx context.Context, c *command.Call, d *keys.ObjectSides, found *diff.Summary,
	objects io.Reader,
) error {
	if !c.JSON() && len(found.Groups) > 0 {
		if err := c.PrintTo(c.Stdout, func(p *term.Page) { p.Table(diff.Table(found.Groups)) }); err != nil {
			return err
		}
	}
	head := struct {
		From    any           `json:"from"`
		To      any           `json:"to"`
		Summary *diff.Summary `json:"summary"`
	}{d.From, d.To, found}
	if d.LiveFirst {
		head.From, head.To = head.To, head.From
	}
	out := command.NewStream(c, head, "objects", func(line []byte) string { return string(line) },
		func(line []byte) any { return json.RawMessage(line) })
	for lines := bufio.NewReader(objects); ctx.Err() == nil; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return out.End(command.Counted{Count: found.Total.Sum()})
		}
		if err == nil {
			err = out.Add(line)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// diffVerdict returns nil only if everything was compared and nothing differs.
func diffVerdict(c *command.Call, q kube.Query, found *diff.Summary, history fromfile.Options) error {
	where := ""
	if inNamespace(q) {
		where = " in namespace " + q.Namespace
	}
	unreadable := found.Total.Unreadable
	differ := term.Counted(found.Total.Sum()-unreadable, "object differs", "objects differ") + where
	switch {
	case len(found.Gaps) > 0:
		for _, gap := range found.Gaps {
			if gap.Denied {
				gap.Reason = "permission denied: " + gap.String()
			}
			c.Note("not compared: %s", gap.Reason)
		}
		return fail.New(fail.Failed, fmt.Errorf("%s, and %s could not be listed", differ,
			term.Counted(len(found.Gaps), "type", "types")), directHint(found.Gaps[0].Err))
	case unreadable > 0:
		return command.Wanting("pass --encryption-config FILE for a missing key, or --direct for an unserved type",
			"%s, and %d cannot be compared", differ, unreadable)
	case found.Total.Sum() > 0:
		if found.Total.Removed > 0 && history.Name == "" {
			c.Note("to list deletions with the commands that undo them: %s", hint.F("{steward kube history --deleted}"))
		}
		return command.Wanting(
			hint.F("`{steward kube history TYPE/NAME -n NAMESPACE %s}` shows who changed an object and when", history.Args()),
			"%s", differ)
	case found.Compared == 0 && q.Name != "":
		return fail.New(fail.Failed, fmt.Errorf("%s not found%s on either side", c.Arg(2), where),
			"check the name, or pass -A to search all namespaces")
	}
	c.Note("no differences among %s%s", term.Counted(found.Compared, "object", "objects"), where)
	return nil
}
