package backup

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// A token is an identity that does not tell its recipient, and counts its uses.
type token struct {
	identity age.Identity
	uses     atomic.Int64
}

func (k *token) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	k.uses.Add(1)
	return k.identity.Unwrap(stanzas)
}

func newIdentity(t *testing.T) *age.X25519Identity {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func (w *recorded) snapshotFor(t *testing.T, id *age.X25519Identity) *object.Manifest {
	t.Helper()
	other := *w
	other.id = id
	return other.snapshot(t)
}

func (w *recorded) locateWith(t *testing.T, p point.Point, ids ...age.Identity) *point.Located {
	t.Helper()
	l, err := point.Locate(t.Context(), w.repo, p, point.Options{Identities: ids})
	if err != nil {
		t.Fatalf("%+v: %v", p, err)
	}
	return l
}

func TestLockedSnapshotsArePassedOver(t *testing.T) {
	w := newRecorded(t)
	w.snapshot(t)
	w.change(t, 1, 10)
	ours := w.snapshot(t)
	hidden := &token{identity: w.id}
	if w.locateWith(t, point.Point{}, hidden); hidden.uses.Load() > 0 {
		t.Error("an identity was used, although all snapshots have the same recipients")
	}
	middle := w.change(t, 2, 10)
	w.snapshotFor(t, newIdentity(t))
	w.change(t, 3, 10)
	stranger := newIdentity(t)
	theirs := w.snapshotFor(t, stranger)
	last := w.change(t, 4, 10)

	for _, id := range []age.Identity{w.id, hidden, envelope.CollectFileKeys([]age.Identity{w.id})} {
		for p, want := range map[point.Point]object.Revision{{}: last, {Revision: middle}: middle} {
			l := w.locateWith(t, p, id)
			if l.Snapshot.ID != ours.ID || !strings.Contains(strings.Join(l.Notes, ""), "is passed over") {
				t.Fatalf("%T, %+v: got %s, %q; want backup %s", id, p, l.Resolved(), l.Notes, ours.ID)
			}
			w.wantExact(t, l, want)
		}
	}
	for name, l := range map[string]*point.Located{
		"named":           w.locateWith(t, point.Point{ID: theirs.ID, Revision: last}, w.id),
		"both identities": w.locateWith(t, point.Point{}, hidden, stranger),
		"no identity":     w.locateWith(t, point.Point{}),
	} {
		if l.Snapshot.ID != theirs.ID || len(l.Notes) > 0 {
			t.Errorf("%s: got %s, %q", name, l.Resolved(), l.Notes)
		}
	}
	if all := w.locateWith(t, point.Point{}).Recipients(); !slices.Contains(all, w.id.Recipient().String()) {
		t.Errorf("the point's recipients are %v", all)
	}
}

// TestChangedRecipients has an older snapshot that the retired identity opens, and a log that it does not.
func TestChangedRecipients(t *testing.T) {
	w := newRecorded(t)
	retired, old := w.id, w.snapshot(t)
	w.change(t, 1, 10)
	if err := w.rec.Stop(); err != nil {
		t.Fatal(err)
	}
	w.id = newIdentity(t)
	w.record(t)
	last := w.change(t, 2, 10)
	newest := w.snapshot(t)

	l := w.locateWith(t, point.Point{}, retired)
	_, err := l.Materialise(t.Context(), point.MaterialiseOptions{Path: filepath.Join(t.TempDir(), "db")})
	if l.Revision != last || !errors.Is(err, envelope.ErrNoIdentity) ||
		!strings.HasSuffix(fail.AdviceOf(err).String(), string(old.ID)+" --to-revision 1") {
		t.Errorf("got %s: %v; hint: %s", l.Resolved(), err, fail.AdviceOf(err).String())
	}
	for id, want := range map[*age.X25519Identity]object.SnapshotID{w.id: newest.ID, retired: old.ID} {
		s, err := point.LocateSpan(t.Context(), w.repo, point.Point{}, point.Point{},
			point.Options{Identities: []age.Identity{id}})
		if err != nil {
			t.Fatal(err)
		}
		if s.Snapshot.ID != want || s.Last != last {
			t.Errorf("the span has backup %s and ends at %d, want %s and %d", s.Snapshot.ID, s.Last, want, last)
		}
	}
}
