package keyscmd

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
)

type historyOptions struct {
	rangeOptions
	deleted bool
	since   string
	span    command.SpanOptions
	file    source.File
	standby session.StandbyOptions
	own     int // deletions of steward's own keys
}

func historyCommand() *command.Spec {
	o := new(historyOptions)
	return &command.Spec{
		Name: "history", Summary: "list the changes of keys", Args: rangeArgs, AnyArgs: true,
		Usage: "steward keys history KEY [RANGE_END] [--prefix] [flags]",
		Help:  "Lists the changes on one timeline, oldest first. Exits with 3 for none.",
		Details: `Each line has the revision, the time, put or delete, the key, and the beginning of the value.
"<=" marks the latest possible time of a change that was not recorded at once. The history begins with one
snapshot, which has the last change of each key. With --from-time or --from-revision, less is downloaded.
With --deleted, each row is all that one revision has deleted, with the command that puts it back. A burst of
deletions also gets one command for all of them. History beyond a restore, a break or a gap is named, with the
command that searches it. Nothing is restored.`,
		Examples: []string{
			"steward keys history --deleted --since 2h",
			"steward keys history /app/config --identity steward-identity.txt",
			"steward keys history /registry/secrets/ --prefix --from-time -2h --keys-only",
		},
		Flags: slices.Concat(o.rangeFlags(), []*command.Flag{
			command.Bool(&o.deleted, "deleted", "only deletions, each with its undo; without a KEY, of all keys"),
			command.String(&o.since, "since", "begin this `DURATION` ago, as in 2h, or at a time"),
			o.limitFlag("only the newest `NUMBER` of changes"),
		}, o.span.Flags(), command.FileFlags(&o.file), command.Rare(command.StandbyFlags(&o.standby)...)),
		Uses: command.Reading | command.Spool,
		Run:  command.Searching(o.run),
	}
}

func (o *historyOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	if o.deleted && len(s.Arguments) == 0 && !o.fromKey {
		o.prefix = true // all keys
	}
	selected, err := o.keyRange(s)
	if err != nil {
		return err
	}
	first, last, err := o.span.PointsSince(s, &o.since)
	if err != nil {
		return err
	}
	r, err := o.file.OpenRepo(ctx, s.Session, &o.standby, source.Read(last))
	if err != nil {
		return err
	}
	w := keys.Window{Since: first, Until: last, Gaps: true}
	span, err := o.locate(ctx, s, r, w)
	if err != nil {
		return err
	}
	s.NoteSpan(span)
	list, lacking := o.printChanges, "not changed"
	if o.deleted {
		list, lacking = o.printDeletions, "not deleted"
	}
	n, err := list(s, span, r.Changes(ctx, span, selected))
	if err != nil {
		return err
	}
	s.NoteIncomplete(span)
	if o.own > 0 {
		s.Note("not listed: %s of steward's own lock and test keys", term.Counted(o.own, "deletion", "deletions"))
		lacking += ", apart from steward's own,"
	}
	if o.deleted && !span.Until.IsZero() {
		s.Note("a deletion of the last seconds is not listed yet: %s", waitForLog)
	}
	if n == 0 { // a compaction leaves nothing of a deleted key
		err = o.notFound(s, &o.file, span.First > 0, "%s in revisions %d to %d", lacking,
			min(max(1, span.Complete), span.Last), span.Last)
	}
	with := func(flags ...string) hint.Text {
		return hint.F("{steward keys history %s}", withKeys(s.Arguments, flags))
	}
	return source.Search{Session: s.Session, Repo: r, With: with}.Conclude(ctx, w, []*point.Span{span}, err,
		s.RepeatAll(append(o.span.Bounds(), &o.since)...))
}

