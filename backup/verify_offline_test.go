package backup

import (
	"os"
	"slices"
	"testing"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
)

// TestVerifyOffline checks that a snapshot that was made from the change log does not prove the log.
func TestVerifyOffline(t *testing.T) {
	lab.System(t)
	r := loggedRig(t, "3.6")
	t.Run("is no witness", func(t *testing.T) { r.copy(t).noWitness(t) })
	t.Run("its member's hash is one", func(t *testing.T) { r.copy(t).membersWord(t) })
	t.Run("a lie in it", func(t *testing.T) { r.copy(t).lieWithin(t) })
}

// compacted makes a snapshot offline, and removes the streamed one that would reveal the difference.
func (r *logged) compacted(t *testing.T, p point.Point) *object.Manifest {
	t.Helper()
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range c.Entries {
		if e.ID == r.second.ID {
			for _, key := range []string{e.Manifest.Key, e.Data.Key} {
				if err := os.Remove(r.file(key)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	out, err := Compact(t.Context(), CompactOptions{
		Repo: r.repo, Point: p, Identities: []age.Identity{r.id},
		Recipients: []age.Recipient{r.id.Recipient()}, Scratch: t.TempDir(), Host: "h",
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.Backup
}

// rewrite changes a value after `from`, which only a hash can reveal. It drops the proofs in each segment for
// which `keep` returns false.
func (r *logged) rewrite(t *testing.T, from object.Revision,
	keep func(changelog.Proof) bool,
) (lie object.Revision) {
	t.Helper()
	for _, s := range r.segments(t) {
		h, events, proofs := r.events(t, s)
		proofs = slices.DeleteFunc(proofs, func(p changelog.Proof) bool { return !keep(p) })
		for i, ev := range events {
			if lie == 0 && from > 0 && ev.Revision > from && !ev.Tombstone {
				kv, _ := revision.ParseKeyValue(ev.Value)
				kv.Value = []byte("a lie")
				lie, events[i].Value = ev.Revision, changestest.Marshal(kv)
			}
		}
		r.remove(t, s)
		r.put(t, h, events, proofs)
	}
	if from > 0 && lie == 0 {
		t.Fatal("no event to falsify")
	}
	return lie
}

func none(changelog.Proof) bool { return false }

func (r *logged) noWitness(t *testing.T) {
	lie := r.rewrite(t, r.first.Database.Revision, none)
	m := r.compacted(t, point.Point{})
	rep, v := r.deep(t)
	if !rep.OK || v.Proofs != 0 || v.Level != coord.LevelContent || m.MadeFrom == nil ||
		m.MadeFrom.Proof != nil {
		t.Errorf("%+v", v)
	}
	if mark := at(r.marked(t), lie); mark.Level != coord.LevelContent {
		t.Errorf("revision %d, which is false, is marked %+v", lie, mark)
	}
	if v.Checked() != "content" {
		t.Errorf("in words: %s", v.Checked())
	}
}

func (r *logged) membersWord(t *testing.T) {
	m := r.compacted(t, point.Point{})
	r.rewrite(t, 0, none)
	p := m.MadeFrom.Proof
	if p == nil || p.Revision >= r.last {
		t.Fatalf("made from %+v", m.MadeFrom)
	}
	rep, v := r.deep(t)
	if !rep.OK || v.Proofs != 1 || at(r.marked(t), p.Revision).Level != coord.LevelProven ||
		at(r.marked(t), r.last).Level != coord.LevelContent {
		t.Errorf("%+v", v)
	}
}

// lieWithin checks that the finding is about the segments that the snapshot was made from, not about later
// ones.
func (r *logged) lieWithin(t *testing.T) {
	_, proofs := r.proofs(t)
	newest := proofs[len(proofs)-1]
	lie := r.rewrite(t, r.second.Database.Revision,
		func(p changelog.Proof) bool { return p.Revision == newest.Revision })
	r.compacted(t, point.Point{Revision: (lie + newest.Revision) / 2})
	rep, v := r.deep(t)
	if rep.OK || len(v.Findings) != 1 || v.Findings[0].First > lie || v.Findings[0].Last < lie {
		t.Errorf("the false revision %d: %+v", lie, v)
	}
	if mark := at(r.marked(t), lie); mark.OK {
		t.Errorf("its mark: %+v", mark)
	}
}
