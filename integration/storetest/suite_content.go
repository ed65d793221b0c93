package storetest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/store"
)

// sizes are at the limits of implementations: empty, one byte, small and large ETags, parts of 5 and 8 MiB.
var sizes = []int{0, 1, 1000, 64 << 10, 64<<10 + 1, 5 << 20, 8<<20 + 1}

func testContent(t *testing.T, s store.Store) {
	for _, size := range sizes {
		data := content(1, size)
		sum := sha256.Sum256(data)
		sources := map[string]store.Source{
			"seeker with hash":   source(data),
			"seeker":             {Reader: bytes.NewReader(data), Size: int64(size)},
			"stream with hash":   {Reader: stream(bytes.NewReader(data)), Size: int64(size), SHA256: sum},
			"stream":             {Reader: stream(bytes.NewReader(data)), Size: int64(size)},
			"unknown length":     {Reader: stream(bytes.NewReader(data)), Size: store.Unknown},
			"unknown, with hash": {Reader: bytes.NewReader(data), Size: store.Unknown, SHA256: sum},
			"one byte at a time": {
				Reader: &dribble{data: data[:min(size, 1000)]},
				Size:   int64(min(size, 1000)),
			},
			"middle of a seeker": middle(data),
			"limited by its size": {Reader: io.LimitReader(bytes.NewReader(append([]byte(nil), data...)),
				int64(size)), Size: int64(size)},
		}
		if size > 1<<20 {
			for _, name := range []string{
				"seeker", "unknown, with hash", "one byte at a time",
				"middle of a seeker", "limited by its size",
			} {
				delete(sources, name)
			}
		}
		for name, src := range sources {
			want, key := data, fmt.Sprintf("content/%d/%s", size, bytes.ReplaceAll([]byte(name), []byte(" "),
				[]byte("-")))
			if name == "one byte at a time" {
				want = data[:min(size, 1000)]
			}
			info, err := s.Put(t.Context(), key, src, store.PutOptions{IfAbsent: true})
			if err != nil {
				t.Errorf("Put %s: %v", key, err)
				continue
			}
			checkObject(t, s, key, want, info)
		}
	}
	data := content(2, 17<<20)
	info, err := s.Put(t.Context(), "content/parts", store.Source{
		Reader: stream(bytes.NewReader(data)),
		Size:   store.Unknown,
	}, store.PutOptions{})
	if err != nil {
		t.Fatalf("Put of 17 MiB: %v", err)
	}
	checkObject(t, s, "content/parts", data, info)
}

func middle(data []byte) store.Source {
	r := bytes.NewReader(append([]byte("skipped"), data...))
	_, _ = r.Seek(7, io.SeekStart)
	return store.Source{Reader: r, Size: int64(len(data))}
}

// checkObject compares the results of Get, Head and List with what was stored.
func checkObject(t *testing.T, s store.Store, key string, want []byte, info store.Info) {
	t.Helper()
	if got := get(t, s, key, 0, -1); !bytes.Equal(got, want) {
		t.Errorf("Get %s: got %d bytes, want the stored %d bytes", key, len(got), len(want))
	}
	if info.Key != key || info.Size != int64(len(want)) || info.ETag == "" ||
		info.SHA256 != sha256.Sum256(want) {
		t.Errorf("Put %s: got %+v, want its key, %d bytes, an ETag and its SHA-256", key, info, len(want))
	}
	head, err := s.Head(t.Context(), key)
	if err != nil {
		t.Errorf("Head %s: %v", key, err)
		return
	}
	if head.Key != key || head.Size != info.Size || head.ETag != info.ETag || head.Modified.IsZero() ||
		!head.RetainUntil.IsZero() {
		t.Errorf("Head %s: got %+v after Put %+v", key, head, info)
	}
	if head.SHA256 != [32]byte{} && head.SHA256 != info.SHA256 {
		t.Errorf("Head %s: got the SHA-256 %x, want %x", key, head.SHA256, info.SHA256)
	}
	if age := time.Since(head.Modified); age > time.Hour || age < -time.Hour {
		t.Errorf("Head %s: modified at %v", key, head.Modified)
	}
	n := 0
	for listed, err := range s.List(t.Context(), key, "") {
		if err != nil {
			t.Errorf("List %s: %v", key, err)
			return
		}
		if listed.Key == key {
			n++
			if listed.Size != info.Size || listed.Modified.IsZero() {
				t.Errorf("List %s: got %+v, want %d bytes", key, listed, info.Size)
			}
		}
	}
	if n != 1 {
		t.Errorf("List %s: yielded %d times, want 1", key, n)
	}
}

