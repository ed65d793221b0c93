package point

import (
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/term"
)

// String describes the point in one line.
func (r Resolved) String() string {
	if f := r.File; f.Name != "" {
		return fmt.Sprintf("revision %d of %s (%s; %s)", r.Revision, f.Name, f.Format, f.Origin)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "revision %d of timeline %s", r.Revision, r.Timeline)
	if r.Current != (object.Timeline{}) {
		fmt.Fprintf(&b, ", not of the current %s", r.Current)
	}
	if !r.At.IsZero() {
		fmt.Fprintf(&b, ", seen %s", formatTime(r.At))
	}
	fmt.Fprintf(&b, ", from snapshot %s", r.Snapshot)
	switch base := r.SnapshotRevision; {
	case base > r.Revision:
		fmt.Fprintf(&b, " (revision %d), rolled back by %s", base,
			term.Counted(int(base-r.Revision), "revision", "revisions"))
	case base < r.Revision:
		fmt.Fprintf(&b, " (revision %d) and %s of the change log", base,
			term.Counted(r.Segments, "segment", "segments"))
	}
	return b.String()
}

// Doubt returns what is uncertain about a resolved time; "" if it is exact.
func (r Resolved) Doubt() string {
	m := r.Moment
	if m == nil || m.Exact || m.Next == nil || m.Next.Revision <= m.Revision+1 {
		return ""
	}
	return fmt.Sprintf(
		"revisions %d to %d were written either before or after that time, by %s at the latest: "+
			"they are left out", m.Revision+1, m.Next.Revision, formatTime(m.Next.Time))
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z") }

// Lines describe the proof of a rebuild, and what the result lacks.
func (r *Rebuilt) Lines(p Resolved) (lines []string) {
	if r == nil {
		return nil
	}
	add := func(format string, a ...any) { lines = append(lines, fmt.Sprintf(format, a...)) }
	if r.ProvenAt > 0 {
		add("its HashKV at revision %d matches what a member reported", r.ProvenAt)
	}
	if r.NotCompared > 0 {
		add("the HashKV that a member reported for revision %d was not compared", r.NotCompared)
	} else if r.ProvenAt == 0 {
		add("the stored changes match their checksums; no member's HashKV was there to compare")
	}
	if p.At.IsZero() && !r.SeenBy.IsZero() {
		add("revision %d was written by %s at the latest", p.Revision, formatTime(r.SeenBy))
	}
	if p.SnapshotRevision != p.Revision {
		add(
			"users, roles and alarms come from snapshot %s, revision %d: "+
				"the change log records only keys and leases", p.Snapshot, p.SnapshotRevision)
	}
	if r.Assumed > 0 {
		add("%s a new TTL: only the ID is known; the keys stay for %d seconds unless the lease is revoked",
			term.Counted(r.Assumed, "lease has", "leases have"), rebuild.AssumedTTL)
	}
	return lines
}
