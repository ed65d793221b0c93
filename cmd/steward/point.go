package main

import (
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// pointFlags name a restore point. The default is the newest one.
func pointFlags() []cli.Flag {
	return append([]cli.Flag{
		textFlag("id", "restore point: the snapshot `BACKUP` alone, or \"newest\" (or \"latest\")"),
	}, momentFlags()...)
}

// momentFlags are pointFlags for a command whose argument is the backup.
func momentFlags() []cli.Flag {
	return []cli.Flag{
		textFlag("to-revision", "restore point: this `REVISION`"),
		textFlag("to-time",
			"restore point: the last revision at or before `TIME`, as in \"2006-01-02 15:04\" or -15m"),
		textFlag("timeline", "`TIMELINE` of the restore point, if several have it, or after a break in history"),
		withoutFlag(),
	}
}

func withoutFlag() cli.Flag {
	return listFlag("without-segment", "ignore the segment `KEY` of the change log; may be repeated")
}

// point reads one of two restore points from the flags: "to", or "from". id is the backup that was named.
func (c *call) point(id, which string) (p point.Point, err error) {
	if c.chosenPoint != nil {
		return *c.chosenPoint, nil
	}
	revision, moment, timeline := which+"-revision", which+"-time", "timeline"
	if which != "to" {
		timeline = which + "-timeline"
	}
	p.Without = strings.Join(c.words("without-segment"), ",")
	rev, at, line := c.String(revision), c.String(moment), c.String(timeline)
	switch {
	case rev != "" && at != "":
		return p, c.usage("--%s and --%s are mutually exclusive", revision, moment)
	case id != "" && at != "":
		return p, c.usage("a backup and --%s are mutually exclusive", moment)
	case id != "" && backupID(id) != point.Newest && line != "":
		return p, c.usage("a backup and --%s are mutually exclusive", timeline)
	}
	if id != "" {
		p.ID = backupID(id)
	}
	if line != "" {
		if p.Timeline, err = object.ParseTimeline(strings.ToLower(line)); err != nil {
			return p, fail.New(fail.Usage, err, "steward backup list -o wide")
		}
	}
	if rev != "" {
		n, err := strconv.ParseInt(rev, 10, 64)
		if err != nil || n < 1 {
			return p, c.usage("--%s %q: want 1 or more", revision, rev)
		}
		p.Revision = object.Revision(n)
	}
	if at != "" {
		p.Time, err = parseWhen(at, time.Now())
		if _, absolute := time.Parse(time.RFC3339, at); err == nil && absolute != nil {
			c.note("--%s %s is %s", moment, at, p.Time.UTC().Format("2006-01-02T15:04:05.999Z07:00"))
		}
	}
	return p, err
}

// backupID returns an argument as the ID of a backup.
func backupID(arg string) object.SnapshotID {
	if strings.EqualFold(arg, string(point.Newest)) || strings.EqualFold(arg, "latest") {
		return point.Newest
	}
	return object.SnapshotID(strings.ToUpper(arg))
}

func backupIDs(args []string) []object.SnapshotID {
	var all []object.SnapshotID
	for _, a := range args {
		all = append(all, backupID(a))
	}
	return all
}

// notePoint reports which restore point is used, who signed its snapshot, and what is uncertain about a time.
func (c *call) notePoint(prefix string, p point.Resolved) {
	c.note("%s%s", prefix, p)
	if p.Signed.State != "" {
		c.note("signature of snapshot %s: %s", p.Snapshot, p.Signed)
	}
	if doubt := p.Doubt(); doubt != "" {
		c.note("%s", doubt)
	}
	for _, n := range p.Notes {
		c.note("%s", n)
	}
}
