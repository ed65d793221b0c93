package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// watched is a store that records which data was downloaded.
type watched struct {
	store.Store
	mu   sync.Mutex
	data []string
}

func (w *watched) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if strings.Contains(key, ".zst") {
		w.mu.Lock()
		w.data = append(w.data, key)
		w.mu.Unlock()
	}
	return w.Store.Get(ctx, key, offset, length)
}

// wantRefused locates a point, and expects a refusal with a code, a text and these commands, before any data
// was downloaded.
func wantRefused(t *testing.T, st store.Store, ids []age.Identity, p point.Point, code fail.Code, says string,
	hints ...string,
) {
	t.Helper()
	w := &watched{Store: st}
	r, err := repo.Open(t.Context(), w, "main")
	if err != nil {
		t.Fatal(err)
	}
	l, err := point.Locate(t.Context(), r, p, point.Options{Identities: ids})
	if err == nil {
		t.Errorf("%+v: %s; want exit code %d", p, l.Resolved(), code)
		return
	}
	if fail.ExitCode(err) != code || !strings.Contains(err.Error(), says) {
		t.Errorf("%+v: exit code %d, %v; want %d saying %q", p, fail.ExitCode(err), err, code, says)
	}
	for _, h := range append(hints, "") {
		if fail.AdviceOf(err).IsZero() || !strings.Contains(fail.AdviceOf(err).String(), h) {
			t.Errorf("%+v: hint %q, want it to name %q", p, fail.AdviceOf(err).String(), h)
		}
	}
	if len(w.data) > 0 {
		t.Errorf("%+v: %v was downloaded before the refusal", p, w.data)
	}
}

