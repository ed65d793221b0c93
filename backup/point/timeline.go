package point

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// traces are all objects of a repository's timelines, restorable or not.
type traces struct {
	catalog  *repo.Catalog
	recorded []coord.Recorded // also of recorders that have not stored anything yet
}

// currentBeside returns the timeline that continues now if that is another one than t, and zero otherwise:
// that of the newest backup, or the one that was recorded last.
func (tr traces) currentBeside(t object.Timeline) object.Timeline {
	e, ok := tr.catalog.Newest()
	newest := e.Timeline
	// begun by a recorder, and not backed up yet
	if cut := tr.catalog.CutOf(newest.Cluster); cut > newest.Cut {
		newest.Cut = cut
	}
	if ok && newest != t {
		return newest
	}
	last, at := t, time.Time{}
	for _, rec := range tr.recorded {
		if rec.Time.After(at) {
			last, at = rec.Timeline, rec.Time
		}
	}
	if last != t && at.After(e.ID.Time()) {
		return last
	}
	return object.Timeline{}
}

// highest returns the timelines, and the highest known revision of each.
func (tr traces) highest() (all []object.Timeline, top map[object.Timeline]object.Revision) {
	top = map[object.Timeline]object.Revision{}
	add := func(t object.Timeline, r object.Revision) {
		if _, seen := top[t]; !seen {
			all = append(all, t)
		}
		top[t] = max(top[t], r)
	}
	for _, e := range tr.catalog.Entries {
		add(e.Timeline, e.Revision)
	}
	for _, s := range tr.catalog.Segments {
		add(s.Timeline, s.Last)
	}
	for _, rec := range tr.recorded {
		add(rec.Timeline, max(rec.Highest, rec.Through))
	}
	return all, top
}

// refuseGap refuses a revision that only an older timeline has, if another timeline also had a revision of
// that number: it may be in a gap there, and must not be replaced with that of the other history.
func (l *locator) refuseGap(ctx context.Context, found object.Timeline, rev object.Revision) error {
	tr := l.traces()
	current := tr.currentBeside(found)
	if current == (object.Timeline{}) {
		return nil
	}
	restored, err := ReadSuccessors(ctx, l.repo)
	if err != nil {
		return err
	}
	began := map[object.Timeline]object.Revision{} // the restored cluster's own revisions are above this one
	for _, s := range restored {
		if s.From != "" {
			began[object.Timeline{Cluster: s.ClusterID, Cut: 1}] = s.NewRevision
		}
	}
	rival := object.Timeline{}
	all, known := tr.highest()
	for _, t := range all {
		if t != found && began[t] < rev && rev <= known[t] && (rival == (object.Timeline{}) || t == current) {
			rival = t
		}
	}
	if rival == (object.Timeline{}) {
		return nil
	}
	if _, err = l.cover(ctx, rival, rev); err == nil {
		return nil // it is no gap: Holding would have found it
	}
	advice := fmt.Sprintf("--timeline %s --to-revision %d selects the other history", found, rev)
	var nearest []string
	var u *changelog.UnreachableError
	if errors.As(err, &u) {
		for _, r := range []object.Revision{u.Below, u.Above} {
			if r > 0 {
				nearest = append(nearest, fmt.Sprintf("--timeline %s --to-revision %d", rival, r))
			}
		}
	}
	if len(nearest) > 0 {
		advice += fmt.Sprintf("; the nearest restore points of %s: %s", rival, strings.Join(nearest, ", or "))
	}
	return fail.New(fail.ExitCode(err),
		fmt.Errorf("%w; timeline %s also has a revision %d, of a different history", err, found, rev),
		hint.F("%s (`{steward backup list}` shows both)", advice))
}