type dribble struct{ data []byte }

// Read implements io.Reader.
func (d *dribble) Read(p []byte) (int, error) {
	if len(d.data) == 0 {
		return 0, io.EOF
	}
	p[0] = d.data[0]
	d.data = d.data[1:]
	return 1, nil
}

func testRanges(t *testing.T, s store.Store) {
	const size = 3 << 20
	data := content(2, size)
	put(t, s, "ranges/a", data, store.PutOptions{})
	seed := rand.Uint64() //nolint:gosec // chance, not secrecy
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // chance, not secrecy
	ranges := [][2]int64{
		{0, -1},
		{0, 1},
		{0, size},
		{0, size + 1},
		{size - 1, 1},
		{size - 1, 100},
		{size, -1},
		{size, 5},
		{5, 0},
		{size, 0},
		{7, -1},
	}
	for range 30 {
		ranges = append(ranges, [2]int64{random.Int64N(size), random.Int64N(size)})
	}
	for _, r := range ranges {
		end := int64(size)
		if r[1] >= 0 {
			end = min(end, r[0]+r[1])
		}
		if got := get(t, s, "ranges/a", r[0], r[1]); !bytes.Equal(got, data[r[0]:end]) {
			t.Errorf("Get offset %d length %d: got %d bytes with other content, want %d bytes", r[0], r[1],
				len(got), end-r[0])
		}
	}
	for _, r := range [][2]int64{{size + 1, 1}, {size + 1, -1}, {size + 1, 0}, {-1, 1}} {
		_, err := s.Get(t.Context(), "ranges/a", r[0], r[1])
		wantKind(t, err, store.Invalid, fmt.Sprintf("Get offset %d length %d", r[0], r[1]))
	}
	put(t, s, "ranges/empty", nil, store.PutOptions{})
	for _, r := range [][2]int64{{0, -1}, {0, 10}, {0, 0}} {
		if got := get(t, s, "ranges/empty", r[0], r[1]); len(got) != 0 {
			t.Errorf("Get of an empty object: got %d bytes", len(got))
		}
	}
}

func testMissing(t *testing.T, s store.Store) {
	wantAbsent(t, s, "missing/a")
	_, err := s.Get(t.Context(), "missing/a", 5, 0)
	wantKind(t, err, store.NotFound, "Get of an empty range")
	if err := s.Delete(t.Context(), "missing/a"); err != nil {
		t.Errorf("Delete of a missing object: %v", err)
	}
	_, err = s.Put(t.Context(), "missing/a", source([]byte("x")),
		store.PutOptions{IfMatch: `"0123456789abcdef"`})
	wantKind(t, err, store.Changed, "Put with IfMatch of a missing object")
	wantAbsent(t, s, "missing/a")
	if got := keys(t, s, "", ""); len(got) != 0 {
		t.Errorf("List of an empty store: %q", got)
	}
	put(t, s, "missing/directory/b", []byte("x"), store.PutOptions{})
	wantAbsent(t, s, "missing/directory")
	if err := s.Delete(t.Context(), "missing/directory"); err != nil {
		t.Errorf("Delete of a directory: %v", err)
	}
	if got := keys(t, s, "", ""); len(got) != 1 {
		t.Errorf("after Delete of a directory: %q", got)
	}
}

