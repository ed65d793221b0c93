package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// PointOptions name a restore point, as it was typed. The default is the newest one.
type PointOptions struct {
	ID, Revision, Time, Timeline string
	Without                      []string
	// From marks the first of two points, whose flags begin with --from.
	From bool
}

// Flags returns the flags of a restore point.
func (o *PointOptions) Flags() []*Flag {
	id := String(&o.ID, "id", "restore point: the snapshot `BACKUP` alone, or \"newest\" (or \"latest\")")
	return append([]*Flag{id}, o.MomentFlags()...)
}

// MomentFlags is Flags for a command whose argument is the backup.
func (o *PointOptions) MomentFlags() []*Flag {
	return []*Flag{
		String(&o.Revision, "to-revision", "restore point: this `REVISION`, or \"newest\""),
		String(&o.Time, "to-time",
			"restore point: the last revision at or before `TIME`, as in \"2006-01-02 15:04\" or -15m"),
		String(&o.Timeline, "timeline", "`TIMELINE` of the point, if there are several"),
		o.WithoutFlag(),
	}
}

// WithoutFlag returns --without-segment.
func (o *PointOptions) WithoutFlag() *Flag {
	return List(&o.Without, "without-segment", "ignore the log's segment `KEY`; may be repeated")
}

// IsNamed is that of [source.Request].
func (o *PointOptions) IsNamed() bool { return o.ID+o.Revision != "" }

// Point checks the options, and notes what a relative time means.
func (o *PointOptions) Point(c *Call) (p point.Point, err error) {
	revision, moment, timeline := "to-revision", "to-time", "timeline"
	if o.From {
		revision, moment, timeline = "from-revision", "from-time", "from-timeline"
	}
	p.Without = strings.Join(o.Without, ",")
	id, rev, at, line := o.ID, o.Revision, o.Time, o.Timeline
	switch {
	case rev != "" && at != "":
		return p, c.Usage("--%s and --%s are mutually exclusive", revision, moment)
	case id != "" && at != "":
		return p, c.Usage("a backup and --%s are mutually exclusive", moment)
	case id != "" && source.BackupID(id) != point.Newest && line != "":
		return p, c.Usage("a backup and --%s are mutually exclusive", timeline)
	}
	if line != "" {
		if p.Timeline, err = object.ParseTimeline(strings.ToLower(line)); err != nil {
			return p, fail.New(fail.Usage, err, hint.F("{steward backup list -o wide}"))
		}
	}
	if p.ID, p.Revision, err = source.ParseName(id, rev); err != nil {
		return p, c.Usage("--%s %w", revision, err)
	}
	if at != "" {
		p.Time, err = ParseWhen(at, time.Now())
		if _, absolute := time.Parse(time.RFC3339, at); err == nil && absolute != nil {
			c.Note("--%s %s is %s", moment, at, p.Time.UTC().Format(exactTime))
		}
	}
	c.keepPoint(typedPoint{o, p.Time, &o.Time})
	return p, err
}

// exactTime is as precise as the times of the change log.
const exactTime = "2006-01-02T15:04:05.999Z07:00"

// keepPoint lets hints name the moment, if the typed time would mean another one on another day.
func (c *Call) keepPoint(p typedPoint) {
	c.points = append(c.points, p)
	f := c.Line.Find(strings.TrimPrefix(c.FlagName(p.timeFlag), "--"))
	later, err := ParseWhen(*p.timeFlag, time.Now().AddDate(0, 0, 2))
	if !p.time.IsZero() && f.Later == "" && (err != nil || !later.Equal(p.time)) {
		f.Later = p.time.UTC().Format(exactTime)
		c.Line = c.Line.With(f)
	}
}

// BackupIDs is BackupID for several arguments.
func BackupIDs(args []string) []object.SnapshotID {
	var all []object.SnapshotID
	for _, a := range args {
		all = append(all, source.BackupID(a))
	}
	return all
}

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
	c.keepPoint(typedPoint{&o.First, first.Time, since})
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

// WhenHint lists the forms of a time.
const WhenHint = `"2006-01-02 15:04:05Z" as in tables, "2006-01-02 15:04" or 15:04 in local time, -15m, "10 minutes ago"`

// ParseWhen reads a time that a flag or an argument has. Any error is one of usage.
func ParseWhen(text string, now time.Time) (time.Time, error) {
	at, err := input.ParseTime(text, now)
	if err != nil {
		return time.Time{}, fail.New(fail.Usage, fmt.Errorf("time %.200q: %w", text, err), WhenHint)
	}
	return at, nil
}

// Seconds is the value of a flag that takes a duration. A number without a unit is in seconds.
type Seconds time.Duration

// Set implements flag.Value.
func (d *Seconds) Set(text string) error {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n >= 0 && n < 1e9 {
		*d = Seconds(n * float64(time.Second))
		return nil
	}
	if rest, negative := strings.CutPrefix(text, "-"); negative && rest != "" {
		return fmt.Errorf("%q is negative", text)
	}
	parsed, err := input.ParseDuration(text)
	*d = Seconds(parsed)
	return err
}

// String implements flag.Value.
func (d *Seconds) String() string { return time.Duration(*d).String() }

// A typedPoint is the flags of a restore point, and the time that they name.
type typedPoint struct {
	flags *PointOptions
	time  time.Time
	// timeFlag is that of flags, or --since.
	timeFlag *string
}

// FileFlags returns --from-file and --skip-hash-check. A command with them also uses [Spool].
func FileFlags(o *source.File) []*Flag {
	return []*Flag{
		String(&o.Name, "from-file", "snapshot, archive or data directory at this `PATH`"), SkipHashFlag(o),
	}
}

// SkipHashFlag returns --skip-hash-check.
func SkipHashFlag(o *source.File) *Flag {
	return Rare(Bool(&o.SkipHashCheck, "skip-hash-check",
		"accept a copied db file, or a snapshot that etcdutl has changed"))[0]
}

// ObjectFlags returns --etcd-prefix, --encryption-config and the flags of a file and of the standby.
func ObjectFlags(o *source.Objects) []*Flag {
	own := []*Flag{
		String(&o.Prefix, "etcd-prefix", "the API server's --etcd-`PREFIX`").DefaultText("detected"),
		String(&o.EncryptionConfig, "encryption-config", "`FILE` with an EncryptionConfiguration to try first").
			MayBeEmpty(),
	}
	return append(FileFlags(&o.File), Rare(append(own, StandbyFlags(&o.Standby)...)...)...)
}

// Searching wraps a command that reads keys or objects of the change log. Its queries use the indexes, and
// show their progress.
func Searching(run func(context.Context, *Call) error) func(context.Context, *Call) error {
	return func(ctx context.Context, s *Call) error {
		ctx, cache := source.ShareReads(ctx, s.Session)
		defer cache.Close()
		return run(s.ShowProgress(changelog.AllowIndexes(ctx)), s)
	}
}