// locate lets --since reach further back than the history does, and says where that begins.
func (o *historyOptions) locate(ctx context.Context, c *command.Call, r *keys.Repo, w keys.Window,
) (*point.Span, error) {
	if o.since == "" {
		return r.LocateSpan(ctx, w.Since, w.Until)
	}
	p, err := r.LocatePeriod(ctx, w)
	if err != nil {
		return nil, err
	}
	if len(p.Spans) == 1 && p.Short != "" {
		c.Note("%s", p.Short)
	}
	return p.Newest(), nil
}

// printChanges prints all changes, or the last ones, and counts all.
func (o *historyOptions) printChanges(c *command.Call, s *point.Span, changes iter.Seq2[query.Change, error],
) (n int, err error) {
	out, limit := o.changeStream(c, s), o.limit
	var kept []query.Change // a ring, if there is a limit
	for ch, err := range changes {
		if err != nil {
			return n, err
		}
		n++
		if limit == 0 {
			if err := out.Add(ch); err != nil {
				return n, err
			}
			continue
		}
		ch.KeyValue.Key, ch.KeyValue.Value = bytes.Clone(ch.KeyValue.Key), bytes.Clone(ch.KeyValue.Value)
		if len(kept) < limit {
			kept = append(kept, ch)
		} else {
			kept[(n-1)%limit] = ch
		}
	}
	for i := range kept {
		if err := out.Add(kept[(max(0, n-limit)+i)%limit]); err != nil {
			return n, err
		}
	}
	if more := n - out.N; more > 0 {
		c.Note("%d older changes are not shown: --limit %d", more, limit)
	}
	return n, out.End(command.Counted{Count: out.N})
}

// changeJSON is one change.
type changeJSON struct {
	Revision  object.Revision `json:"revision"`
	Sub       int64           `json:"sub"`
	Type      string          `json:"type"`
	SeenAfter time.Time       `json:"seen_after,omitzero"`
	SeenBy    time.Time       `json:"seen_by,omitzero"`
	KV        *keyJSON        `json:"kv"`
}

func (o *historyOptions) changeStream(c *command.Call, s *point.Span) *command.Stream[query.Change] {
	width := max(len("revision"), len(fmt.Sprint(s.Last)))
	title := fmt.Sprintf("%*s  %-24s  %-6s  %s\n", width, "REVISION", "SEEN", "CHANGE", "KEY, VALUE")
	text := func(ch query.Change) string {
		before := title
		title = ""
		what, value := "put", ""
		if ch.Deleted {
			what = "delete"
		} else if !o.keysOnly {
			value = "  " + o.Shorten(ch.KeyValue.Value)
		}
		return before + fmt.Sprintf("%*d  %-24s  %-6s  %s%s\n", width, ch.Revision, command.ChangeTime(ch.Time),
			what, o.Escape(ch.KeyValue.Key, false), value)
	}
	return command.NewStream(c, s, "changes", text, func(ch query.Change) any {
		out := changeJSON{
			Revision: ch.Revision, Sub: ch.Sub, Type: "PUT", SeenAfter: ch.Time.After,
			SeenBy: ch.Time.By, KV: o.keyJSON(&ch.KeyValue),
		}
		if ch.Deleted {
			out.Type = "DELETE"
		}
		return out
	})
}

// burstPause is the longest time between two deletions of one burst, as for Kubernetes' objects.
const burstPause = time.Minute

// A burst is deletions in close succession that one restore point can undo, such as those of a loop.
type burst struct {
	// keys has the revision of the first deletion, and the keys of all.
	keys      deletion
	deletions int
	last      *deletion
}

// accepts reports whether a deletion continues the burst. The restore point before the burst must have the
// last values of its keys. Kubernetes' objects have another undo.
func (b *burst) accepts(d *deletion) bool {
	return d.SeenBy.Sub(b.last.SeenBy) <= burstPause && d.lastPut < b.keys.Revision &&
		d.isOfKubernetes() == b.last.isOfKubernetes()
}

func (b *burst) add(d *deletion) {
	b.keys.add(d.First)
	b.keys.add(d.Last)
	b.deletions++
	b.last = d
}

