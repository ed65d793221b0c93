package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// witness is the value of a key that exists when a member's hash is recorded.
const witness = "the witness of what really was"

// TestCompactVersions checks backups of every supported version of etcd.
func TestCompactVersions(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	for _, version := range []string{"3.5", "3.7"} {
		t.Run(version, func(t *testing.T) {
			w := newRecordedOn(t, version)
			w.snapshot(t)
			last := w.changed(t, 200)
			out, err := Compact(t.Context(), w.compactOptions(t))
			if err != nil {
				t.Fatal(err)
			}
			want := w.etcd.HashKV(t, 0, int64(last))
			if got := out.Backup.Database; got.Revision != last || got.HashKV != want.Hash ||
				int64(got.CompactRevision) != want.CompactRevision {
				t.Errorf("got revision %d, HashKV %08x with compaction at %d, the member's is %08x with %d",
					got.Revision, got.HashKV, got.CompactRevision, want.Hash, want.CompactRevision)
			}
			w.restores(t, version, out.Backup, want.Hash)
		})
	}
}

// TestCompactAgain checks that a snapshot that was made offline can be the base of the next one, and of the
// recorder that continues after it. A change of users meanwhile is reported.
func TestCompactAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	w := newRecorded(t)
	base := w.snapshot(t)
	w.changed(t, 100)
	o := w.compactOptions(t)
	times := w.times(t, base.ID.Time().Add(time.Duration(base.Source.Seconds*float64(time.Second))))
	first, err := Compact(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	// It is dated by its content, so every time still resolves to the same revision.
	for at, was := range times {
		if is := w.at(t, at); is != was {
			t.Errorf("%s was revision %d, and is %d since %s exists", at, was, is, first.Backup.ID)
		}
	}
	w.record(t)
	if _, err := w.cli.RoleAdd(t.Context(), "reader"); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "the recorder sees the role", func() error {
		if rec, _, err := w.repo.Marks().Recorded(t.Context(), base.Timeline); err != nil ||
			rec.AuthRevision <= base.Database.AuthRevision {
			return fmt.Errorf("auth revision %d: %w", rec.AuthRevision, err)
		}
		return nil
	})
	last := w.changed(t, 100)
	second, err := Compact(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if second.From != first.Backup.ID || second.Backup.MadeFrom.Snapshot != first.Backup.ID ||
		second.Backup.Source.MemberID != base.Source.MemberID {
		t.Errorf("made from %+v, want it from %s", second.Backup.MadeFrom, first.Backup.ID)
	}
	if want := w.etcd.HashKV(t, 0, int64(last)); second.Backup.Database.HashKV != want.Hash {
		t.Errorf("HashKV %08x, the member has %08x", second.Backup.Database.HashKV, want.Hash)
	}
	if len(first.Notes) != 1 || len(second.Notes) != 2 ||
		!strings.Contains(second.Notes[1], "users, roles or passwords were changed") {
		t.Errorf("the notes are %q, and %q after a role was added", first.Notes, second.Notes)
	}
	if l, err := List(t.Context(), ListOptions{Repo: w.repo}); err != nil || l.Timelines != 1 ||
		len(l.Backups) != 3 {
		t.Errorf("listed %+v, %v", l, err)
	}
}

// times returns some times since the first one, with their revisions.
func (w *recorded) times(t *testing.T, first time.Time) map[time.Time]object.Revision {
	t.Helper()
	const n = 20
	found, all := 0, map[time.Time]object.Revision{}
	rec, ok, err := w.repo.Marks().LatestRecorded(t.Context())
	if err != nil || !ok {
		t.Fatalf("without recorded changes: %v", err)
	}
	for i := range n {
		at := first.Add(rec.Time.Sub(first) * time.Duration(i) / n)
		if all[at] = w.at(t, at); all[at] != 0 {
			found++
		}
	}
	if found < n/2 {
		t.Fatalf("only %d of %d times have a revision", found, n)
	}
	return all
}

// at returns the revision of a time; 0 if it is refused.
func (w *recorded) at(t *testing.T, at time.Time) object.Revision {
	t.Helper()
	l, err := point.Locate(t.Context(), w.repo, point.Point{Time: at},
		point.Options{Identities: []age.Identity{w.id}})
	if fail.ExitCode(err) == fail.Unsafe {
		return 0
	}
	if err != nil {
		t.Fatalf("%s: %v", at, err)
	}
	return l.Revision
}

