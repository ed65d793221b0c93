package command

import (
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// SpanOptions name the restore points at which a history or a comparison begins and ends.
type SpanOptions struct{ First, Last PointOptions }

// Flags returns --from-revision, --from-time, and the flags of the last point.
func (o *SpanOptions) Flags() []*Flag {
	return append([]*Flag{
		String(&o.First.Revision, "from-revision", "begin with this `REVISION`"),
		String(&o.First.Time, "from-time", "begin at this `TIME`, as in -15m"),
	}, o.Last.Flags()...)
}

// Bounds returns the variables of the flags that say where the span begins and ends.
func (o *SpanOptions) Bounds() []Variable {
	first, last := &o.First, &o.Last
	return []Variable{&first.Revision, &first.Time, &last.ID, &last.Revision, &last.Time, &last.Timeline}
}

// Points checks the options, and notes what relative times mean.
func (o *SpanOptions) Points(c *Call) (first, last point.Point, err error) {
	o.First.From, o.First.Without = true, o.Last.Without
	if first, err = o.First.Point(c); err == nil {
		last, err = o.Last.Point(c)
	}
	return first, last, err
}

// PointsSince is Points for a command with the flag --since, whose value is a duration or a time.
func (o *SpanOptions) PointsSince(c *Call, since *string) (first, last point.Point, err error) {
	first, last, err = o.Points(c)
	back, notDuration := input.ParseDuration(*since)
	switch {
	case err != nil || *since == "":
		return first, last, err
	case c.Given(&o.First.Time, &o.First.Revision):
		err = c.Usage("--since cannot be combined with --from-time or --from-revision")
	case notDuration == nil:
		first.Time = time.Now().Add(-back.Abs())
	default:
		first.Time, err = ParseWhen(*since, time.Now())
	}
	c.points = append(c.points, typedPoint{&o.First, first.Time, since})
	return first, last, err
}

// NoteSpan reports what is unexpected about a span before its changes are printed.
func (c *Call) NoteSpan(span *point.Span) {
	if span.Current != (object.Timeline{}) {
		c.Note("history of timeline %s, not of the current %s", span.Timeline, span.Current)
	}
	if !span.Until.IsZero() {
		c.Note("the stored history ends with revision %d, as of %s (%s ago)", span.Last, term.Time(span.Until),
			term.Age(time.Since(span.Until)))
	}
	for _, n := range span.Notes {
		c.Note("%s", n)
	}
}

// NoteIncomplete says so if a span begins before its changes are all known.
func (c *Call) NoteIncomplete(span *point.Span) {
	if span.First < span.Complete && span.Complete > 1 {
		c.Note("complete from revision %d on; before that, only the last change of each key is listed",
			span.Complete)
	}
}
