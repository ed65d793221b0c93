package command

import (
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// PointFlags name a restore point. The default is the newest one.
func PointFlags() []cli.Flag {
	return append([]cli.Flag{
		TextFlag("id", "restore point: the snapshot `BACKUP` alone, or \"newest\" (or \"latest\")"),
	}, MomentFlags()...)
}

// MomentFlags are pointFlags for a command whose argument is the backup.
func MomentFlags() []cli.Flag {
	return []cli.Flag{
		TextFlag("to-revision", "restore point: this `REVISION`"),
		TextFlag("to-time",
			"restore point: the last revision at or before `TIME`, as in \"2006-01-02 15:04\" or -15m"),
		TextFlag("timeline", "`TIMELINE` of the restore point, if several have it, or after a break in history"),
		WithoutFlag(),
	}
}

func WithoutFlag() cli.Flag {
	return ListFlag("without-segment", "ignore the segment `KEY` of the change log; may be repeated")
}

// Point reads one of two restore points from the flags: "to", or "from". id is the backup that was named.
func (c *Call) Point(id, which string) (p point.Point, err error) {
	if c.ChosenPoint != nil {
		return *c.ChosenPoint, nil
	}
	revision, moment, timeline := which+"-revision", which+"-time", "timeline"
	if which != "to" {
		timeline = which + "-timeline"
	}
	p.Without = strings.Join(c.Words("without-segment"), ",")
	rev, at, line := c.String(revision), c.String(moment), c.String(timeline)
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
			return p, fail.New(fail.Usage, err, "steward backup list -o wide")
		}
	}
	if rev != "" {
		n, err := strconv.ParseInt(rev, 10, 64)
		if err != nil || n < 1 {
			return p, c.Usage("--%s %q: want 1 or more", revision, rev)
		}
		p.Revision = object.Revision(n)
	}
	if at != "" {
		p.Time, err = ParseWhen(at, time.Now())
		if _, absolute := time.Parse(time.RFC3339, at); err == nil && absolute != nil {
			c.Note("--%s %s is %s", moment, at, p.Time.UTC().Format("2006-01-02T15:04:05.999Z07:00"))
		}
	}
	return p, err
}

// BackupID returns an argument as the ID of a backup.
func BackupID(arg string) object.SnapshotID {
	if strings.EqualFold(arg, string(point.Newest)) || strings.EqualFold(arg, "latest") {
		return point.Newest
	}
	return object.SnapshotID(strings.ToUpper(arg))
}

func BackupIDs(args []string) []object.SnapshotID {
	var all []object.SnapshotID
	for _, a := range args {
		all = append(all, BackupID(a))
	}
	return all
}

// NotePoint reports which restore point is used, who signed its snapshot, and what is uncertain about a time.
func (c *Call) NotePoint(prefix string, p point.Resolved) {
	c.Note("%s%s", prefix, p)
	if p.Signed.State != "" {
		c.Note("signature of snapshot %s: %s", p.Snapshot, p.Signed)
	}
	if doubt := p.Doubt(); doubt != "" {
		c.Note("%s", doubt)
	}
	for _, n := range p.Notes {
		c.Note("%s", n)
	}
}
