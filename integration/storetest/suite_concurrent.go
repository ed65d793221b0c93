package storetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"

	"etcd-steward/backup/store"
)

func testConcurrent(t *testing.T, s store.Store) {
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			for i := range 10 {
				if err := cycle(t, s, fmt.Sprintf("concurrent/%d/%d", g, i),
					content(uint64(g*100+i), 5000*g)); err != nil {
					t.Errorf("goroutine %d: %v", g, err)
					return
				}
			}
		})
	}
	wg.Wait()
	if got := keys(t, s, "", ""); len(got) != 40 {
		t.Errorf("got %d objects, want the 40 that remain", len(got))
	}
}

// cycle stores, lists and reads an object, and deletes every second one.
func cycle(t *testing.T, s store.Store, key string, data []byte) error {
	if _, err := s.Put(t.Context(), key, source(data), store.PutOptions{IfAbsent: true}); err != nil {
		return err
	}
	found := false
	for info, err := range s.List(t.Context(), key, "") {
		if err != nil {
			return err
		}
		found = found || info.Key == key
	}
	if !found {
		return fmt.Errorf("list %s: no such object", key)
	}
	r, err := s.Get(t.Context(), key, 0, -1)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if !bytes.Equal(got, data) {
		return fmt.Errorf("get %s: got %d bytes, want the stored %d bytes", key, len(got), len(data))
	}
	if key[len(key)-1]%2 == 0 {
		return s.Delete(t.Context(), key)
	}
	return nil
}

func testCloseEarly(t *testing.T, s store.Store) {
	data := content(1, 6<<20)
	put(t, s, "close/a", data, store.PutOptions{})
	for i := range 10 {
		r, err := s.Get(t.Context(), "close/a", 0, -1)
		if err != nil {
			t.Fatalf("Get: %v", err)
		}
		if _, err := io.CopyN(io.Discard, r, int64(i*1000)); err != nil {
			t.Fatalf("read: %v", err)
		}
		if err := r.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		if n, err := r.Read(make([]byte, 1)); n != 0 || err == nil || errors.Is(err, io.EOF) {
			t.Errorf("Read after Close: got %d, %v", n, err)
		}
	}
	if got := get(t, s, "close/a", 0, -1); !bytes.Equal(got, data) {
		t.Errorf("Get after early Closes: got %d bytes, want the stored %d bytes", len(got), len(data))
	}
}

func testErrors(t *testing.T, s store.Store) {
	put(t, s, "errors/a", []byte("x"), store.PutOptions{})
	_, err := s.Put(t.Context(), "errors/a", source([]byte("y")),
		store.PutOptions{IfAbsent: true, IfMatch: `"x"`})
	wantKind(t, err, store.Invalid, "both conditions")

	_, err = s.Put(t.Context(), "errors/a", source([]byte("y")), store.PutOptions{IfAbsent: true})
	var e *store.Error
	if !errors.As(err, &e) || e.Op != "put" || e.Key != "errors/a" ||
		!strings.Contains(err.Error(), "put errors/a: exists already") {
		t.Errorf("Put: got %v, want its operation, key and kind", err)
	}
	_, err = s.Head(t.Context(), "errors/b")
	if !errors.As(err, &e) || e.Op != "head" || e.Key != "errors/b" {
		t.Errorf("Head: got %v", err)
	}
	_, err = s.Get(t.Context(), "errors/b", 0, -1)
	if !errors.As(err, &e) || e.Op != "get" || e.Key != "errors/b" {
		t.Errorf("Get: got %v", err)
	}
	if store.KindOf(err) != store.NotFound || store.HintFor(err).IsZero() {
		t.Errorf("got the kind %q and the hint %q", store.KindOf(err), store.HintFor(err))
	}
	if s.String() == "" {
		t.Errorf("String: got none")
	}
}