// TestPointOutside checks points before the first one, after the last one, in the future, and in history that
// was compacted before it was recorded. They are refused with the nearest points on either side, and list
// shows the gap with its reason.
func TestPointOutside(t *testing.T) {
	w := newRecorded(t)
	for range 5 {
		w.put(t, "old", "v")
	}
	if _, err := w.cli.Compact(t.Context(), 4, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	early := time.Now().Add(-2 * time.Hour)
	first := w.snapshot(t)
	end := w.change(t, 4, 30)
	if err := w.rec.Stop(); err != nil {
		t.Fatal(err)
	}
	idle := time.Now()
	var lost object.Revision
	for range 10 {
		lost = w.put(t, "lost", "v")
	}
	if _, err := w.cli.Compact(t.Context(), int64(lost)-2, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	w.record(t) // it finds the history compacted, records the gap and continues
	last := w.change(t, 5, 10)
	second := w.snapshot(t)
	if err := w.rec.Stop(); err != nil { // each mark that it writes moves the last restore point
		t.Fatal(err)
	}
	ids, st := []age.Identity{w.id}, w.st
	gap := lost - 5
	hints := []string{fmt.Sprintf("--to-revision %d", end), fmt.Sprintf("--to-revision %d", lost-2)}
	wantRefused(t, st, ids, point.Point{Revision: gap}, fail.Unsafe, "lies in a gap", hints...)
	wantRefused(t, st, ids, point.Point{Revision: gap}, fail.Unsafe, "compact")
	wantRefused(t, st, ids, point.Point{Revision: 2}, fail.Unsafe, "is before the first restore point",
		"--to-revision 4")
	wantRefused(t, st, ids, point.Point{Revision: last + 100}, fail.Unsafe, "is after the last restore point",
		fmt.Sprintf("--to-revision %d", second.Database.Revision))
	wantRefused(t, st, ids, point.Point{Time: early}, fail.Unsafe, "is before the first restore point",
		fmt.Sprintf("--to-revision %d", first.Database.Revision))
	wantRefused(t, st, ids, point.Point{Time: time.Now()}, fail.Unsafe, "is after the last restore point",
		"--to-revision")
	wantRefused(t, st, ids, point.Point{Time: time.Now().Add(time.Minute)}, fail.Usage, "is in the future",
		"--to-time")
	wantRefused(t, st, ids, point.Point{Time: idle, Revision: 5}, fail.Usage, "cannot be combined",
		"--to-time")
	wantRefused(t, st, ids, point.Point{Revision: gap, ID: first.ID}, fail.Unsafe,
		"is after the last restore point", fmt.Sprintf("--to-revision %d", end))
	wantRefused(t, st, ids, point.Point{ID: object.NewSnapshotID(time.Now())}, fail.Wanting, "not found in",
		"list")

	l, err := List(t.Context(), ListOptions{Repo: w.repo})
	if err != nil {
		t.Fatal(err)
	}
	gaps := l.AnyMoment.Gaps
	if len(gaps) != 1 || gaps[0].From != end+1 || gaps[0].To != lost-3 ||
		!strings.Contains(gaps[0].Reason, "compact") {
		t.Errorf("the gaps are %+v, want one from %d to %d with its reason", gaps, end+1, lost-3)
	}
	if ws := l.AnyMoment.Windows; len(ws) != 2 || ws[0].From != 4 || ws[0].To != end ||
		ws[1].From != lost-2 || ws[1].To != second.Database.Revision {
		t.Errorf("the windows are %+v", ws)
	}
	w.wantExact(t, w.locate(t, point.Point{Revision: lost - 1}), lost-1)
	w.wantExact(t, w.locate(t, point.Point{}), second.Database.Revision)
}

// segment is a handmade segment: each of the revisions first to last puts the same value.
func (r *rig) segment(t *testing.T, in, says object.Timeline, first, last object.Revision, value string,
	nameLast object.Revision,
) object.Segment {
	t.Helper()
	var content, obj bytes.Buffer
	h := changelog.Header{
		ClusterID: says.Cluster, Timeline: says, First: first, Last: last,
		Events: int64(last-first) + 1, EtcdVersion: "3.6.16", Host: "h", Steward: "test",
		Created: time.Now().UTC(),
	}
	enc, err := changelog.NewEncoder(&content, h)
	if err != nil {
		t.Fatal(err)
	}
	for rev := first; rev <= last; rev++ {
		kv := &mvccpb.KeyValue{
			Key: fmt.Appendf(nil, "/made/%d", rev), Value: []byte(value),
			CreateRevision: int64(rev), ModRevision: int64(rev), Version: 1,
		}
		b, err := proto.Marshal(kv)
		if err != nil {
			t.Fatal(err)
		}
		mark := changelog.TimeMark{Revision: rev, Time: time.Now()}
		if err := errors.Join(
			enc.Add(&changelog.Record{
				Kind:  changelog.KindEvent,
				Event: revision.Record{Revision: rev, Value: b},
			}),
			enc.Add(&changelog.Record{Kind: changelog.KindTime, Time: mark})); err != nil {
			t.Fatal(err)
		}
	}
	if err := enc.Close(); err != nil {
		t.Fatal(err)
	}
	w, err := changelog.NewSealWriter(&obj, []age.Recipient{r.id.Recipient()})
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write(content.Bytes())
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	s := object.Segment{
		Timeline: in, First: first, Last: nameLast, ID: object.NewSnapshotID(time.Now()),
		Encrypted: true, Size: int64(obj.Len()),
	}
	s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, true)
	if err := r.repo.PutSegment(t.Context(), s,
		store.Source{Reader: &obj, Size: s.Size, SHA256: sha256.Sum256(obj.Bytes())}); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestSegmentLies checks that a segment of another cluster or timeline, one whose header contradicts its
// name, one with different changes for a revision, and one with a flipped bit are reported as damage, never
// skipped, and leave no file.
func TestSegmentLies(t *testing.T) {
	content, info := snapshotFile(t, 20)
	line := object.Timeline{Cluster: testCluster, Cut: 1}
	base := info.Revision
	for name, c := range map[string]struct {
		make func(t *testing.T, r *rig)
		want error
	}{
		"another cluster": {func(t *testing.T, r *rig) {
			r.segment(t, line, object.Timeline{Cluster: 0xdead, Cut: 1}, base+1, base+5, "v", base+5)
		}, changelog.ErrDamaged},
		"another timeline": {func(t *testing.T, r *rig) {
			r.segment(t, line, object.Timeline{Cluster: testCluster, Cut: 2}, base+1, base+5, "v", base+5)
		}, changelog.ErrDamaged},
		"its name says more": {func(t *testing.T, r *rig) {
			r.segment(t, line, line, base+1, base+4, "v", base+5)
		}, changelog.ErrDamaged},
		"other content": {func(t *testing.T, r *rig) {
			r.segment(t, line, line, base+1, base+3, "v", base+3)
			r.segment(t, line, line, base+3, base+5, "w", base+5)
		}, damage.ErrContradiction},
		"a flipped bit": {func(t *testing.T, r *rig) {
			path := r.file(r.segment(t, line, line, base+1, base+5, "v", base+5).Key)
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			b[len(b)/2] ^= 1
			if err := errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, b, 0o600)); err != nil {
				t.Fatal(err)
			}
		}, changelog.ErrDamaged},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.add(t, content, info, time.Now().Add(-time.Minute), true)
			c.make(t, r)
			ids := []age.Identity{r.id}
			l, err := point.Locate(t.Context(), r.repo, point.Point{Revision: base + 5},
				point.Options{Identities: ids})
			if err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			_, err = l.Materialise(t.Context(), point.MaterialiseOptions{Path: filepath.Join(dir, "db")})
			if !errors.Is(err, c.want) || fail.ExitCode(err) != fail.Wanting || fail.AdviceOf(err).IsZero() {
				t.Errorf("materialised: exit code %d, %v; want %v", fail.ExitCode(err), err, c.want)
			}
			_, err = Export(t.Context(), ExportOptions{
				Repo: r.repo, Point: point.Point{Revision: base + 5},
				Identities: ids, To: filepath.Join(dir, "to"),
			})
			if fail.ExitCode(err) != fail.Wanting {
				t.Errorf("exported: exit code %d, %v", fail.ExitCode(err), err)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("%v is left, %v", left, err)
			}
			if _, err := point.Locate(t.Context(), r.repo,
				point.Point{Time: time.Now().Add(-30 * time.Second)},
				point.Options{Identities: ids}); errors.Is(c.want, changelog.ErrDamaged) &&
				fail.ExitCode(err) != fail.Wanting {
				t.Errorf("its times: exit code %d, %v", fail.ExitCode(err), err)
			}
		})
	}
}

