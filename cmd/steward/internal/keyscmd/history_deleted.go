package keyscmd

import (
	"bytes"
	"fmt"
	"iter"
	"time"
	"unicode"
	"unicode/utf8"

	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube"
)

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
