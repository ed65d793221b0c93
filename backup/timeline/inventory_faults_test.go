package timeline

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"testing"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

// eachFailure repeats a call once for each key or prefix that it requests, with no answer for that one. A
// store that fails is no evidence, so the call must fail too. prepare returns the call, with new inventories.
func eachFailure(t *testing.T, s site, prepare func() func() error) {
	t.Helper()
	call := prepare()
	clear(s.store.asked)
	must(0, call())
	asked := slices.Collect(maps.Keys(s.store.asked))
	if len(asked) == 0 {
		t.Fatal("nothing was requested")
	}
	for _, name := range asked {
		call = prepare()
		s.store.failures = map[string]error{name: errSilent}
		err := call()
		if !errors.Is(err, errSilent) {
			t.Errorf("without an answer for %q: %v", name, err)
		}
		s.store.failures = nil
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestListingFails(t *testing.T) {
	ctx, s := t.Context(), newSite(t, nil)
	s.backUp(a1, 50, 2)
	s.backUp(a2, 3, 1)
	for name, call := range map[string]func() error{
		"Take":       func() error { return errorOf(TakeInventory(ctx, s.repo)) },
		"OfBackups":  func() error { return errorOf(InventoryOfBackups(ctx, s.repo)) },
		"Unattended": func() error { return errorOf(UnattendedRepo(ctx, s.repo)) },
	} {
		t.Run(name, func(t *testing.T) { eachFailure(t, s, func() func() error { return call }) })
	}
}

func TestManifestFails(t *testing.T) {
	m1 := repotest.NewHost(t, "m1")
	s := newSite(t, m1.Policy())
	s.backUp(a1, 40, 3)
	s.backUp(a1, 50, 2)
	eachFailure(t, s, func() func() error {
		inv := s.take()
		return func() error { return errorOf(inv.PerTimeline(t.Context())) }
	})
	s.stranger().backUp(a1, 60, 1)
	eachFailure(t, s, func() func() error {
		inv := s.take()
		return func() error { return errorOf(inv.Default(t.Context())) }
	})
}

// TestCompareFails: neither store's silence makes a break, or hides one.
func TestCompareFails(t *testing.T) {
	first, copied := newSite(t, nil), newSite(t, nil)
	copied.backUp(a1, 50, 10)
	copied.mark(a1, 50, 10)
	first.backUp(a1, 60, 2)
	first.backUp(a1, 70, 1)
	first.mark(a1, 70, 1)
	for _, failing := range []site{first, copied} {
		eachFailure(t, failing, func() func() error {
			ours, theirs := first.take(), copied.take()
			return func() error { return errorOf(ours.Compare(t.Context(), theirs)) }
		})
	}
}

// TestCompareUntrusted: a copy with only forged backups is no witness.
func TestCompareUntrusted(t *testing.T) {
	m1 := repotest.NewHost(t, "m1")
	first, copied := newSite(t, m1.Policy(m1)), newSite(t, m1.Policy(m1))
	first.backUp(a1, 5, 1)
	copied.stranger().backUp(a1, 50, 2)
	got, err := first.take().Compare(t.Context(), copied.take())
	if !errors.Is(err, trust.ErrUntrusted) || got.Cause != "" {
		t.Errorf("got %+v, %v", got, err)
	}
}

// TestEndWithoutMarks: a role that cannot read marks still learns where a timeline ends.
func TestEndWithoutMarks(t *testing.T) {
	ctx, s := t.Context(), newSite(t, nil)
	s.backUp(a1, 50, 9)
	key := "main/" + coord.RecordedKey(a1)
	s.store.failures = map[string]error{key: errSilent}
	inv := s.take()
	must(inv.End(ctx, must(inv.Default(ctx)))) // a mark that was not listed is not requested
	s.store.failures = nil
	s.mark(a1, 50, 1)
	s.store.failures = map[string]error{key: &store.Error{Op: "get", Key: key, Kind: store.Denied, Err: io.EOF}}
	inv = s.take()
	end := must(inv.End(ctx, must(inv.Default(ctx))))
	if end.Timeline != a1 || end.Revision != 50 || end.Keys != 7 || !end.Time.Equal(hoursAgo(9)) {
		t.Errorf("got %+v, want the snapshot's end", end)
	}
}

// TestHugeManifests: a writer can fill neither the memory for manifests, nor that for one of them.
func TestHugeManifests(t *testing.T) {
	ctx, s := t.Context(), newSite(t, nil)
	cached := s.take().Repo.Store()
	read := func(key string, offset, length int64) []byte {
		body := must(cached.Get(ctx, key, offset, length))
		defer body.Close()
		return must(io.ReadAll(body))
	}
	var keys []string
	const mib = 1 << 20
	for i, size := range []int{4 * mib, 4 * mib, 4 * mib, 4 * mib, 1, 5 * mib} {
		keys = append(keys, object.ManifestKey(a1, object.Revision(i), object.NewSnapshotID(began)))
		repotest.PutRaw(t, s.repo.Store(), keys[i], bytes.Repeat([]byte{'x'}, size))
	}
	var requests []int
	for _, key := range keys[:5] {
		if !bytes.Equal(read(key, 0, -1), read(key, 0, -1)) {
			t.Errorf("%s has changed", key)
		}
		requests = append(requests, s.store.asked["main/"+key])
	}
	if want := []int{1, 1, 1, 1, 2}; !slices.Equal(requests, want) {
		t.Errorf("requests for 16 MiB and one more byte: got %v, want %v", requests, want)
	}
	// One byte more than a document can have shows the reader that it is too long.
	got := []int{len(read(keys[5], 0, -1)), len(read(keys[0], 1, -1)), len(read(keys[0], 0, 0))}
	if want := []int{object.MaxDocument + 1, 4*mib - 1, 0}; !slices.Equal(got, want) {
		t.Errorf("bytes of a huge manifest, of a rest, and of an empty range: got %v, want %v", got, want)
	}
}