// TestAmbiguousPoint checks that a revision or a time that exists on two timelines is refused until one is
// named, and that each then returns its own data.
func TestAmbiguousPoint(t *testing.T) {
	r := newRig(t)
	content, info := snapshotFile(t, 20)
	now := time.Now()
	on := map[object.Timeline][]*object.Manifest{}
	for cut := range uint32(2) {
		for _, ago := range []time.Duration{4 * time.Hour, time.Hour} {
			m, obj := r.sealed(t, content, info, now.Add(-ago-time.Duration(cut)*time.Minute), false)
			m.Timeline.Cut = cut + 1
			m.Object.Key = object.DataKey(m.Timeline, info.Revision, m.ID, false)
			r.put(t, m, obj)
			on[m.Timeline] = append(on[m.Timeline], m)
		}
	}
	wantRefused(t, r.st, nil, point.Point{Revision: info.Revision}, fail.Unsafe, "is ambiguous", "--timeline")
	wantRefused(t, r.st, nil, point.Point{Time: now.Add(-2 * time.Hour)}, fail.Unsafe, "is ambiguous",
		"--timeline")
	for line, both := range on {
		for _, p := range []point.Point{
			{Revision: info.Revision, Timeline: line},
			{Time: now.Add(-2 * time.Hour), Timeline: line},
			{Timeline: line},
		} {
			m := both[1]
			if !p.Time.IsZero() { // it lies between the two
				m = both[0]
			}
			l, err := point.Locate(t.Context(), r.repo, p, point.Options{})
			if err != nil || l.Timeline != line || l.Snapshot.ID != m.ID || l.Revision != info.Revision {
				t.Errorf("%+v: %+v, %v; want backup %s", p, l, err, m.ID)
			}
		}
	}
	newest, err := point.Locate(t.Context(), r.repo, point.Point{}, point.Options{})
	if err != nil || newest.Timeline.Cut != 2 {
		t.Errorf("the newest: %+v, %v; want the newest timeline's", newest, err)
	}
}

// TestPointIncomplete checks that an incomplete backup is never chosen, that its problem is reported with
// exit code 3, and that an unreadable newest backup is not skipped silently.
func TestPointIncomplete(t *testing.T) {
	content, info := snapshotFile(t, 20)
	r := newRig(t)
	now := time.Now()
	wantRefused(t, r.st, nil, point.Point{}, fail.Wanting, "no backup found", "list")
	good := r.add(t, content, info, now.Add(-3*time.Hour), false)
	lost := r.add(t, content, info, now.Add(-2*time.Hour), false)
	if err := os.Remove(r.file(lost.Object.Key)); err != nil {
		t.Fatal(err)
	}
	unfinished, obj := r.sealed(t, content, info, now.Add(-time.Hour), false)
	if err := r.repo.PutData(t.Context(), unfinished, store.Source{
		Reader: bytes.NewReader(obj),
		Size:   int64(len(obj)), SHA256: unfinished.Object.SHA256,
	}); err != nil {
		t.Fatal(err)
	}
	wantRefused(t, r.st, nil, point.Point{ID: lost.ID}, fail.Wanting, "data object is missing",
		"choose another")
	wantRefused(t, r.st, nil, point.Point{ID: unfinished.ID}, fail.Wanting, "did not finish", "list")
	if l, err := point.Locate(t.Context(), r.repo, point.Point{}, point.Options{}); err != nil ||
		l.Snapshot.ID != good.ID {
		t.Fatalf("%+v, %v; want backup %s", l, err, good.ID)
	}
	bad := r.add(t, content, info, now, false)
	path := r.file(object.ManifestKey(bad.Timeline, bad.Database.Revision, bad.ID))
	if err := errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 50)); err != nil {
		t.Fatal(err)
	}
	wantRefused(t, r.st, nil, point.Point{}, fail.Wanting, string(bad.ID),
		fmt.Sprintf("--to-revision %d", info.Revision))
	if l, err := point.Locate(t.Context(), r.repo, point.Point{Revision: info.Revision},
		point.Options{}); err != nil || l.Snapshot.ID != good.ID || l.Unreadable[bad.ID] == nil {
		t.Errorf("by its revision: %+v, %v; want backup %s", l, err, good.ID)
	}
}