func testOverwrite(t *testing.T, s store.Store) {
	first := put(t, s, "over/a", content(3, 5000), store.PutOptions{})
	second := put(t, s, "over/a", content(4, 100), store.PutOptions{Retain: true})
	if first.ETag == second.ETag {
		t.Errorf("different contents have the same ETag %s", first.ETag)
	}
	checkObject(t, s, "over/a", content(4, 100), second)
}

func testDelete(t *testing.T, s store.Store) {
	for round := range 3 {
		info := put(t, s, "delete/a", content(uint64(round), 2000), store.PutOptions{IfAbsent: true})
		checkObject(t, s, "delete/a", content(uint64(round), 2000), info)
		if err := s.Delete(t.Context(), "delete/a"); err != nil {
			t.Fatalf("Delete: %v", err)
		}
		wantAbsent(t, s, "delete/a")
	}
}

func testBadKeys(t *testing.T, s store.Store) {
	bad := []string{
		"", "/", "/a", "a/", "a//b", "..", "../a", "a/..", "a/../b", ".", "./a", "a/./b", ".hidden",
		"a/.hidden/b", ".steward/lock",
		"a b", "a\\b", "a\nb", "a\x00b", "\x7f", "ä", "日本", "a\xff", "a\u202eb",
		strings.Repeat("a", 256), strings.Repeat("a/", 600) + "a",
	}
	for _, key := range bad {
		_, err := s.Put(t.Context(), key, source([]byte("x")), store.PutOptions{})
		wantKind(t, err, store.Invalid, "Put "+key)
		_, err = s.Get(t.Context(), key, 0, -1)
		wantKind(t, err, store.Invalid, "Get "+key)
		_, err = s.Head(t.Context(), key)
		wantKind(t, err, store.Invalid, "Head "+key)
		wantKind(t, s.Delete(t.Context(), key), store.Invalid, "Delete "+key)
	}
	for _, prefix := range []string{"/", "/a", "../", "a/../b", "a//", "ä", "a b"} {
		n := 0
		for _, err := range s.List(t.Context(), prefix, "") {
			wantKind(t, err, store.Invalid, "List "+prefix)
			n++
		}
		if n != 1 {
			t.Errorf("List %q: yielded %d times, want 1 error", prefix, n)
		}
	}
	if got := keys(t, s, "", ""); len(got) != 0 {
		t.Errorf("invalid keys created objects: %q", got)
	}
}

// testOddKeys uses characters that URLs, XML and signatures must escape.
func testOddKeys(t *testing.T, s store.Store) {
	odd := []string{
		"odd/a+b", "odd/a%20b", "odd/a%2Fb", "odd/a&b=c", "odd/a?b#c", "odd/a<b>c", "odd/a'b\"c", "odd/a;b,c",
		"odd/a@b:c", "odd/a~b", "odd/a!*()",
		"odd/a[b]{c}|^`$", "odd/a..b", "odd/a.", "odd/" + strings.Repeat("k", 200), strings.Repeat("d/", 50) +
			"deep",
	}
	for i, key := range odd {
		data := content(uint64(i), 100+i)
		info := put(t, s, key, data, store.PutOptions{IfAbsent: true})
		checkObject(t, s, key, data, info)
		_, err := s.Put(t.Context(), key, source([]byte("x")), store.PutOptions{IfAbsent: true})
		wantKind(t, err, store.Exists, "second Put "+key)
	}
	if got := keys(t, s, "", ""); len(got) != len(odd) {
		t.Errorf("List: got %d keys, want %d: %q", len(got), len(odd), got)
	}
	for _, key := range odd {
		if err := s.Delete(t.Context(), key); err != nil {
			t.Errorf("Delete %s: %v", key, err)
		}
	}
	if got := keys(t, s, "", ""); len(got) != 0 {
		t.Errorf("after Delete: %q", got)
	}
}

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
