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
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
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
	objects      source.Objects
	api          api.Options
	fromTimeline string
	historyFile  source.File // the last side that is not live, if that is a file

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
		Flags: slices.Concat(o.selection.flags(session.ChangesNothing), []*command.Flag{
			command.Bool(&o.fields.Content, "content", "ignore UIDs, and what Kubernetes generates"),
			command.Bool(&o.events, "events", "also compare events"),
			command.Bool(&o.leases, "leases", "also compare leases"),
			command.Bool(&o.summary, "summary", "print only the summary"),
			command.Bool(&o.direct, "direct", "read live objects from etcd, not the API server"),
			command.String(&o.point.Timeline, "timeline", "`TIMELINE` of A and B, if there are several"),
			command.String(&o.fromTimeline, "from-timeline", "`TIMELINE` of A, if it is not that of B"),
			o.point.WithoutFlag(),
		}, fieldFlags(&o.fields), apiFlags(&o.api), command.ObjectFlags(&o.objects)),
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

func (o *diffOptions) run(ctx context.Context, s *command.Call) (err error) {
	platform.SetHeapLimit(2 * session.StreamMemory)
	if err := o.completeArguments(s); err != nil {
		return err
	}
	if o.fields.Content && (o.fields.Status || o.fields.Metadata) {
		return s.Usage("--content cannot be combined with --status or --metadata")
	}
	q, types, err := o.selection.parse(s, s.Arg(2))
	if err != nil {
		return err
	}
	d := &keys.ObjectSides{}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := o.openSides(ctx, s, d); err != nil {
		return err
	}
	noteUnread(ctx, s, d.First, q.Namespace)
	if q.Types, err = resolveTypes(ctx, d.First, d.Discover, types); err != nil {
		return err
	}
	o.selection.noteDefaultNamespace(s, o.api, q)
	c := &diff.Comparison{Options: o.fields, Query: q, Events: o.events, Leases: o.leases}
	// The summary comes first, so the objects wait in a file.
	spool, err := rebuild.NewScratchDir(d.Repo.View.Scratch, 0)
	if err != nil {
		return err
	}
	defer spool.Remove(&err)
	spool.Unlink()
	w := bufio.NewWriter(spool.File)
	c.Each = objectWriter(s, w, o.summary)
	if err := d.Compare(ctx, c); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	found, objects := c.Summary(), io.NewSectionReader(spool.File, 0, math.MaxInt64)
	if err := printDifferences(ctx, s, d, found, objects); err != nil {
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
	return diffVerdict(s, c.Query, found, o.historyFile)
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
	return session.Wanting(cmp.Or(advice, "check its name"), "namespace %q not found on either side", name)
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
func diffVerdict(c *command.Call, q kube.Query, found *diff.Summary, history source.File) error {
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
		return session.Wanting("pass --encryption-config FILE for a missing key, or --direct for an unserved type",
			"%s, and %d cannot be compared", differ, unreadable)
	case found.Total.Sum() > 0:
		if found.Total.Removed > 0 && history.Name == "" {
			c.Note("to list deletions with the commands that undo them: %s", hint.F("{steward kube history --deleted}"))
		}
		return session.Wanting(
			hint.F("`{steward kube history TYPE/NAME -n NAMESPACE %s}` shows who changed an object and when", history.Args()),
			"%s", differ)
	case found.Compared == 0 && q.Name != "":
		return fail.New(fail.Failed, fmt.Errorf("%s not found%s on either side", c.Arg(2), where),
			"check the name, or pass -A to search all namespaces")
	}
	c.Note("no differences among %s%s", term.Counted(found.Compared, "object", "objects"), where)
	return nil
}

// completeArguments puts --from-file in the place of A.
func (o *diffOptions) completeArguments(c *command.Call) error {
	if file := o.objects.File.Name; file != "" {
		c.Arguments = append([]string{file}, c.Arguments...)
	}
	switch n := len(c.Arguments); {
	case n < 2:
		return fail.New(fail.Usage, errors.New("missing argument: A or B"),
			hint.F("name two moments, such as -15m, a revision, newest or live: {steward kube diff newest live}"))
	case n > 3:
		return c.Usage("unexpected argument %q: --from-file stands for A", c.Arg(3))
	}
	return nil
}

// A side is a restore point of the store, or a file.
type side struct {
	point.Point
	file string
}

// parseSide returns the restore point that an argument names; nil for the live cluster.
func (o *diffOptions) parseSide(c *command.Call, arg, timeline string) (_ *side, err error) {
	p := &side{Point: point.Point{Without: strings.Join(o.point.Without, ",")}}
	number, notNumber := strconv.ParseInt(arg, 10, 64)
	id, notID := object.ParseSnapshotID(strings.ToUpper(arg))
	switch {
	case arg != "" && arg == o.objects.File.Name:
		return &side{file: arg}, nil
	case strings.EqualFold(arg, "live"):
		return nil, nil
	case notID == nil:
		p.ID = id
		return p, nil
	case notNumber == nil && number < 1:
		return nil, c.Usage("revision %s: want 1 or more", arg)
	case notNumber == nil:
		p.Revision = object.Revision(number)
	case source.BackupID(arg) != point.Newest:
		if p.Time, err = command.ParseWhen(arg, time.Now()); err != nil && source.NamesFile(arg) {
			return &side{file: arg}, nil
		} else if err != nil {
			return nil, fail.Hint(err, "pass live, newest, a revision, a backup ID, a file, or a time: "+command.WhenHint)
		}
	}
	if timeline != "" {
		p.Timeline, err = object.ParseTimeline(strings.ToLower(timeline))
	}
	return p, fail.New(fail.Usage, err, hint.F("{steward backup list -o wide}"))
}

// parseSides reads A and B, and rejects the flags that apply to neither.
func (o *diffOptions) parseSides(c *command.Call) (a, b *side, err error) {
	a, err = o.parseSide(c, c.Arg(0), cmp.Or(o.fromTimeline, o.point.Timeline))
	if err == nil {
		b, err = o.parseSide(c, c.Arg(1), o.point.Timeline)
	}
	fixed := func(p *side) bool { return p == nil || p.file != "" || p.ID != "" }
	switch throughAPI := c.Given(&o.api.Kubeconfig, &o.api.Context); {
	case err != nil:
	case a == nil && b == nil:
		err = c.Usage("A and B cannot both be live")
	case a != nil && b != nil && (throughAPI || o.direct):
		err = c.Usage("--direct, --kubeconfig and --context require that A or B is live")
	case throughAPI && o.direct:
		err = c.Usage("--direct cannot be combined with --kubeconfig or --context")
	case fixed(a) && (c.Given(&o.fromTimeline) || fixed(b) && c.Given(&o.point.Timeline)):
		err = c.Usage("a timeline cannot be combined with a backup ID, a file or live")
	}
	return a, b, err
}

// openSides opens the sides that the command line names. It finds both before anything is downloaded.
func (o *diffOptions) openSides(ctx context.Context, s *command.Call, d *keys.ObjectSides) error {
	from, to, err := o.parseSides(s)
	if err != nil {
		return err
	}
	labels := [2]string{"from", "to"}
	if d.LiveFirst = from == nil; d.LiveFirst {
		from, to, labels = to, nil, [2]string{"to", "from"}
	}
	o.historyFile = source.File{Name: cmp.Or(to, from).file, SkipHashCheck: o.objects.File.SkipHashCheck}
	q := source.Read(from.Point)
	if to != nil && to.file == "" { // an older copy must not stand in for the later side
		q.Point = to.Point
	}
	d.Repo, d.Other, err = o.objects.OpenRepos(ctx, s.Session, q, from.file, o.historyFile.Name)
	if err != nil {
		return err
	}
	a, err := d.Repo.Locate(ctx, from.Point)
	if err != nil {
		return hintArguments(err)
	}
	d.From = a.Resolved()
	s.NotePoint(labels[0]+" ", d.From)
	search := source.Search{Session: s.Session, Repo: d.Repo, With: func(flags ...string) hint.Text {
		rest := s.RepeatAll(&o.fromTimeline, &o.point.Timeline, &o.direct, &o.api.Kubeconfig, &o.api.Context)
		return hint.F("{steward kube diff %d newest %s %s %s}", a.Revision, s.Arguments[2:], rest, flags)
	}}
	if to == nil {
		search.NoteUncompared(ctx, a, nil, point.Point{})
		return o.openCluster(ctx, s, d, a, labels[1])
	}
	b, err := d.Other.Locate(ctx, to.Point)
	if err != nil {
		return hintArguments(err)
	}
	d.To = b.Resolved()
	s.NotePoint(labels[1]+" ", b.Resolved())
	search.NoteUncompared(ctx, a, b, to.Point)
	return d.OpenReaders(ctx, a, b)
}

// hintArguments rewords a hint that names the flags of a restore point, for which this command has arguments.
func hintArguments(err error) error {
	reworded := fail.AdviceOf(err).Reword(strings.NewReplacer("--to-revision ", "revision ", "--to-time ", "").Replace)
	if reworded.Equal(fail.AdviceOf(err)) {
		return err
	}
	return fail.Hint(err, reworded)
}

// openCluster opens a restore point and the live cluster.
func (o *diffOptions) openCluster(ctx context.Context, s *command.Call, d *keys.ObjectSides,
	a *point.Located, label string,
) error {
	if !o.direct && (!s.IsSet(session.Endpoints) || s.Given(&o.api.Kubeconfig, &o.api.Context)) {
		client, err := api.Connect(o.api)
		if err == nil {
			s.NoteLiveSide(label+" the API server at "+client.Server(), nil)
			return openServer(ctx, d, a, client)
		}
		if !errors.Is(err, api.ErrNoKubeconfig) || s.Given(&o.api.Context) {
			return err
		}
		s.Note("%v: reading the live objects from etcd", err)
	}
	etcd, err := s.Access()
	if err != nil {
		return err
	}
	if err := d.OpenLive(ctx, etcd); err != nil {
		return err
	}
	s.NoteLiveSide(d.DescribeLive(label))
	return d.OpenReaders(ctx, a, nil)
}

func openServer(ctx context.Context, d *keys.ObjectSides, a *point.Located, client *api.Client) error {
	if err := d.OpenReaders(ctx, a, nil); err != nil {
		return err
	}
	err := d.OpenServer(ctx, client)
	if fail.AdviceOf(err).IsZero() || errors.Is(err, api.ErrOtherCluster) {
		return err
	}
	return fail.Hint(err, directHint(err))
}

// directHint returns the ways around an error of the API server.
func directHint(err error) hint.Text {
	return hint.Join(", or: ", hint.Plain("add --direct to read from etcd"), fail.AdviceOf(err))
}
