package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

var overlapLine = object.Timeline{Cluster: testCluster, Cut: 1}

// flip flips a bit in the middle of an object.
func (r *rig) flip(t *testing.T, key string) {
	t.Helper()
	path := r.file(key)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, b, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// everyWay reads revision rev in every possible way, and returns the errors and notes by name.
func (r *rig) everyWay(t *testing.T, rev object.Revision) map[string]struct {
	notes string
	err   error
} {
	t.Helper()
	ids := []age.Identity{r.id}
	out := map[string]struct {
		notes string
		err   error
	}{}
	say := func(name string, notes []string, err error) {
		out[name] = struct {
			notes string
			err   error
		}{strings.Join(notes, "\n"), err}
	}
	locate := func() *point.Located {
		l, err := point.Locate(t.Context(), r.repo, point.Point{Revision: rev},
			point.Options{Identities: ids})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := locate()
	_, err := l.Materialise(t.Context(), point.MaterialiseOptions{
		Path: filepath.Join(t.TempDir(), "db"),
	})
	say("materialise", l.Notes, err)
	exported, err := Export(t.Context(), ExportOptions{
		Repo: r.repo, Point: point.Point{Revision: rev},
		Identities: ids, To: filepath.Join(t.TempDir(), "to"),
	})
	var notes []string
	if exported != nil {
		notes = exported.Point.Notes
	}
	say("export", notes, err)
	notes = nil
	o := ViewOptions{
		Repo: r.repo, Identities: ids, Scratch: t.TempDir(),
		Note: func(n string) { notes = append(notes, n) },
	}
	l = locate()
	v, err := OpenView(t.Context(), l.Snapshot, o)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range v.Get(t.Context(), l, query.Prefix("")) {
		err = errors.Join(err, e)
	}
	say("get", notes, errors.Join(err, v.Close()))
	notes = nil
	s, err := point.LocateSpan(t.Context(), r.repo, point.Point{}, point.Point{Revision: rev},
		point.Options{Identities: ids})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range History(t.Context(), s, query.Prefix(""), o) {
		err = errors.Join(err, e)
	}
	say("history", notes, err)
	return out
}

// TestDamagedDuplicate checks that of two segments with the same revisions, a damaged one does not block the
// other one, whichever would have been chosen, and that it is reported.
func TestDamagedDuplicate(t *testing.T) {
	content, info := snapshotFile(t, 20)
	base := info.Revision
	for name, last := range map[string]object.Revision{"the same range": base + 5, "the chosen one": base +
		7} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.add(t, content, info, time.Now().Add(-time.Minute), true)
			bad := r.segment(t, overlapLine, overlapLine, base+1, last, "v", last)
			r.segment(t, overlapLine, overlapLine, base+1, base+3, "v", base+3)
			at := time.Now()
			time.Sleep(5 * time.Millisecond)
			r.segment(t, overlapLine, overlapLine, base+3, base+5, "v", base+5)
			r.flip(t, bad.Key)
			for way, got := range r.everyWay(t, base+5) {
				if got.err != nil || !strings.Contains(got.notes, bad.Key) {
					t.Errorf("%s: %v, notes %q; want success, and a note about %s", way, got.err, got.notes,
						bad.Key)
				}
			}
			if last > base+5 {
				return
			}
			l, err := point.Locate(t.Context(), r.repo, point.Point{Time: at},
				point.Options{Identities: []age.Identity{r.id}})
			if err != nil || l.Revision != base+3 {
				t.Errorf("a time: %+v, %v; want the last revision that a readable segment has by then", l, err)
			}
		})
	}
}

// TestNoDuplicateLeft checks the error if all segments with a revision are damaged. It names another snapshot
// as an alternative, if there is one.
func TestNoDuplicateLeft(t *testing.T) {
	content, info := snapshotFile(t, 20)
	base := info.Revision
	r := newRig(t)
	r.add(t, content, info, time.Now().Add(-time.Minute), true)
	for range 2 {
		r.flip(t, r.segment(t, overlapLine, overlapLine, base+1, base+5, "v", base+5).Key)
	}
	wantAll := func(hint string) {
		t.Helper()
		for way, got := range r.everyWay(t, base+5) {
			if !errors.Is(got.err, changelog.ErrDamaged) || fail.ExitCode(got.err) != fail.Wanting ||
				hint != "" && way == "materialise" && !strings.Contains(fail.AdviceOf(got.err).String(), hint) {
				t.Errorf("%s: exit code %d, %v, hint %q", way, fail.ExitCode(got.err), got.err,
					fail.AdviceOf(got.err).String())
			}
		}
	}
	wantAll("--id")
	later := info
	later.Revision += 9 // by its manifest, which is all that locating reads
	later.CompactRevision = base
	m := r.add(t, content, later, time.Now(), true)
	wantAll("--id " + string(m.ID) + " --to-revision ")
}

