package backup

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
)

// booted stands for a scratch etcd that finds no problem. Its findings are tested elsewhere.
func booted(context.Context, string, *object.Manifest) (float64, error) { return 0.1, nil }

func (r *logged) verify(t *testing.T, o verify.Options) (*verify.Report, verify.ChangesVerdict) {
	t.Helper()
	o.Repo, o.Scratch, o.Host = r.repo, t.TempDir(), "h"
	rep, err := verify.Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if len(rep.Changes) != 1 || rep.Changes[0].Timeline != r.timeline {
		t.Fatalf("the change logs: %+v", rep.Changes)
	}
	return rep, rep.Changes[0]
}

func (r *logged) deep(t *testing.T) (*verify.Report, verify.ChangesVerdict) {
	t.Helper()
	return r.verify(t, verify.Options{All: true, Identities: []age.Identity{r.id}, Boot: booted})
}

func (r *logged) marked(t *testing.T) []coord.VerifiedRange {
	t.Helper()
	marked, err := r.repo.Marks().VerifiedRanges(t.Context(), r.timeline)
	if err != nil {
		t.Fatal(err)
	}
	return marked
}

// at returns the marks of a revision.
func at(marked []coord.VerifiedRange, rev object.Revision) coord.VerifiedRange {
	i := slices.IndexFunc(marked, func(m coord.VerifiedRange) bool { return m.First <= rev && rev <= m.Last })
	if i < 0 {
		return coord.VerifiedRange{}
	}
	return marked[i]
}

// TestVerifyChanges checks that a true log passes with every hash of its member, and is marked with the level
// of proof, and that a false or incomplete log is found although its checksums are valid.
func TestVerifyChanges(t *testing.T) {
	lab.System(t)
	r := loggedRig(t, "3.6")
	segs := r.segments(t)
	t.Logf("%d segments, backups at %d and %d, the log ends at %d", len(segs), r.first.Database.Revision,
		r.second.Database.Revision, r.last)

	t.Run("true", func(t *testing.T) { r.copy(t).true(t) })
	t.Run("in small legs", func(t *testing.T) {
		r := r.copy(t)
		rep, v := r.verify(t, verify.Options{
			All: true, Identities: []age.Identity{r.id}, Boot: booted,
			Limits: verify.Limits{LegBytes: 1, Growth: 1},
		})
		if !rep.OK || v.Proofs != 4 {
			t.Errorf("%+v", v)
		}
	})
	t.Run("without an identity", func(t *testing.T) {
		r := r.copy(t)
		rep, v := r.verify(t, verify.Options{All: true})
		if !rep.OK || v.Level != coord.LevelBytes || v.Result != verify.ResultBytes ||
			rep.Backups[0].Result != verify.ResultBytes || v.Segments != len(segs) {
			t.Errorf("%+v", rep)
		}
		if m := at(r.marked(t), r.last); m.Level != coord.LevelBytes {
			t.Errorf("the mark: %+v", m)
		}
	})
	t.Run("a lie", func(t *testing.T) { r.copy(t).lie(t) })
	t.Run("a missing segment", func(t *testing.T) { r.copy(t).missing(t) })
	t.Run("a missing end", func(t *testing.T) {
		r := r.copy(t)
		newest := r.segments(t)[len(segs)-1]
		r.remove(t, newest)
		rep, v := r.deep(t)
		if rep.OK || len(v.Findings) != 1 || v.Findings[0].First != newest.First ||
			v.Findings[0].Last != r.last {
			t.Errorf("without %s: %+v", newest.Key, v)
		}
	})
	t.Run("strangers", func(t *testing.T) { r.copy(t).strangers(t) })
	t.Run("what was not read yet", func(t *testing.T) { r.copy(t).increments(t) })
}

// TestVerifyChangesVersions checks the other versions of etcd: their logs lead to their hashes, and a false
// one is found.
func TestVerifyChangesVersions(t *testing.T) {
	lab.System(t)
	for _, version := range []string{"3.5", "3.7"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			r := loggedRig(t, version)
			r.copy(t).true(t)
			r.copy(t).lie(t)
		})
	}
}

