package retention

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// usersAt returns the users that a restore of a revision gives; "" if it fails.
func (h history) usersAt(rev object.Revision, rotten map[string]bool) string {
	var snaps []changelog.Snapshot
	users := map[object.SnapshotID]string{}
	for _, it := range h.items {
		users[it.ID] = it.Auth
		snaps = append(snaps, changelog.Snapshot{
			Entry: repo.Entry{ID: it.ID, Timeline: lineA, Revision: it.Revision}, Compact: it.Compact,
		})
	}
	p, err := changelog.Cover(snaps, h.segs, lineA, rev)
	if err != nil || slices.ContainsFunc(p.Segments, func(s object.Segment) bool { return rotten[s.Key] }) {
		return ""
	}
	return users[p.Snapshot.ID]
}

func (h history) pruned(p Policy, at time.Time) (left history, ds []Decision) {
	ds = Apply(p, h.items, at, nil)
	for _, d := range Moments(p, ds, h.segs, at) {
		if d.Keep {
			left.segs = append(left.segs, d.Segment)
		}
	}
	for _, d := range ds {
		if d.Keep {
			left.items = append(left.items, d.Item)
		}
	}
	return left, ds
}

// TestPruneChangesNoResult has changes of users, damage, gaps and unverified backups.
func TestPruneChangesNoResult(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	p, removed := Policy{Last: 2, Daily: 3, AnyMoment: 24 * time.Hour}, 0
	for round := range 1000 {
		var h history
		var damaged, promised object.Revision
		rev, auth, rotten := object.Revision(10), 1, map[string]bool{}
		for hour := 20 + rng.IntN(20); hour > 0; hour-- {
			at, next := now.Add(-time.Duration(hour)*time.Hour), rev+object.Revision(rng.IntN(3))
			if next > rev && rng.IntN(10) > 0 {
				h.segment(lineA, rev+1, next, at)
				if rng.IntN(10) == 0 {
					rotten[h.segs[len(h.segs)-1].Key], damaged = true, next
				}
			}
			rev = next
			if hour >= 24 {
				promised = rev
			}
			if rng.IntN(10) == 0 {
				auth++
			}
			if rng.IntN(2) == 0 {
				h.snapshot(lineA, rev, at.Add(time.Minute))
				it := &h.items[len(h.items)-1]
				it.Auth, it.Damaged, it.Counts = fmt.Sprint(auth), damaged, rng.IntN(3) > 0
			}
		}
		left, ds := h.pruned(p, now)
		for _, d := range ds {
			if !d.Keep && d.Item.Revision > promised {
				removed++
			}
		}
		for r := promised + 1; r <= rev; r++ {
			if before, after := h.usersAt(r, rotten), left.usersAt(r, rotten); before != "" && after != before {
				for _, d := range ds {
					t.Log(d.Item.Revision, d.Item.Auth, d.Item.Damaged, d.Item.Counts, d.Why)
				}
				t.Fatalf("round %d: revision %d had users %q, and has %q", round, r, before, after)
			}
		}
	}
	if removed < 1000 {
		t.Errorf("only %d backups were removed within the windows", removed)
	}
}

// TestDistinctIsNotOverdue: the backups that a long window releases do not make a weekly prune refuse.
func TestDistinctIsNotOverdue(t *testing.T) {
	p := Policy{Last: 2, Daily: 7, AnyMoment: 10 * 24 * time.Hour}
	var h history
	for i := range object.Revision(4 * 7 * 6) {
		at := now.Add(time.Duration(i) * 6 * time.Hour)
		h.segment(lineA, i+2, i+2, at)
		h.snapshot(lineA, i+2, at)
		h.items[len(h.items)-1].Auth = fmt.Sprint(i)
		if i%(4*7) == 0 {
			var ds []Decision
			h, ds = h.pruned(p, at)
			if err := Guard(p, ds, at, nil, false); err != nil {
				t.Fatalf("day %d: %v", i/4, err)
			}
		}
	}
}