// TestCompact checks that a snapshot made offline has the cluster's HashKV, is a backup like any other, and
// can be restored with stock etcdutl.
func TestCompact(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	w := newRecorded(t)
	base := w.snapshot(t)
	last := w.changed(t, 600)
	before := len(w.manifests(t))
	o := w.compactOptions(t)

	dry := o
	dry.DryRun, dry.Progress = true,
		func(stage string, _, _ int64) { t.Errorf("a dry run resolves to %s", stage) }
	out, err := Compact(t.Context(), dry)
	if err != nil || out.Backup != nil || out.From != base.ID || out.Revision != last || out.Segments == 0 ||
		out.Nothing != "" {
		t.Fatalf("dry run: %+v, %v", out, err)
	}
	if n := len(w.manifests(t)); n != before {
		t.Fatalf("a dry run wrote: %d manifests, %d before", n, before)
	}

	if out, err = Compact(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	m := out.Backup
	want := w.etcd.HashKV(t, 0, int64(last))
	if m.Database.Revision != last || m.Database.HashKV != want.Hash ||
		int64(m.Database.CompactRevision) != want.CompactRevision {
		t.Errorf("HashKV(%d) is %08x with compaction at %d, the member's %08x with %d", last,
			m.Database.HashKV, m.Database.CompactRevision, want.Hash, want.CompactRevision)
	}
	from := m.MadeFrom
	if from.Snapshot != base.ID || from.First != base.Database.Revision+1 || from.Last != last ||
		from.Proof == nil || from.Segments != out.Segments {
		t.Errorf("made from %+v", from)
	}
	if m.ID.Time().After(time.Now()) || m.ID.Time().Before(base.ID.Time()) {
		t.Errorf("it is dated %s", m.ID.Time())
	}
	w.restores(t, "", m, want.Hash)
	rep, err := verify.Run(t.Context(), verify.Options{
		Repo: w.repo, Identities: o.Identities,
		Scratch: t.TempDir(), IDs: []object.SnapshotID{m.ID},
	})
	if err != nil || !rep.OK {
		t.Errorf("verify: %+v, %v", rep, err)
	}
	if left, err := os.ReadDir(o.Scratch); err != nil || len(left) != 0 {
		t.Errorf("the scratch directory holds %v (%v)", left, err)
	}

	// There is nothing left to do. The same point is refused; an earlier one makes another snapshot.
	if out, err := Compact(t.Context(), o); err != nil || out.Nothing == "" || out.Backup != nil ||
		out.From != m.ID {
		t.Errorf("again: %+v, %v", out, err)
	}
	o.Point = point.Point{Revision: last}
	if _, err := Compact(t.Context(), o); fail.ExitCode(err) != fail.Unsafe ||
		!strings.Contains(err.Error(), string(m.ID)) {
		t.Errorf("the same revision again: %v", err)
	}
	o.Point.Revision = (base.Database.Revision + last) / 2
	out, err = Compact(t.Context(), o)
	if err != nil || out.Backup.Database.Revision != o.Point.Revision {
		t.Fatalf("an earlier point: %+v, %v", out, err)
	}
	if n := len(w.manifests(t)); n != before+2 {
		t.Errorf("%d manifests, want %d", n, before+2)
	}
}

// TestCompactNothing checks that there is nothing to do without changes after the newest snapshot, with or
// without a change log.
func TestCompactNothing(t *testing.T) {
	r := newRig(t)
	content, info := snapshotFile(t, 5)
	m := r.add(t, content, info, time.Now(), true)
	o := CompactOptions{Repo: r.repo, Recipients: []age.Recipient{r.id.Recipient()}, Scratch: t.TempDir()}
	before := r.objects(t)
	out, err := Compact(t.Context(), o)
	if err != nil || out.From != m.ID || !strings.Contains(out.Nothing, string(m.ID)) {
		t.Errorf("%+v, %v", out, err)
	}
	if d := cmp.Diff(before, r.objects(t)); d != "" {
		t.Errorf("it wrote (-before +after):\n%s", d)
	}
}

// TestCompactFails checks that no failure leaves a new backup, or files in the scratch directory.
func TestCompactFails(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	w := newRecorded(t)
	w.snapshot(t)
	last := w.changed(t, 300)
	before := w.manifests(t)
	for _, c := range []struct {
		name   string
		change func(t *testing.T, o *CompactOptions, segs []object.Segment)
		code   fail.Code
		want   error
	}{
		{
			"no encryption recipients configured",
			func(_ *testing.T, o *CompactOptions, _ []object.Segment) { o.Recipients = nil }, fail.Unsafe,
			nil,
		},
		{
			"no identity", func(_ *testing.T, o *CompactOptions, _ []object.Segment) { o.Identities = nil },
			fail.Usage, nil,
		},
		{"a segment is missing", func(t *testing.T, o *CompactOptions, segs []object.Segment) {
			o.Point.Revision = last
			w.hide(t, segs[len(segs)-1].Key)
		}, fail.Unsafe, nil},
		{"a segment is damaged", func(t *testing.T, _ *CompactOptions, segs []object.Segment) {
			w.replace(t, segs[len(segs)/2].Key, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		}, fail.Wanting, changelog.ErrDamaged},
		{"a segment lies", func(t *testing.T, _ *CompactOptions, segs []object.Segment) {
			seg := w.witnessed(t, segs)
			w.replace(t, seg.Key, func(b []byte) []byte { return w.lying(t, seg, b) })
		}, fail.Wanting, damage.ErrNotProven},
		{"the data cannot be put", func(t *testing.T, o *CompactOptions, _ []object.Segment) {
			o.Repo = reopened(t, failing{
				Store: w.st, suffix: ".age",
				err: &store.Error{Op: "put", Kind: store.Unavailable},
			})
		}, fail.Failed, store.Unavailable},
		{"the manifest cannot be put", func(t *testing.T, o *CompactOptions, _ []object.Segment) {
			o.Repo = reopened(t, failing{
				Store: w.st, suffix: ".json",
				err: &store.Error{Op: "put", Kind: store.Unavailable},
			})
		}, fail.Failed, store.Unavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			cat, err := w.repo.Catalog(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			o := w.compactOptions(t)
			c.change(t, &o, cat.Segments)
			out, err := Compact(t.Context(), o)
			if err == nil || out != nil && out.Backup != nil || fail.ExitCode(err) != c.code ||
				c.want != nil && !errors.Is(err, c.want) {
				t.Errorf("got %+v, %v (exit %d), want exit %d, %v", out, err, fail.ExitCode(err), c.code,
					c.want)
			}
			if d := cmp.Diff(before, w.manifests(t)); d != "" {
				t.Errorf("manifests (-before +after):\n%s", d)
			}
			if left, err := os.ReadDir(o.Scratch); err == nil && len(left) != 0 {
				t.Errorf("the scratch directory contains %v", left)
			}
		})
	}
	// And none of them affects the next one.
	if out, err := Compact(t.Context(), w.compactOptions(t)); err != nil ||
		out.Backup.Database.Revision != last {
		t.Errorf("afterwards: %+v, %v", out, err)
	}
}

// TestCompactInterrupted checks that a cancelled compaction leaves neither files nor a backup.
func TestCompactInterrupted(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	w := newRecorded(t)
	w.snapshot(t)
	w.changed(t, 100)
	before := w.manifests(t)
	for _, at := range []string{"fetch", "rebuild", "seal", "upload"} {
		ctx, cancel := context.WithCancel(t.Context())
		o := w.compactOptions(t)
		o.Progress = func(stage string, _, _ int64) {
			if stage == at {
				cancel()
			}
		}
		_, err := Compact(ctx, o)
		if fail.ExitCode(err) != fail.Interrupted {
			t.Errorf("cancelled during %s: %v", at, err)
		}
		if left, err := os.ReadDir(o.Scratch); err != nil || len(left) != 0 {
			t.Errorf("cancelled during %s: the scratch directory holds %v (%v)", at, left, err)
		}
		cancel()
	}
	if d := cmp.Diff(before, w.manifests(t)); d != "" {
		t.Errorf("manifests (-before +after):\n%s", d)
	}
}
