package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"etcd-steward/backup/store"
)

var errBroken = errors.New("spool failed")

// badSource is a source with a wrong size or hash, or one that fails.
type badSource struct {
	name string
	from io.Reader
	size int64
	hash [32]byte
	kind store.Kind
	big  bool // also tested with large objects
}

func badSources(size int) []badSource {
	data, n := content(1, size), int64(size)
	hash, none := source(data).SHA256, [32]byte{}
	flipped, long := slices.Clone(data), append(data[:size:size], 0)
	flipped[size-1] ^= 1
	from := func(b []byte) io.Reader { return bytes.NewReader(b) }
	short := data[:size-1]
	broken := func() io.Reader { return io.MultiReader(from(short), &failing{err: errBroken}) }
	return []badSource{
		{"one byte short", from(short), n, none, store.Damaged, true},
		{"short, with hash", from(data[:size/2]), n, hash, store.Damaged, false},
		{"short stream", stream(from(short)), n, none, store.Damaged, false},
		{"short stream and hash", stream(from(short)), n, hash, store.Damaged, false},
		{"empty", from(nil), n, hash, store.Damaged, false},
		{"unknown, truncated", from(short), store.Unknown, hash, store.Damaged, true},
		{"long", from(long), n, none, store.Damaged, false},
		{"long stream and hash", stream(from(long)), n, hash, store.Damaged, false},
		{"longer than empty", from(data), 0, none, store.Damaged, false},
		{"wrong hash", from(flipped), n, hash, store.Damaged, false},
		{"wrong hash, stream", stream(from(flipped)), n, hash, store.Damaged, true},
		{"wrong hash, unknown", stream(from(flipped)), store.Unknown, hash, store.Damaged, true},
		{"broken", broken(), n, none, store.SourceFailed, false},
		{"broken, with hash", broken(), n, hash, store.SourceFailed, false},
		{"broken, unknown", broken(), store.Unknown, none, store.SourceFailed, true},
		{"no reader", nil, n, none, store.Invalid, false},
		{"negative size", from(data), -2, none, store.Invalid, false},
	}
}

func testBadSources(t *testing.T, s store.Store) {
	for _, size := range []int{10, 100 << 10, 9 << 20} {
		for _, c := range badSources(size) {
			if size > 1<<20 && !c.big {
				continue
			}
			key := fmt.Sprintf("bad/%d", size)
			_, err := s.Put(t.Context(), key, store.Source{Reader: c.from, Size: c.size, SHA256: c.hash},
				store.PutOptions{IfAbsent: true})
			wantKind(t, err, c.kind, fmt.Sprintf("%s, %d bytes", c.name, size))
			if c.kind == store.SourceFailed && !errors.Is(err, errBroken) {
				t.Errorf("%s: got %v, want %v in it", c.name, err, errBroken)
			}
			wantAbsent(t, s, key)
		}
	}
	// An existing object stays unchanged.
	info := put(t, s, "bad/there", content(2, 300), store.PutOptions{})
	_, err := s.Put(t.Context(), "bad/there", store.Source{Reader: bytes.NewReader([]byte("x")), Size: 2},
		store.PutOptions{})
	wantKind(t, err, store.Damaged, "overwrite with a short source")
	checkObject(t, s, "bad/there", content(2, 300), info)
}

type failing struct{ err error }

// Read implements io.Reader.
func (f *failing) Read([]byte) (int, error) { return 0, f.err }

// testCancelled cancels the context at different points of a Put.
func testCancelled(t *testing.T, s store.Store) {
	const size = 18 << 20
	data := content(3, size)
	sum := source(data).SHA256
	for _, at := range []int{0, 4 << 20, 9 << 20, size - 1} {
		for name, known := range map[string]bool{"known": true, "unknown": false} {
			ctx, cancel := context.WithCancel(t.Context())
			src := store.Source{Reader: &tripwire{data: data, at: at, trip: cancel}, Size: store.Unknown}
			if known {
				src.Size, src.SHA256 = size, sum
			}
			key := fmt.Sprintf("cancelled/%s-%d", name, at)
			_, err := s.Put(ctx, key, src, store.PutOptions{IfAbsent: true})
			cancel()
			wantKind(t, err, store.Interrupted, fmt.Sprintf("Put cancelled at %d of %s length", at, name))
			if !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want context.Canceled in it", err)
			}
			wantAbsent(t, s, key)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Put(ctx, "cancelled/before", source(data[:10]), store.PutOptions{})
	wantKind(t, err, store.Interrupted, "Put with a cancelled context")
	wantAbsent(t, s, "cancelled/before")
	put(t, s, "cancelled/there", data[:10], store.PutOptions{})
	_, err = s.Head(ctx, "cancelled/there")
	wantKind(t, err, store.Interrupted, "Head with a cancelled context")
	_, err = s.Get(ctx, "cancelled/there", 0, -1)
	wantKind(t, err, store.Interrupted, "Get with a cancelled context")
	for _, err := range s.List(ctx, "", "") {
		wantKind(t, err, store.Interrupted, "List with a cancelled context")
	}
}

// tripwire calls trip when it is read up to a position, and then returns the rest.
type tripwire struct {
	data []byte
	n    int
	at   int
	trip func()
}

// Read implements io.Reader.
func (w *tripwire) Read(p []byte) (int, error) {
	if w.n >= w.at {
		w.trip()
	}
	end := len(w.data)
	if w.n < w.at {
		end = w.at
	}
	n := copy(p[:min(len(p), 64<<10)], w.data[w.n:end])
	w.n += n
	if w.n == len(w.data) {
		return n, io.EOF
	}
	return n, nil
}
