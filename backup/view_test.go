package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// TestView checks that the file on disk is readable by its owner only, has no name once it is complete, and
// is removed in any case.
func TestView(t *testing.T) {
	r := newRig(t)
	content, info := snapshotFile(t, 5)
	m := r.add(t, content, info, time.Now(), true)
	o := ViewOptions{
		Repo: r.repo, Identities: []age.Identity{r.id},
		Scratch: filepath.Join(t.TempDir(), "scratch"),
	}
	looked := 0
	o.Progress = func(string, int64, int64) {
		looked++
		if err := filepath.WalkDir(o.Scratch, func(path string, d os.DirEntry, err error) error {
			if err != nil {
				return err
			}
			st, err := d.Info()
			if err == nil && st.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s has mode %v", path, st.Mode())
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	}
	empty := func(when string) {
		t.Helper()
		if left, err := os.ReadDir(o.Scratch); err != nil || len(left) != 0 {
			t.Errorf("%s the scratch directory holds %v (%v)", when, left, err)
		}
	}
	v, err := OpenView(t.Context(), m, o)
	if err != nil {
		t.Fatal(err)
	}
	empty("while it is open")
	l := &point.Located{Timeline: m.Timeline, Revision: m.Database.Revision, Snapshot: m}
	n := 0
	for kv, err := range v.Get(t.Context(), l, query.Prefix("/registry/pods/")) {
		if err != nil || !strings.HasPrefix(string(kv.Value), "plain-value-") {
			t.Errorf("%s: %q, %v", kv.Key, kv.Value, err)
		}
		n++
	}
	if n != 5 || looked == 0 {
		t.Errorf("%d keys, %d checks of the directory", n, looked)
	}
	if err := v.Close(); err != nil {
		t.Error(err)
	}

	progress := o.Progress
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Progress = func(string, int64, int64) { cancel() }
	if _, err := OpenView(ctx, m, o); fail.ExitCode(err) != fail.Interrupted {
		t.Errorf("cancelled: %v", err)
	}
	empty("cancelled,")
	o.Progress = progress
	object, err := os.ReadFile(r.file(m.Object.Key))
	if err != nil {
		t.Fatal(err)
	}
	object[len(object)/2] ^= 1
	if err := os.WriteFile(r.file(m.Object.Key), object, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenView(t.Context(), m, o); fail.ExitCode(err) != fail.Wanting {
		t.Errorf("a damaged one: %v", err)
	}
	empty("after a damaged one")
}

// named stores a backup with a revision in its name: LocateSpan reads only names and manifests.
func (r *rig) named(t *testing.T, content []byte, rev, compact object.Revision) *object.Manifest {
	t.Helper()
	info := dbfile.Info{Revision: rev, CompactRevision: compact, Size: int64(len(content) - sha256.Size)}
	m, obj := r.sealed(t, content, info, time.Now(), false)
	r.put(t, m, obj)
	return m
}

// nameOnly stores a segment of which only the name is valid.
func (r *rig) nameOnly(t *testing.T, first, last object.Revision) {
	t.Helper()
	s := object.Segment{
		Timeline: object.Timeline{Cluster: testCluster, Cut: 1}, First: first, Last: last,
		ID: object.NewSnapshotID(time.Now()), Encrypted: true,
	}
	s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, true)
	b := make([]byte, 100)
	if err := r.repo.PutSegment(t.Context(), s, store.Source{
		Reader: bytes.NewReader(b), Size: int64(len(b)),
		SHA256: sha256.Sum256(b),
	}); err != nil {
		t.Fatal(err)
	}
}

// TestLocateSpan checks that history is read from as few objects as possible, begins as early as one snapshot
// allows, and is refused if it is incomplete.
func TestLocateSpan(t *testing.T) {
	r := newRig(t)
	content, _ := snapshotFile(t, 5)
	// 50..100 from the first one, 101..180 from segments, a hole, 201..300 from the second one, whose own
	// history begins at 210.
	a := r.named(t, content, 100, 50)
	b := r.named(t, content, 300, 210)
	for _, s := range [][2]object.Revision{{101, 140}, {141, 180}, {301, 350}} {
		r.nameOnly(t, s[0], s[1])
	}
	for _, c := range []struct {
		since, until    object.Revision
		last            object.Revision
		snapshot        *object.Manifest
		segments        int
		first, complete object.Revision
	}{
		{0, 0, 350, b, 1, 0, 211},
		{0, 180, 180, a, 2, 0, 51},
		{0, 90, 90, a, 0, 0, 51},
		{60, 130, 130, a, 1, 60, 60},
		{101, 130, 130, nil, 1, 101, 101},
		{130, 180, 180, nil, 2, 130, 130},
		{301, 0, 350, nil, 1, 301, 301},
		{250, 320, 320, b, 1, 250, 250},
	} {
		s, err := point.LocateSpan(t.Context(), r.repo, point.Point{Revision: c.since},
			point.Point{Revision: c.until}, point.Options{})
		if err != nil {
			t.Errorf("%d to %d: %v", c.since, c.until, err)
			continue
		}
		same := s.Snapshot == nil && c.snapshot == nil || s.Snapshot != nil && c.snapshot != nil &&
			s.Snapshot.ID == c.snapshot.ID
		if !same || len(s.Segments) != c.segments || s.First != c.first || s.Complete != c.complete ||
			s.Last != c.last {
			t.Errorf("%d to %d: got %+v", c.since, c.until, s)
		}
	}
	for _, c := range []struct {
		since, until point.Point
		code         fail.Code
		hint         string
	}{
		{
			point.Point{Revision: 120},
			point.Point{},
			fail.Unsafe,
			"--from-revision 211, or an earlier end with --to-revision",
		},
		{
			point.Point{Revision: 190},
			point.Point{},
			fail.Unsafe,
			"the nearest restore points: --to-revision 180, or --to-revision 210",
		},
		{
			point.Point{},
			point.Point{Revision: 195},
			fail.Unsafe,
			"the nearest restore points: --to-revision 180, or --to-revision 210",
		},
		{point.Point{Revision: 130}, point.Point{Revision: 120}, fail.Usage, ""},
		{point.Point{Time: time.Now().Add(time.Hour)}, point.Point{}, fail.Usage, ""},
	} {
		s, err := point.LocateSpan(t.Context(), r.repo, c.since, c.until, point.Options{})
		if fail.ExitCode(err) != c.code || c.hint != "" && fail.AdviceOf(err).String() != c.hint {
			t.Errorf("%+v to %+v: got %+v, %v (exit %d, hint %q)", c.since, c.until, s, err,
				fail.ExitCode(err), fail.AdviceOf(err).String())
		}
	}
}
