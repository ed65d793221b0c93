package pruning

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/marks"
	"etcd-steward/internal/backup/keep"
)

func TestCheckKeeps(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	ctx := t.Context()
	want := func(after time.Duration, text string) {
		t.Helper()
		if err := CheckKeeps(ctx, m.repo, time.Now().Add(after)); !strings.Contains(fmt.Sprint(err), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	const fine = "<nil>"
	m.backUpDaily(first, 1, 3)
	want(0, "cannot tell")
	m.must(m.repo.Marks().PutFindings(ctx, marks.DaemonFindings{Host: "m1", At: time.Now(), Records: true}))
	NoteDaemon(ctx, m.repo, "m1")
	want(0, fine)
	want(9*day, "cannot tell")
	m.prune()
	want(0, fine)
	want(9*day, "cannot tell")
	putNote(ctx, m.repo, appliedKey, time.Now()) // all that 0.5.0 leaves
	want(0, "was that of an older steward")
	m.prune()
	want(0, fine)

	m.must(m.repo.Marks().PutFindings(ctx, marks.DaemonFindings{Host: "m2", At: time.Now(), Records: true}))
	want(0, "m2 may prune")
	NoteDenied(ctx, m.repo, time.Now())
	want(0, fine)
	m.must(m.repo.Marks().PutFindings(ctx, marks.DaemonFindings{Host: "janitor", At: time.Now()}))
	want(0, "janitor may prune")
	NoteDaemon(ctx, m.repo, "janitor")
	want(0, fine)
}

// TestKeptIsNotOverdue: kept backups are no sign that nothing prunes.
func TestKeptIsNotOverdue(t *testing.T) {
	m := newMachine(t, lastTwo+turnOn)
	all := m.backUpDaily(first, 1, 5)
	m.wantLapse(20*day, "3 backups")
	for _, b := range all[:3] {
		k := keep.Keep{ID: b.ID, At: time.Now(), Until: time.Now().Add(90 * day)}
		m.must(keep.Put(t.Context(), m.repo.Documents(), k))
	}
	m.wantLapse(20*day, "")
}
