package keyscmd

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
)

func KeysHistoryCommand() *cli.Command {
	return &cli.Command{
		Name:  "history",
		Usage: "list the changes of keys",
		UsageText: "steward keys history KEY [RANGE_END] " +
			"[--prefix] [--from-time TIME] [--to-time TIME] [flags]",
		ArgsUsage: "[KEY] [RANGE_END]",
		Description: `Lists every recorded change, the oldest first: revision, time, put or delete, the key, and the beginning of the value. "<=" marks the
latest possible time of a change that was not recorded at once. The history begins with one snapshot, which has the last change of each key.
With --from-time or --from-revision, less is downloaded. Nothing is restored.

   steward keys history /registry/deployments/default/web --identity steward-identity.txt
   steward keys history /registry/secrets/ --prefix --from-time -2h --keys-only --identity steward-identity.txt

Exits with 3 if there is no change.`,
		Flags: append(append(append(rangeFlags(), FromFlags()...),
			&cli.IntFlag{
				Name: "limit", Usage: "print only this `NUMBER` of the newest changes",
				DefaultText: "all",
			},
		), append(command.PointFlags(), command.SpoolFlag(), command.StandbyFlag(), command.NoStandbyFlag())...),
		Action: command.Configured(keysHistory),
	}
}

// FromFlags name the restore point where a range begins.
func FromFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("from-revision", "begin with this `REVISION`"),
		command.TextFlag("from-time", "begin at this `TIME`, as in 2006-01-02T15:04:05Z or -15m"),
	}
}

func keysHistory(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	q, err := newKeyQuery(s)
	if err != nil {
		return err
	}
	first, last, err := SpanPoints(s.Call)
	if err != nil {
		return err
	}
	o, err := q.viewOptions(ctx)
	if err != nil {
		return err
	}
	span, err := LocateSpan(ctx, s.Call, o, first, last)
	if err != nil {
		return err
	}
	o.Progress = s.Bars.Update
	n, err := q.printChanges(span, backup.History(ctx, span, q.keys, o))
	if err != nil {
		return err
	}
	NoteIncomplete(s.Call, span)
	if n == 0 {
		return q.notFound("not changed in revisions %d to %d", max(span.First, 1), span.Last)
	}
	return nil
}

// SpanPoints reads fromFlags and pointFlags.
func SpanPoints(c *command.Call) (first, last point.Point, err error) {
	if last, err = c.Point(c.String("id"), "to"); err == nil {
		first, err = c.Point("", "from")
	}
	return first, last, err
}

func LocateSpan(ctx context.Context, c *command.Call, o backup.ViewOptions, first, last point.Point) (*point.Span,
	error,
) {
	span, err := point.LocateSpan(ctx, o.Repo, first, last, point.Options{Identities: o.Identities})
	if err == nil && span.Current != (object.Timeline{}) {
		c.Note("history of timeline %s, not of the current %s", span.Timeline, span.Current)
	}
	if err == nil {
		for _, n := range span.Notes {
			c.Note("%s", n)
		}
	}
	return span, err
}

func NoteIncomplete(c *command.Call, span *point.Span) {
	if span.First < span.Complete && span.Complete > 1 {
		c.Note("complete from revision %d on; before that, only the last change of each key is known",
			span.Complete)
	}
}

// printChanges prints all changes, or the last ones, and counts all.
func (q *keyQuery) printChanges(s *point.Span, changes iter.Seq2[keys.Change, error]) (n int, err error) {
	out, limit := q.changeStream(s), q.limit
	var kept []keys.Change // a ring, if there is a limit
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
		q.Note("%d older changes are not shown: --limit %d", more, limit)
	}
	return n, out.End(Counted{out.N})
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

func (q *keyQuery) changeStream(s *point.Span) *stream[keys.Change] {
	width := max(len("revision"), len(fmt.Sprint(s.Last)))
	title := fmt.Sprintf("%*s  %-24s  %-6s  %s\n", width, "REVISION", "SEEN", "CHANGE", "KEY, VALUE")
	text := func(ch keys.Change) string {
		before := title
		title = ""
		what, value := "put", ""
		if ch.Deleted {
			what = "delete"
		} else if !q.keysOnly {
			value = "  " + q.Shorten(ch.KeyValue.Value)
		}
		return before + fmt.Sprintf("%*d  %-24s  %-6s  %s%s\n", width, ch.Revision, ChangeTime(ch.Time), what,
			q.escape(ch.KeyValue.Key, false), value)
	}
	return NewStream(q.Call, s, "changes", text, func(ch keys.Change) any {
		out := changeJSON{
			Revision: ch.Revision, Sub: ch.Sub, Type: "PUT", SeenAfter: ch.Time.After,
			SeenBy: ch.Time.By, KV: q.keyJSON(&ch.KeyValue),
		}
		if ch.Deleted {
			out.Type = "DELETE"
		}
		return out
	})
}

// ChangeTime returns the time of a change, to the millisecond. If only a bound is known, it is rounded so
// that it remains one.
func ChangeTime(t rebuild.Time) string {
	switch {
	case t.Close():
		return t.By.UTC().Format("2006-01-02T15:04:05.000Z07:00")
	case !t.By.IsZero():
		return "<=" + t.By.Add(time.Second-1).Truncate(time.Second).UTC().Format(time.RFC3339)
	case !t.After.IsZero():
		return ">=" + t.After.Truncate(time.Second).UTC().Format(time.RFC3339)
	}
	return "-"
}