// TestContradictingSegment checks that of two segments with different changes for the same revisions, the one
// that the store received first counts. Both are named, and the flag in the note selects the other one.
func TestContradictingSegment(t *testing.T) {
	content, info := snapshotFile(t, 20)
	base := info.Revision
	for name, c := range map[string][2]object.Revision{
		"the same range": {base + 1, base + 5},
		"inside":         {base + 2, base + 4}, "over the end": {base + 4, base + 9},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.add(t, content, info, time.Now().Add(-time.Minute), true)
			a := r.segment(t, overlapLine, overlapLine, base+1, base+5, "v", base+5)
			r.age(t, a.Key, time.Hour)
			b := r.segment(t, overlapLine, overlapLine, c[0], c[1], "w", c[1])
			for way, got := range r.everyWay(t, base+5) {
				if got.err != nil || !strings.Contains(got.notes, "CONTRADICTION") ||
					!strings.Contains(got.notes, b.Key) ||
					!strings.Contains(got.notes, "--without-segment "+a.Key) {
					t.Errorf("%s: %v, notes %q; want %s, and a note with both names", way, got.err,
						got.notes, a.Key)
				}
			}
			for way, got := range r.everyWay(t, c[0]-1) { // before it, nothing is in doubt
				if c[0] > base+1 && (got.err != nil || got.notes != "") {
					t.Errorf("%s to revision %d: %v, notes %q", way, c[0]-1, got.err, got.notes)
				}
			}
			if got := valueOf(t, r, point.Point{Revision: base + 5}, base+4); got != "v" {
				t.Errorf("revision %d has %q, want the value that was stored first", base+4, got)
			}
			if c[0] > base+1 {
				return
			}
			if got := valueOf(t, r, point.Point{Revision: base + 5, Without: a.Key}, base+4); got != "w" {
				t.Errorf("without %s, revision %d has %q", a.Key, base+4, got)
			}
		})
	}
	r := newRig(t)
	r.add(t, content, info, time.Now().Add(-time.Minute), true)
	a := r.segment(t, overlapLine, overlapLine, base+1, base+5, "v", base+5)
	r.age(t, a.Key, time.Hour)
	b := r.segment(t, overlapLine, overlapLine, base+4, base+9, "w", base+9)
	for way, got := range r.everyWay(t, base+9) { // no other segment has the last ones
		if !errors.Is(got.err, damage.ErrContradiction) || fail.ExitCode(got.err) != fail.Wanting ||
			!strings.Contains(fail.AdviceOf(got.err).String(), "--without-segment "+b.Key) {
			t.Errorf("%s: exit code %d, %v, hint %q", way, fail.ExitCode(got.err), got.err,
				fail.AdviceOf(got.err).String())
		}
	}
	if got := valueOf(t, r, point.Point{Without: b.Key}, base+5); got != "v" {
		t.Errorf("with the flag of the hint, revision %d has %q", base+5, got)
	}
	if _, err := point.Locate(t.Context(), r.repo, point.Point{Without: "no/such/segment"},
		point.Options{}); fail.ExitCode(err) != fail.Wanting {
		t.Errorf("a missing segment: %v", err)
	}
}

// age makes an object older for the store.
func (r *rig) age(t *testing.T, key string, by time.Duration) {
	t.Helper()
	at := time.Now().Add(-by)
	if err := os.Chtimes(r.file(key), at, at); err != nil {
		t.Fatal(err)
	}
}

// valueOf returns the value of a test revision at a restore point.
func valueOf(t *testing.T, r *rig, p point.Point, rev object.Revision) (value string) {
	t.Helper()
	ids := []age.Identity{r.id}
	l, err := point.Locate(t.Context(), r.repo, p, point.Options{Identities: ids})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "db")
	if _, err := l.Materialise(t.Context(), point.MaterialiseOptions{Path: path}); err != nil {
		t.Fatal(err)
	}
	f, err := dbfile.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	err = f.Records(t.Context(), rev, rev, true, func(rec revision.Record) (bool, error) {
		var kv mvccpb.KeyValue
		err := proto.Unmarshal(rec.Value, &kv)
		value = string(kv.Value)
		return true, err
	})
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return value
}