// markBursts sets ends in the last deletion of each burst.
func markBursts(all iter.Seq2[*deletion, error]) iter.Seq2[*deletion, error] {
	return func(yield func(*deletion, error) bool) {
		var b *burst
		// A deletion is passed on once the next one is known.
		passLast := func(isEnd bool) bool {
			if isEnd && b.deletions > 1 {
				b.last.ends = b
			}
			return yield(b.last, nil)
		}
		for d, err := range all {
			if err != nil {
				if b == nil || passLast(false) {
					yield(nil, err)
				}
				return
			}
			begins := b == nil || !b.accepts(d)
			if b != nil && !passLast(begins) {
				return
			}
			if begins {
				b = &burst{keys: deletion{Revision: d.Revision}}
			}
			b.add(d)
		}
		if b != nil {
			passLast(true)
		}
	}
}

// putsKept bounds the memory of recentPuts.
const putsKept = 500_000

// recentPuts knows when keys were last written.
type recentPuts struct {
	bySum map[uint64]object.Revision
	// forgotten is the revision up to which puts are no longer known.
	forgotten object.Revision
}

func (p *recentPuts) add(put query.Change) {
	if len(p.bySum) == putsKept {
		*p = recentPuts{forgotten: put.Revision}
	}
	if p.bySum == nil {
		p.bySum = map[uint64]object.Revision{}
	}
	p.bySum[sumOf(put.KeyValue.Key)] = put.Revision
}

// revisionOf returns a revision after which the key was not written.
func (p *recentPuts) revisionOf(key []byte) object.Revision {
	return max(p.forgotten, p.bySum[sumOf(key)])
}

// A deletion is all keys that one revision has deleted.
type deletion struct {
	Revision  object.Revision `json:"revision"`
	SeenAfter time.Time       `json:"seen_after,omitzero"`
	SeenBy    time.Time       `json:"seen_by,omitzero"`
	Count     int             `json:"count"`
	First     []byte          `json:"first_key"`
	Last      []byte          `json:"last_key"`
	Undo      string          `json:"undo"`
	// UndoBurst is set for the last deletion of a burst, and undoes all of them.
	UndoBurst string `json:"undo_burst,omitempty"`

	seen string
	// ends is the burst whose last deletion this is; nil unless that has several.
	ends *burst
	// lastPut is the latest revision that has written one of its keys, as far as a burst needs to know.
	lastPut object.Revision
}

// deletions groups changes by their revisions. It only counts the deletions of steward's own keys.
func deletions(changes iter.Seq2[query.Change, error], own *int) iter.Seq2[*deletion, error] {
	return func(yield func(*deletion, error) bool) {
		var d *deletion
		var puts recentPuts
		for c, err := range changes {
			if err != nil {
				yield(nil, err)
				return
			}
			if c.Deleted && keys.IsOfSteward(c.KeyValue.Key) {
				*own++
				continue
			}
			if d != nil && d.Revision != c.Revision {
				if !yield(d, nil) {
					return
				}
				d = nil
			}
			if c.Deleted && d == nil {
				d = &deletion{
					Revision: c.Revision, SeenAfter: c.Time.After, SeenBy: c.Time.By,
					seen: command.ChangeTime(c.Time),
				}
			}
			if c.Deleted {
				d.add(c.KeyValue.Key)
				d.lastPut = max(d.lastPut, puts.revisionOf(c.KeyValue.Key))
			} else {
				puts.add(c)
			}
		}
		if d != nil {
			yield(d, nil)
		}
	}
}

func (d *deletion) add(key []byte) {
	if d.Count == 0 || bytes.Compare(key, d.First) < 0 {
		d.First = bytes.Clone(key)
	}
	if bytes.Compare(key, d.Last) > 0 {
		d.Last = bytes.Clone(key)
	}
	d.Count++
}

