package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
)

// forkedLog has snapshots at the revisions 2 and 5, and a log up to 7 that has another value at one revision.
// The second snapshot is taken when the log is at takenAt.
func forkedLog(t *testing.T, other, takenAt object.Revision) (l *longLog, first, second *object.Manifest) {
	l = &longLog{rig: newRig(t), began: time.Now().UTC().Add(-5 * time.Hour)}
	content, info := snapshotFile(t, 1)
	first = l.add(t, content, info, l.timeOf(2), false)
	content, info = snapshotFile(t, 4)
	second = l.add(t, content, info, l.timeOf(takenAt).Add(time.Minute), false)
	for rev := object.Revision(3); rev <= 7; rev++ {
		value := "plain"
		if rev == other {
			value = "other"
		}
		l.segments = append(l.segments, l.record(t, rev, rev, value))
	}
	return l, first, second
}

// readEveryWay returns the errors of all readers of a point.
func (l *longLog) readEveryWay(t *testing.T, p point.Point) map[string]error {
	ctx, got := t.Context(), map[string]error{}
	locate := func() *point.Located { return must(point.Locate(ctx, l.repo, p, point.Options{})) }
	_, got["restore"] = locate().Materialise(ctx, point.MaterialiseOptions{Path: t.TempDir() + "/db"})
	_, got["export"] = Export(ctx, ExportOptions{Repo: l.repo, Point: p, To: t.TempDir() + "/db"})
	view := must(OpenView(ctx, locate().Snapshot, ViewOptions{Repo: l.repo, Scratch: t.TempDir()}))
	defer view.Close()
	for _, err := range view.Get(ctx, locate(), query.Prefix("")) {
		got["keys"] = err
	}
	if p == (point.Point{}) {
		_, got["standby"] = standby.Update(ctx, standby.Options{Dir: filepath.Join(t.TempDir(), "s"), Repo: l.repo})
	}
	return got
}

func (l *longLog) verifyAll(t *testing.T, boot verify.Boot) []verify.ChangesFinding {
	return must(verify.Run(t.Context(), verify.Options{
		Repo: l.repo, All: true, Scratch: t.TempDir(), Host: "h", Boot: boot, Identities: []age.Identity{l.id},
	})).Changes[0].Findings
}

// TestRollbackPastBackup: the disk was rolled back after a snapshot, and the log went on from before it.
func TestRollbackPastBackup(t *testing.T) {
	for _, other := range []object.Revision{4, 5} {
		l, first, second := forkedLog(t, other, 3)
		for reader, err := range l.readEveryWay(t, point.Point{}) {
			if !errors.Is(err, damage.ErrContradiction) || fail.ExitCode(err) != fail.Wanting ||
				!strings.Contains(fail.AdviceOf(err).String(), fmt.Sprintf("--id %s --to-revision 7", first.ID)) {
				t.Errorf("%s: %v; hint: %s", reader, err, fail.AdviceOf(err).String())
			}
		}
		for _, sound := range []point.Point{{ID: first.ID, Revision: 7}, {ID: second.ID}} {
			for reader, err := range l.readEveryWay(t, sound) {
				if err != nil {
					t.Errorf("%s of %v: %v", reader, sound, err)
				}
			}
		}
		for _, boot := range []verify.Boot{nil, booted} {
			if f := l.verifyAll(t, boot); len(f) != 1 || f[0].Cause != verify.CauseTwoHistories ||
				f[0].First != 5 || f[0].Last != 7 {
				t.Errorf("findings: %+v", f)
			}
		}
	}
}

// TestSoundAfterSnapshot: neither another history nor damage before a snapshot harms the points after it.
func TestSoundAfterSnapshot(t *testing.T) {
	l, _, _ := forkedLog(t, 3, 5)
	if f := l.verifyAll(t, booted); len(f) != 1 || f[0].Cause != verify.CauseTwoHistories {
		t.Errorf("findings: %+v", f)
	}
	doubted := must(Export(t.Context(),
		ExportOptions{Repo: l.repo, Point: point.Point{Revision: 4}, To: t.TempDir() + "/db"}))
	if notes := fmt.Sprint(doubted.Point.Notes); !strings.Contains(notes, "MAY MIX TWO HISTORIES") {
		t.Errorf("notes: %s", notes)
	}
	os.WriteFile(l.file(l.segments[2].Key), []byte("rot"), 0o600)
	for reader, err := range l.readEveryWay(t, point.Point{}) {
		if err != nil {
			t.Errorf("%s: %v", reader, err)
		}
	}
}

// TestVerifyLostKeys: a snapshot has one key where the log leads to four.
func TestVerifyLostKeys(t *testing.T) {
	l, first, second := forkedLog(t, 0, 5)
	os.Remove(l.file(second.Object.Key))
	content, info := snapshotFile(t, 4)
	info.Keys, info.HashKV = 1, info.HashKV+1
	l.add(t, content, info, l.timeOf(6), false)
	f := must(verify.Run(t.Context(), verify.Options{
		Repo: l.repo, IDs: []object.SnapshotID{first.ID}, Scratch: t.TempDir(), Host: "h", Boot: booted,
	})).Changes[0].Findings
	if len(f) != 1 || f[0].Cause != verify.CauseLostKeys || !strings.Contains(f[0].Problem, "has 1 key") {
		t.Errorf("findings: %+v", f)
	}
}

// TestTimeBeforeSnapshot: a snapshot has the revision of a time, but the users of a later one.
func TestTimeBeforeSnapshot(t *testing.T) {
	l, first, second := forkedLog(t, 0, 5)
	want := func(after time.Duration, m *object.Manifest, notes int) {
		t.Helper()
		got := must(point.Locate(t.Context(), l.repo, point.Point{Time: l.timeOf(5).Add(after)},
			point.Options{}))
		if got.Revision != 5 || got.Snapshot.ID != m.ID || len(got.Notes) != notes {
			t.Errorf("%v after revision 5: %v, notes %q; want backup %s", after, got.Resolved(), got.Notes, m.ID)
		}
	}
	want(time.Second, first, 0)
	want(2*time.Minute, second, 0)
	os.Remove(l.file(l.segments[0].Key))
	want(time.Second, second, 1)
}