// TestProofTellsWhich checks that a member's hash takes precedence over the order in which the store received
// segments.
func TestProofTellsWhich(t *testing.T) {
	content, info := snapshotFile(t, 20)
	base, r := info.Revision, newRig(t)
	r.add(t, content, info, time.Now().Add(-time.Minute), true)
	ids := []age.Identity{r.id}
	plain := &logged{rig: r, timeline: overlapLine}
	right := r.segment(t, overlapLine, overlapLine, base+1, base+5, "v", base+5)
	l, err := point.Locate(t.Context(), r.repo, point.Point{}, point.Options{Identities: ids})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "db")
	if _, err := l.Materialise(t.Context(), point.MaterialiseOptions{Path: path}); err != nil {
		t.Fatal(err)
	}
	f, err := dbfile.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := f.HashKV(t.Context(), base+5, info.CompactRevision)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	h, events, _ := plain.events(t, right)
	plain.remove(t, right)
	wrong := r.segment(t, overlapLine, overlapLine, base+1, base+5, "w", base+5)
	r.age(t, wrong.Key, time.Hour)
	proof := changelog.Proof{
		Revision: base + 5, CompactRevision: info.CompactRevision, Hash: hash,
		MemberID: 0xaa, Time: time.Now(),
	}
	right = plain.put(t, h, events, []changelog.Proof{proof})
	if got := valueOf(t, r, point.Point{Revision: base + 5}, base+5); got != "v" {
		t.Errorf("revision %d has %q, want the value that leads to the hash", base+5, got)
	}
	out, err := Export(t.Context(), ExportOptions{
		Repo: r.repo, Point: point.Point{Revision: base + 5},
		Identities: ids, To: filepath.Join(t.TempDir(), "to"),
	})
	if err != nil || out.Rebuilt.ProvenAt != base+5 || !strings.Contains(strings.Join(out.Point.Notes, "\n"),
		"hash that a member reported") {
		t.Errorf("%+v, %v; want a proof by %s, and a note", out, err, right.Key)
	}
}

// TestGarbageSegments checks that thousands of objects that are only named like segments change neither what
// can be restored nor, beyond a limit, what is read: garbage over the log, before and after its end, and
// garbage that is older than the log.
func TestGarbageSegments(t *testing.T) {
	lab.System(t)
	const garbage = 5000
	content, info := snapshotFile(t, 20)
	base := info.Revision
	for name, older := range map[string]bool{"later than the log": false, "earlier than the log": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.add(t, content, info, time.Now().Add(-time.Minute), true)
			for i := range object.Revision(10) {
				r.age(t, r.segment(t, overlapLine, overlapLine, base+1+5*i, base+5+5*i, "v", base+5+5*i).Key,
					time.Hour)
			}
			top, now := base+50, time.Now()
			for i := range object.Revision(garbage) {
				first := base + 1 + i%60
				key := object.SegmentKey(overlapLine, first, first+i%7, object.NewSnapshotID(now), true)
				if err := errors.Join(os.MkdirAll(filepath.Dir(r.file(key)), 0o755),
					os.WriteFile(r.file(key), []byte("not a segment, whatever it is called"),
						0o644)); err != nil {
					t.Fatal(err)
				}
				if older {
					r.age(t, key, 2*time.Hour)
				}
			}
			w := &watched{Store: r.st}
			opened, err := repo.Open(t.Context(), w, "main")
			if err != nil {
				t.Fatal(err)
			}
			r.repo = opened.TrustingAnybody()
			for _, p := range []point.Point{{}, {Revision: top}, {Revision: top - 7}} {
				w.data = nil
				if got := valueOf(t, r, p, base+5); got != "v" {
					t.Errorf("%+v: revision %d has %q", p, base+5, got)
				}
				most := 2 * garbage
				if !older && p.Revision > 0 {
					most = 600 // more than are compared in the first round
				}
				if len(w.data) > most {
					t.Errorf("%+v: %d objects were read, want at most %d", p, len(w.data), most)
				}
			}
			l, err := point.Locate(t.Context(), r.repo, point.Point{},
				point.Options{Identities: []age.Identity{r.id}})
			if err != nil || l.Revision != top || len(l.Notes) == 0 {
				t.Errorf("the newest point: %+v, %v; want revision %d and a note", l, err, top)
			}
		})
	}
}

// TestSegmentOfAnotherKey checks that an unneeded segment that no identity decrypts is a note, not a failure.
func TestSegmentOfAnotherKey(t *testing.T) {
	content, info := snapshotFile(t, 20)
	base, r := info.Revision, newRig(t)
	r.add(t, content, info, time.Now().Add(-time.Minute), true)
	mine := r.id
	other, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	r.id = other
	locked := r.segment(t, overlapLine, overlapLine, base+1, base+3, "v", base+3)
	r.id = mine
	r.segment(t, overlapLine, overlapLine, base+1, base+5, "v", base+5)
	for way, got := range r.everyWay(t, base+5) {
		if got.err != nil || !strings.Contains(got.notes, locked.Key) {
			t.Errorf("%s: %v, notes %q; want a note of %s", way, got.err, got.notes, locked.Key)
		}
	}
}