func testExclusive(t *testing.T, s store.Store) {
	for _, size := range []int{100, 9 << 20} {
		key := fmt.Sprintf("exclusive/%d", size)
		data := content(5, size)
		info := put(t, s, key, data, store.PutOptions{IfAbsent: true})
		// Another call fails, even if it has the same content.
		for name, src := range map[string]store.Source{
			"other content":  source(content(6, size)),
			"same content":   source(data),
			"unknown length": {Reader: stream(bytes.NewReader(content(7, size))), Size: store.Unknown},
		} {
			_, err := s.Put(t.Context(), key, src, store.PutOptions{IfAbsent: true})
			wantKind(t, err, store.Exists, "second Put, "+name)
		}
		checkObject(t, s, key, data, info)
	}
}

func testExclusiveRace(t *testing.T, s store.Store) {
	const writers = 12
	for round := range 8 {
		key := fmt.Sprintf("race/%d", round)
		errs := make([]error, writers)
		start := make(chan struct{})
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				<-start
				_, errs[w] = s.Put(t.Context(), key, source(content(uint64(w), 3000)),
					store.PutOptions{IfAbsent: true})
			})
		}
		close(start)
		wg.Wait()
		winner := -1
		for w := range writers {
			switch {
			case errs[w] == nil && winner >= 0:
				t.Errorf("round %d: writers %d and %d both won", round, winner, w)
			case errs[w] == nil:
				winner = w
			case !errors.Is(errs[w], store.Exists):
				t.Errorf("round %d: writer %d: %v", round, w, errs[w])
			}
		}
		if winner < 0 {
			t.Fatalf("round %d: all writers failed", round)
		}
		if got := get(t, s, key, 0, -1); !bytes.Equal(got, content(uint64(winner), 3000)) {
			t.Errorf("round %d: the object is not that of the winner %d", round, winner)
		}
	}
}

func testSwap(t *testing.T, s store.Store) {
	for _, size := range []int{100, 100 << 10} {
		key := fmt.Sprintf("swap/%d", size)
		first := put(t, s, key, content(1, size), store.PutOptions{})
		second := put(t, s, key, content(2, size), store.PutOptions{IfMatch: first.ETag})
		for name, etag := range map[string]string{
			"old":     first.ETag,
			"unknown": `"0123456789abcdef0123456789abcdef"`,
		} {
			_, err := s.Put(t.Context(), key, source(content(3, size)), store.PutOptions{IfMatch: etag})
			wantKind(t, err, store.Changed, "Put with IfMatch of an "+name+" ETag")
		}
		checkObject(t, s, key, content(2, size), second)
		head, err := s.Head(t.Context(), key)
		if err != nil {
			t.Fatalf("Head: %v", err)
		}
		third := put(t, s, key, content(4, size), store.PutOptions{IfMatch: head.ETag})
		checkObject(t, s, key, content(4, size), third)
	}
}

// testSwapRace increments a counter with compare-and-swap from several goroutines. If responses get lost, the
// sum can be too high: a writer repeats a swap that was reported as Changed, although it had succeeded.
func testSwapRace(t *testing.T, s store.Store, lossy bool) {
	const writers, each = 4, 6
	put(t, s, "count", []byte("0"), store.PutOptions{})
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for range each {
				if err := increment(t, s); err != nil {
					t.Errorf("increment: %v", err)
					return
				}
			}
		})
	}
	wg.Wait()
	got, err := strconv.Atoi(string(get(t, s, "count", 0, -1)))
	if err != nil || got < writers*each || got > writers*each && !lossy {
		t.Errorf("the count is %d (%v), want %d", got, err, writers*each)
	}
}

func increment(t *testing.T, s store.Store) error {
	for {
		head, err := s.Head(t.Context(), "count")
		if err != nil {
			return err
		}
		body, err := s.Get(t.Context(), "count", 0, -1)
		if err != nil {
			return err
		}
		var buf bytes.Buffer
		_, err = buf.ReadFrom(body)
		_ = body.Close()
		if errors.Is(err, store.Changed) {
			continue // an interrupted read cannot be resumed: the object was replaced
		}
		if err != nil {
			return err
		}
		n, err := strconv.Atoi(buf.String())
		if err != nil {
			return err
		}
		_, err = s.Put(t.Context(), "count", source([]byte(strconv.Itoa(n+1))),
			store.PutOptions{IfMatch: head.ETag})
		if !errors.Is(err, store.Changed) {
			return err
		}
	}
}
