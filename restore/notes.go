package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
)

// authEnabled asks for a restart because etcd's default token names an index of the raft log. etcd waits for
// that index before it rejects the token, and the log of a restored cluster begins again.
const authEnabled = "authentication is enabled in this backup, with the users and passwords of that time; " +
	"restart all clients afterwards, or their requests will hang"

func (t *Target) addNote(format string, a ...any) {
	t.Notes = append(t.Notes, fmt.Sprintf(format, a...))
}

// addRoutineNote adds a note that warns of nothing. Every other note of a plan is a warning.
func (p *Plan) addRoutineNote(note string) {
	p.Notes, p.routine = append(p.Notes, note), append(p.routine, note)
}

// Warnings returns the notes that a person should read before the restore. Its [Result] keeps them.
func (p *Plan) Warnings() []string { return without(p.Notes, p.routine) }

func without(notes, some []string) []string {
	return slices.DeleteFunc(slices.Clone(notes), func(n string) bool { return slices.Contains(some, n) })
}

// noteManifest adds notes about the manifest.
func (p *Plan) noteManifest(m *object.Manifest) {
	if !m.Source.Quorum && !timeline.IsImport(m) {
		p.addNote(
			"the backup was taken without a quorum: it may lack the last writes, or have some that were " +
				"never acknowledged")
	}
	if m.Database.AuthEnabled {
		p.addNote(authEnabled)
	}
	if f := m.MadeFrom; f != nil {
		p.addNote(
			"the backup was made from backup %s and the change log: its users, roles and alarms are from "+
				"backup %[1]s", f.Snapshot)
	}
	if slices.Contains(m.Database.Alarms, "CORRUPT") {
		p.addNote("the backup has a CORRUPT alarm: the members of its cluster differed")
	}
}

// notePoint adds notes about what the restore point leaves out, and what is uncertain about it.
func (p *Plan) notePoint(l *point.Located) {
	if l.Current != (object.Timeline{}) && !timeline.IsImport(l.Snapshot) {
		p.addNote("the restore point is on timeline %s, not on the current %s: its history ended", l.Timeline,
			l.Current)
	}
	if left := l.Top - l.Revision; left > 0 {
		p.addRoutineNote(
			fmt.Sprintf("this timeline can be restored up to revision %d: revisions left out: %d", l.Top, left))
	}
	rec := p.history.recorded[l.Timeline]
	if rec.Highest > l.Top && l.Revision == l.Top {
		p.addNote("revision %d was seen, but no backup has the revisions after %d: they are lost",
			rec.Highest, l.Top)
	}
	if p.gap != "" {
		p.Notes = append(p.Notes, p.gap)
	}
	if doubt := l.Resolved().Doubt(); doubt != "" {
		p.Notes = append(p.Notes, doubt)
	}
	if d := l.Snapshot.Database; d.AuthEnabled && d.Revision > l.Revision {
		p.addNote(
			"snapshot %s is newer than the restore point (revision %d), and so are its users, roles and "+
				"permissions; --id ID --to-revision %d begins with an older snapshot",
			l.Snapshot.ID, d.Revision, l.Revision)
	}
	p.Notes = append(p.Notes, l.Notes...)
	for id, err := range l.Unreadable {
		p.addNote("ignored backup %s: its manifest cannot be read: %v", id, err)
	}
}

// noteVerification adds a note about the last verification, if any is known.
func (p *Plan) noteVerification(ctx context.Context, id object.SnapshotID) {
	v, ok, err := p.options.Repo.Marks().Verification(ctx, id)
	switch {
	case err != nil || !ok:
	case !v.OK:
		p.addNote("the last verification, on %s, FAILED: %s", v.At.Format(time.RFC3339), v.Problem)
	default:
		p.addRoutineNote(fmt.Sprintf("verified (%s) on %s", v.Level, v.At.Format(time.RFC3339)))
	}
}

// describeGap returns a warning if the stored log continues after the last revision that can be restored.
// It goes by the listing, because the recorder's mark can be older than the segments.
func describeGap(r *repo.Repo, c *repo.Catalog, l *point.Located) string {
	for _, e := range c.Backups() {
		if e.Timeline == l.Timeline && e.Revision > l.Top {
			return "" // an older snapshot was chosen
		}
	}
	last := l.Top
	for _, s := range c.SegmentsOf(l.Timeline) {
		if s.Last <= l.Top || !r.Trust().Decides(r.JudgeSegment(s)) {
			continue
		}
		if s.First <= l.Top+1 {
			return "" // it is stored, and was left out
		}
		last = max(last, s.Last)
	}
	if last == l.Top {
		return ""
	}
	return fmt.Sprintf("revisions up to %d were recorded, but cannot be restored: the change log has a gap after %d%s",
		last, l.Top, adviseVersions(r))
}

func adviseVersions(r *repo.Repo) string {
	if can := store.AbilitiesOf(r.Store()); !can.Versions || can.ReadsOldest {
		return ""
	}
	return "; if segments were deleted in a bucket with versions, add --s3-oldest-versions"
}

// Gap returns the note about revisions that were recorded after a gap in the change log, or "".
func (p *Plan) Gap() string { return p.gap }