func (r *logged) true(t *testing.T) {
	rep, v := r.deep(t)
	// Three of the member, and the second backup's own one, to which the first backup leads.
	if !rep.OK || v.Proofs != 4 || v.Level != coord.LevelContent || len(v.Findings) != 0 || v.Last != r.last {
		t.Errorf("%+v", v)
	}
	// No hash covers the last revision, and the verdict does not claim that.
	_, proofs := r.proofs(t)
	want := fmt.Sprintf("proven to %d, rebuilt to %d, content to %d", proofs[0].Revision, r.last-1, r.last)
	if got := v.Checked(); got != want {
		t.Errorf("checked: %s, want %s; %+v", got, want, v.Reach)
	}
	marked := r.marked(t)
	compacted := r.second.Database.CompactRevision
	for rev, want := range map[object.Revision]string{
		r.first.Database.Revision + 1: coord.LevelProven, compacted + 1: coord.LevelProven,
		r.last - 1: coord.LevelProven, r.last: coord.LevelContent,
	} {
		if m := at(marked, rev); m.Level != want || !m.OK || m.Host != "h" {
			t.Errorf("revision %d: %+v, want %s; all: %+v", rev, m, want, marked)
		}
	}
	// The member's compact revision at its second hash is known from the databases that match it.
	if m := at(marked, proofs[0].Revision+1); m.Level != coord.LevelRebuilt {
		t.Errorf("revision %d: %+v", proofs[0].Revision+1, m)
	}
	if c, err := r.repo.Catalog(t.Context()); err != nil ||
		!slices.Equal(c.VerifiedChanges, []object.Timeline{r.timeline}) || len(c.Strange) != 0 {
		t.Errorf("the catalog: %v, %v, %v", c.VerifiedChanges, c.Strange, err)
	}
	// A weaker verification later does not remove the proof.
	r.verify(t, verify.Options{All: true})
	if m := at(r.marked(t), r.last-1); m.Level != coord.LevelProven {
		t.Errorf("after a verification of the bytes: %+v", m)
	}
}

func (r *logged) proofs(t *testing.T) (in []object.Segment, all []changelog.Proof) {
	t.Helper()
	for _, s := range r.segments(t) {
		_, _, proofs := r.events(t, s)
		for range proofs {
			in = append(in, s)
		}
		all = append(all, proofs...)
	}
	return in, all
}

// lie drops one event of a transaction in the third round and recomputes all checksums: only the member's
// hash, or a later change of its key, can reveal it.
func (r *logged) lie(t *testing.T) {
	from := r.second.Database.Revision
	for _, s := range r.segments(t) {
		if s.First <= from || s.Last >= r.last {
			continue
		}
		h, events, proofs := r.events(t, s)
		i := slices.IndexFunc(events, func(e revision.Record) bool { return e.Sub > 0 })
		if i < 0 {
			continue
		}
		for i+1 < len(events) { // the last one of its transaction
			if events[i+1].Sub == 0 {
				break
			}
			i++
		}
		main := events[i].Revision
		r.remove(t, s)
		r.put(t, h, slices.Delete(events, i, i+1), proofs)

		rep, v := r.verify(t, verify.Options{All: true, Identities: []age.Identity{r.id}})
		damaged := func(f verify.ChangesFinding) bool { return f.Cause != verify.CauseTwoHistories }
		if len(rep.Problems()) != len(v.Findings) || slices.ContainsFunc(v.Findings, damaged) ||
			v.Level != coord.LevelContent {
			t.Errorf("its checksums should be valid: %+v", v)
		}
		rep, v = r.deep(t)
		if rep.OK || len(v.Findings) != 1 || !strings.Contains(v.Findings[0].Problem, "HashKV") ||
			v.Proofs != 3 {
			t.Fatalf("a dropped event of revision %d was not found: %+v", main, v)
		}
		if f := v.Findings[0]; f.First > main || f.Last < main || f.First <= from {
			t.Errorf("the finding is about %d to %d, the false revision is %d", f.First, f.Last, main)
		}
		if m := at(r.marked(t), main); m.OK || m.Problem == "" {
			t.Errorf("its mark: %+v", m)
		}
		if m := at(r.marked(t), from-1); !m.OK {
			t.Errorf("the mark of the revisions before: %+v", m)
		}
		return
	}
	t.Fatal("no segment to falsify")
}

