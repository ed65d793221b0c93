package coord_test

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

func TestVerifications(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openAs(t, st, "main", nil)
	id := object.NewSnapshotID(repotest.Day)
	if v, ok, err := r.Marks().Verification(t.Context(), id); ok || err != nil {
		t.Fatalf("never verified: %+v, %t, %v", v, ok, err)
	}
	at := func(h int) time.Time { return repotest.Day.Add(time.Duration(h) * time.Hour) }
	for i, c := range []struct {
		v    coord.Verification
		want int // index of the verdict so far
	}{
		0: {coord.Verification{Level: coord.LevelBytes, OK: true, At: at(0)}, 0},
		1: {coord.Verification{Level: coord.LevelDeep, OK: true, At: at(1), RestoreSeconds: 4.5}, 1},
		// a check of the bytes does not hide the deep one
		2: {coord.Verification{Level: coord.LevelBytes, OK: true, At: at(2)}, 1},
		3: {coord.Verification{Level: coord.LevelDatabase, Problem: "HashKV differs", At: at(3)}, 3},
		// the bytes are unchanged, but the database is wrong
		4: {coord.Verification{Level: coord.LevelBytes, OK: true, At: at(4)}, 3},
		5: {coord.Verification{Level: coord.LevelDeep, OK: true, At: at(5)}, 5},
		6: {coord.Verification{Level: coord.LevelBytes, Problem: "a flipped bit", At: at(6)}, 6},
		// the failure is resolved, and the deep check stands
		7: {coord.Verification{Level: coord.LevelBytes, OK: true, At: at(7)}, 5},
	} {
		c.v.ID, c.v.Host, c.v.Seconds = id, "h", 1
		if err := r.Marks().PutVerification(t.Context(), c.v); err != nil {
			t.Fatal(err)
		}
		got, ok, err := r.Marks().Verification(t.Context(), id)
		if err != nil || !ok || !got.At.Equal(at(c.want)) {
			t.Errorf("after %d: %+v, %t, %v; want number %d", i, got, ok, err, c.want)
		}
	}
	for name, v := range map[string]coord.Verification{
		"no ID":               {Level: coord.LevelBytes, OK: true, At: repotest.Day},
		"no level":            {ID: id, OK: true, At: repotest.Day},
		"no time":             {ID: id, Level: coord.LevelBytes, OK: true},
		"a problem but OK":    {ID: id, Level: coord.LevelBytes, OK: true, Problem: "x", At: repotest.Day},
		"not OK but no cause": {ID: id, Level: coord.LevelBytes, At: repotest.Day},
	} {
		if err := r.Marks().PutVerification(t.Context(), v); err == nil {
			t.Errorf("%s: recorded", name)
		}
	}
	// A damaged mark does not count and is replaced. Neither does another backup's mark.
	other := object.NewSnapshotID(repotest.Day)
	repotest.PutRaw(t, r.Store(), coord.VerifiedKey(other),
		repotest.GetRaw(t, r.Store(), coord.VerifiedKey(id)))
	repotest.PutRaw(t, r.Store(), coord.VerifiedKey(id), []byte("{}"))
	for _, id := range []object.SnapshotID{id, other} {
		if v, ok, err := r.Marks().Verification(t.Context(), id); ok || err != nil {
			t.Errorf("invalid mark: %+v, %t, %v", v, ok, err)
		}
	}
	if err := r.Marks().PutVerification(t.Context(), coord.Verification{
		ID: id, Level: coord.LevelBytes, OK: true, At: repotest.Day,
		Host: "h",
	}); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := r.Marks().Verification(t.Context(), id); !ok || err != nil {
		t.Errorf("after it was replaced: %t, %v", ok, err)
	}
}

// TestVerifiedRanges checks that ranges are merged in the store, and that a damaged document does not count
// and is replaced.
func TestVerifiedRanges(t *testing.T) {
	st, dir := repotest.FileStore(t)
	r := openAs(t, st, "main", nil)
	line := object.Timeline{Cluster: 0xc1, Cut: 1}
	at := time.Now().UTC().Truncate(time.Millisecond)
	put := func(v ...coord.VerifiedRange) {
		t.Helper()
		for i := range v {
			v[i].At, v[i].Host = at, "h"
		}
		if err := r.Marks().PutVerifiedRanges(t.Context(), line, 5, v); err != nil {
			t.Fatal(err)
		}
	}
	want := func(all ...coord.VerifiedRange) {
		t.Helper()
		got, err := r.Marks().VerifiedRanges(t.Context(), line)
		if err != nil || !slices.EqualFunc(got, all, func(a, b coord.VerifiedRange) bool {
			return a.First == b.First && a.Last == b.Last && a.Level == b.Level && a.OK == b.OK &&
				a.At.Equal(at)
		}) {
			t.Fatalf("got %+v, %v, want %+v", got, err, all)
		}
	}
	want()
	put(coord.VerifiedRange{First: 1, Last: 4, Level: coord.LevelContent, OK: true},
		coord.VerifiedRange{First: 5, Last: 20, Level: coord.LevelContent, OK: true})
	// revisions that can no longer be restored are dropped
	want(coord.VerifiedRange{First: 5, Last: 20, Level: coord.LevelContent, OK: true})
	put(coord.VerifiedRange{First: 11, Last: 15, Level: coord.LevelProven, OK: true},
		coord.VerifiedRange{First: 16, Last: 18, Level: coord.LevelRebuilt, Problem: "not equal"})
	all := []coord.VerifiedRange{
		{First: 5, Last: 10, Level: coord.LevelContent, OK: true},
		{First: 11, Last: 15, Level: coord.LevelProven, OK: true},
		{First: 16, Last: 18, Level: coord.LevelRebuilt},
		{First: 19, Last: 20, Level: coord.LevelContent, OK: true},
	}
	want(all...)
	if c, err := r.Catalog(t.Context()); err != nil ||
		!slices.Equal(c.VerifiedChanges, []object.Timeline{line}) || len(c.Strange) != 0 {
		t.Errorf("%+v, %v", c, err)
	}
	path := dir + "/main/" + "coordination/verified/changes/" + line.String() + ".json"
	doc, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	doc[len(doc)/2] ^= 1
	if err := errors.Join(os.Remove(path), os.WriteFile(path, doc, 0o600)); err != nil {
		t.Fatal(err)
	}
	want()
	put(coord.VerifiedRange{First: 7, Last: 7, Level: coord.LevelBytes, OK: true})
	want(coord.VerifiedRange{First: 7, Last: 7, Level: coord.LevelBytes, OK: true})
	for _, bad := range []coord.VerifiedRange{
		{First: 0, Last: 1, Level: coord.LevelBytes, OK: true, At: at},
		{First: 2, Last: 1, Level: coord.LevelBytes, OK: true, At: at},
		{First: 1, Last: 1, Level: "x", OK: true, At: at},
		{First: 1, Last: 1, Level: coord.LevelBytes, At: at},
		{First: 1, Last: 1, Level: coord.LevelBytes, OK: true},
	} {
		if err := r.Marks().PutVerifiedRanges(t.Context(), line, 0, []coord.VerifiedRange{bad}); err == nil {
			t.Errorf("%+v was written", bad)
		}
	}
}
