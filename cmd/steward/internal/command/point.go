package command

import (
	"strconv"
	"strings"
	"time"
	"unicode"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// PointOptions name a restore point, as it was typed. The default is the newest one.
type PointOptions struct {
	ID, Revision, Time, Timeline string
	Without                      []string
	// From marks the first of two points, whose flags begin with --from.
	From bool
	// Chosen replaces all of these.
	Chosen *point.Point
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

// Point checks the options, and notes what a relative time means.
func (o *PointOptions) Point(c *Call) (p point.Point, err error) {
	if o.Chosen != nil {
		return *o.Chosen, nil
	}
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
	case id != "" && BackupID(id) != point.Newest && line != "":
		return p, c.Usage("a backup and --%s are mutually exclusive", timeline)
	}
	if id != "" {
		p.ID = BackupID(id)
	}
	if line != "" {
		if p.Timeline, err = object.ParseTimeline(strings.ToLower(line)); err != nil {
			return p, fail.New(fail.Usage, err, hint.F("{steward backup list -o wide}"))
		}
	}
	toNewest := BackupID(rev) == point.Newest
	switch {
	case toNewest && (id == "" || p.ID == point.Newest):
		p.ID = "" // the newest change is the default
	case toNewest:
		p.Revision = object.RevisionMax
	case rev != "":
		n, err := strconv.ParseInt(rev, 10, 64)
		if err != nil || n < 1 {
			return p, c.Usage(`--%s %q: want 1 or more, or "newest"`, revision, rev)
		}
		p.Revision = object.Revision(n)
	}
	if at != "" {
		p.Time, err = ParseWhen(at, time.Now())
		if _, absolute := time.Parse(time.RFC3339, at); err == nil && absolute != nil {
			c.Note("--%s %s is %s", moment, at, p.Time.UTC().Format(exactTime))
		}
	}
	c.points = append(c.points, typedPoint{o, p.Time, &o.Time})
	return p, err
}

// exactTime is as precise as the times of the change log.
const exactTime = "2006-01-02T15:04:05.999Z07:00"

// isRelative reports whether the typed time would mean another moment on another day.
func (p typedPoint) isRelative() bool {
	if p.time.IsZero() {
		return false
	}
	later, err := ParseWhen(*p.timeFlag, time.Now().AddDate(0, 0, 2))
	return err != nil || !later.Equal(p.time)
}

// BackupID returns an argument as the ID of a backup.
func BackupID(arg string) object.SnapshotID {
	if strings.EqualFold(arg, string(point.Newest)) || strings.EqualFold(arg, "latest") {
		return point.Newest
	}
	if arg != "" && !unicode.IsDigit(rune(arg[0])) { // no ID: its error quotes it as it was typed
		return object.SnapshotID(arg)
	}
	return object.SnapshotID(strings.ToUpper(arg))
}

// BackupIDs is BackupID for several arguments.
func BackupIDs(args []string) []object.SnapshotID {
	var all []object.SnapshotID
	for _, a := range args {
		all = append(all, BackupID(a))
	}
	return all
}
