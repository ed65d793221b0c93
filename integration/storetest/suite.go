package storetest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"etcd-steward/backup/store"
)

// Options describe the store under test.
type Options struct {
	// Leftovers returns temporary files and unfinished multipart uploads. There must be none after each test.
	Leftovers func(t *testing.T) []string
	// Lossy is set if responses get lost, so that a successful swap can be reported as Changed (see
	// store.Store).
	Lossy bool
	// Quick skips tests with many requests.
	Quick bool
	// Only has the names of the tests to run, for a variant of a store that has passed all of them.
	Only []string
	// Skip has the names of tests for which the store lacks a capability.
	Skip []string
}

// Run runs the suite. open returns an empty store for each test.
func Run(t *testing.T, open func(t *testing.T) store.Store, opts Options) {
	tests := []struct {
		name string
		run  func(t *testing.T, s store.Store)
	}{
		{"Content", testContent},
		{"Ranges", testRanges},
		{"Missing", testMissing},
		{"Overwrite", testOverwrite},
		{"Exclusive", testExclusive},
		{"ExclusiveRace", testExclusiveRace},
		{"Swap", testSwap},
		{"SwapRace", func(t *testing.T, s store.Store) { testSwapRace(t, s, opts.Lossy) }},
		{"BadSources", testBadSources},
		{"Cancelled", testCancelled},
		{"BadKeys", testBadKeys},
		{"OddKeys", testOddKeys},
		{"ListSmall", testListSmall},
		{"ListRanges", testListRanges},
		{"ListEnds", testListEnds},
		{"Concurrent", testConcurrent},
		{"CloseEarly", testCloseEarly},
		{"Errors", testErrors},
		{"Delete", testDelete},
	}
	for _, tt := range tests {
		if len(opts.Only) > 0 && !slices.Contains(opts.Only, tt.name) || slices.Contains(opts.Skip, tt.name) {
			continue
		}
		t.Run(tt.name, func(t *testing.T) {
			tt.run(t, open(t))
			if opts.Leftovers == nil {
				return
			}
			if left := opts.Leftovers(t); len(left) > 0 {
				t.Errorf("leftovers: %q", left)
			}
		})
	}
	if !opts.Quick {
		t.Run("ListMany", func(t *testing.T) { testListMany(t, open(t)) })
	}
}

// content returns size bytes that differ for each seed.
func content(seed uint64, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, size))).Read(data)
	return data
}

func source(data []byte) store.Source {
	return store.Source{Reader: bytes.NewReader(data), Size: int64(len(data)), SHA256: sha256.Sum256(data)}
}

// stream hides the Seek method of a reader.
func stream(r io.Reader) io.Reader { return struct{ io.Reader }{r} }

func put(t *testing.T, s store.Store, key string, data []byte, opts store.PutOptions) store.Info {
	t.Helper()
	info, err := s.Put(t.Context(), key, source(data), opts)
	if err != nil {
		t.Fatalf("Put %s: %v", key, err)
	}
	return info
}

func get(t *testing.T, s store.Store, key string, offset, length int64) []byte {
	t.Helper()
	r, err := s.Get(t.Context(), key, offset, length)
	if err != nil {
		t.Fatalf("Get %s: %v", key, err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatalf("read %s: %v", key, err)
	}
	if err := r.Close(); err != nil {
		t.Fatalf("close %s: %v", key, err)
	}
	return data
}

// keys returns the keys of a List.
func keys(t *testing.T, s store.Store, prefix, after string) []string {
	t.Helper()
	got := []string{}
	for info, err := range s.List(t.Context(), prefix, after) {
		if err != nil {
			t.Fatalf("List %q after %q: %v", prefix, after, err)
		}
		got = append(got, info.Key)
	}
	return got
}

// wantKind checks the kind of an error, and that it names its operation.
func wantKind(t *testing.T, err error, want store.Kind, what string) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want the kind %q", what, err, want)
		return
	}
	var e *store.Error
	if !errors.As(err, &e) || e.Op == "" {
		t.Errorf("%s: got %#v, want a *store.Error with an operation", what, err)
	}
}

// wantAbsent checks with Head, Get and List that a key has no object.
func wantAbsent(t *testing.T, s store.Store, key string) {
	t.Helper()
	_, err := s.Head(t.Context(), key)
	wantKind(t, err, store.NotFound, "Head "+key)
	if r, err := s.Get(t.Context(), key, 0, -1); err == nil {
		_ = r.Close()
		t.Errorf("Get %s: got an object, want %v", key, store.NotFound)
	} else {
		wantKind(t, err, store.NotFound, "Get "+key)
	}
	if got := keys(t, s, key, ""); slices.Contains(got, key) {
		t.Errorf("List %s: got %q, want no such object", key, got)
	}
}