// missing removes a segment in the middle: a hole that no recorder reported.
func (r *logged) missing(t *testing.T) {
	segs := r.segments(t)
	// The part of the segment that the second backup's own history covers is not missing.
	held := slices.IndexFunc(segs,
		func(s object.Segment) bool { return s.Last >= r.second.Database.CompactRevision })
	if held < 2 {
		t.Fatalf("no segment in the middle ends below revision %d", r.second.Database.CompactRevision)
	}
	gone := segs[held-1]
	r.remove(t, gone)
	for _, o := range []verify.Options{{All: true}, {
		All: true, Identities: []age.Identity{r.id},
		Boot: booted,
	}, {}} {
		rep, v := r.verify(t, o)
		if rep.OK || len(v.Findings) != 1 || v.Findings[0].First != gone.First ||
			v.Findings[0].Last != gone.Last || v.Findings[0].Key != "" {
			t.Errorf("without %s: %+v", gone.Key, v)
		}
	}
	// Once a recorder has reported it, it is only a gap.
	rec, ok, err := r.repo.Marks().Recorded(t.Context(), r.timeline)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	rec.Gaps = []coord.RecordedGap{{From: gone.First, To: gone.Last, Reason: "of a test"}}
	if err := r.repo.Marks().PutRecorded(t.Context(), rec); err != nil {
		t.Fatal(err)
	}
	if rep, v := r.deep(t); !rep.OK ||
		!slices.ContainsFunc(v.Notes, func(n string) bool { return strings.Contains(n, "of a test") }) {
		t.Errorf("a reported gap: %+v", v)
	}
}

// strangers are segments whose content contradicts their names. Each is reported by its name.
func (r *logged) strangers(t *testing.T) {
	segs := r.segments(t)
	s := segs[len(segs)/2]
	good, err := os.ReadFile(r.file(s.Key))
	if err != nil {
		t.Fatal(err)
	}
	find := func(what string, key, problem string) {
		t.Helper()
		rep, v := r.verify(t, verify.Options{All: true, Identities: []age.Identity{r.id}})
		if rep.OK || len(v.Findings) == 0 || v.Findings[0].Key != key ||
			!strings.Contains(v.Findings[0].Problem, problem) {
			t.Errorf("%s: %+v", what, v)
		}
	}
	flipped := slices.Clone(good)
	flipped[len(flipped)/2] ^= 1
	for what, bad := range map[string][]byte{
		"a flipped bit": flipped, "a cut": good[:len(good)-1],
		"nothing": nil,
	} {
		if err := os.WriteFile(r.file(s.Key), bad, 0o600); err != nil {
			t.Fatal(err)
		}
		find(what, s.Key, "damaged")
	}
	if err := os.WriteFile(r.file(s.Key), good, 0o600); err != nil {
		t.Fatal(err)
	}
	misnamed := object.SegmentKey(s.Timeline, s.First, s.Last+1, s.ID, true)
	if err := os.Rename(r.file(s.Key), r.file(misnamed)); err != nil {
		t.Fatal(err)
	}
	find("a wrong name", misnamed, "its header says")
	if err := os.Rename(r.file(misnamed), r.file(s.Key)); err != nil {
		t.Fatal(err)
	}
	h, events, proofs := r.events(t, s)
	h.Timeline.Cut++
	foreign := r.put(t, h, events, proofs)
	if err := os.Rename(r.file(foreign.Key),
		r.file(object.SegmentKey(s.Timeline, s.First, s.Last, foreign.ID, true))); err != nil {
		t.Fatal(err)
	}
	find("another timeline's", object.SegmentKey(s.Timeline, s.First, s.Last, foreign.ID, true),
		"its header says")
	if err := os.Remove(r.file(object.SegmentKey(s.Timeline, s.First, s.Last, foreign.ID,
		true))); err != nil {
		t.Fatal(err)
	}
	h.Timeline.Cut--
	last := &events[len(events)-1]
	if last.Tombstone {
		t.Skip("the segment ends with a deletion")
	}
	at := strings.LastIndexAny(string(last.Value), "abcdefghijklmnopqrstuvwxyz0123456789")
	last.Value[at] ^= 3
	other := r.put(t, h, events, proofs)
	find("another content", other.Key, "disagree")
}

// increments checks that each run reads what none has read yet, and that only named backups are read if there
// are any.
func (r *logged) increments(t *testing.T) {
	o := verify.Options{Identities: []age.Identity{r.id}}
	_, v := r.verify(t, o)
	if all := len(r.segments(t)); v.Segments != all {
		t.Errorf("the first run read %d of %d segments", v.Segments, all)
	}
	_, again := r.verify(t, o)
	if again.Segments >= v.Segments || again.First <= r.first.Database.Revision {
		t.Errorf("the second run: %+v", again)
	}
	o.IDs = []object.SnapshotID{r.first.ID}
	_, named := r.verify(t, o)
	if named.First > r.first.Database.Revision+1 || named.Last < r.second.Database.Revision ||
		r.holding(t, named.Last).First > r.second.Database.Revision {
		t.Errorf("the log after the first backup: %+v", named)
	}
}