// typeablePrefix returns the beginning that all keys share, as far as it can stand in a command.
func (d *deletion) typeablePrefix() string {
	n := 0
	for n < len(d.First) {
		r, size := utf8.DecodeRune(d.First[n:])
		if r == utf8.RuneError || !unicode.IsPrint(r) || n == 0 && r == '-' ||
			!bytes.HasPrefix(d.Last, d.First[:n+size]) {
			break
		}
		n += size
	}
	return string(d.First[:n])
}

// selection returns the arguments and flags that select no other key of the revision than those that were
// listed.
func (o *historyOptions) selection(c *command.Call, d *deletion) (args, flags []string) {
	shared := d.typeablePrefix()
	switch {
	case d.Count == 1 && shared == string(d.First):
		return []string{shared}, nil
	case !o.prefix || len(shared) < len(c.Arg(0)):
		return c.Arguments, c.RepeatEach(&o.prefix, &o.fromKey)
	case shared == "":
		return nil, []string{"--prefix"}
	}
	return []string{shared}, []string{"--prefix"}
}

func (d *deletion) isOfKubernetes() bool {
	objects := []byte(kube.DefaultPrefix + "/")
	return bytes.HasPrefix(d.First, objects) && bytes.HasPrefix(d.Last, objects)
}

func (o *historyOptions) undo(c *command.Call, s *point.Span, d *deletion, more ...string) string {
	undo := hint.F("{steward kube history --deleted --from-revision %d %s}", d.Revision, o.file.Args())
	if !d.isOfKubernetes() {
		from := o.file.Args()
		if s.Current != (object.Timeline{}) || c.Given(&o.span.Last.Timeline) {
			from = []string{"--timeline", s.Timeline.String()}
		}
		args, flags := o.selection(c, d)
		deletedAt := []string{"--deleted-at", fmt.Sprint(d.Revision)}
		undo = hint.F("{steward keys apply %s}", withKeys(args, flags, deletedAt, more, from))
	}
	return c.Complete(undo).String()
}

// printDeletions prints all deletions, or the last ones, and counts all.
func (o *historyOptions) printDeletions(
	c *command.Call, s *point.Span, changes iter.Seq2[query.Change, error],
) (n int, _ error) {
	width := max(len("revision"), len(fmt.Sprint(s.Last)))
	title := fmt.Sprintf("%*s  %-24s  %s\n", width, "REVISION", "SEEN", "DELETED")
	out := command.NewStream(c, s, "deletions", func(d *deletion) string {
		before, what := title, o.Escape(d.First, false)
		title = ""
		if d.Count > 1 {
			what = fmt.Sprintf("%s: %s to %s", term.Counted(d.Count, "key", "keys"), what, o.Escape(d.Last, false))
		}
		row := fmt.Sprintf("%*d  %-24s  %s\n%*s  undo: %s\n", width, d.Revision, d.seen, what, width, "", d.Undo)
		if d.UndoBurst != "" {
			row += fmt.Sprintf("%*s  undo all %d since revision %d: %s\n", width, "", d.ends.deletions,
				d.ends.keys.Revision, d.UndoBurst)
		}
		return before + row
	}, func(d *deletion) any { return d })
	var waiting []*deletion // the last ones, if there is a limit
	for d, err := range markBursts(deletions(changes, &o.own)) {
		if err != nil {
			return n, err
		}
		n, d.Undo, waiting = n+1, o.undo(c, s, d), append(waiting, d)
		if d.ends != nil && !d.ends.keys.isOfKubernetes() {
			d.UndoBurst = o.undo(c, s, &d.ends.keys, "--deleted-until", fmt.Sprint(d.Revision))
		}
		if len(waiting) > o.limit {
			waiting = waiting[1:]
		}
		if o.limit == 0 {
			err = out.Add(d)
		}
		if err != nil {
			return n, err
		}
	}
	for _, d := range waiting {
		err := out.Add(d)
		if err != nil {
			return n, err
		}
	}
	if n > out.N {
		c.Note("%d older deletions are not shown: --limit %d", n-out.N, o.limit)
	}
	return n, out.End(command.Counted{Count: out.N})
}
