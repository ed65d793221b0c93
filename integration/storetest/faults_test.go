package storetest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
)

var errDead = errors.New("dead")

func directory(t *testing.T) store.Store {
	t.Helper()
	s, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func put(s store.Store, key, text string) error {
	_, err := s.Put(context.Background(), key, store.Source{
		Reader: strings.NewReader(text),
		Size:   int64(len(text)),
	}, store.PutOptions{})
	return err
}

func get(t *testing.T, s store.Store, key string) (string, error) {
	t.Helper()
	r, err := s.Get(t.Context(), key, 0, -1)
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(r)
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	return string(b), err
}

// TestHooks checks that each hook affects its own operation only.
func TestHooks(t *testing.T) {
	inner := directory(t)
	var calls []string
	dead := ""
	s := storetest.WithHooks(inner, storetest.Hooks{
		Before: func(_ context.Context, op, key string) error {
			calls = append(calls, op+" "+key)
			if op+" "+key == dead {
				return storetest.DeadError(op, key)
			}
			return nil
		},
		After: func(_ context.Context, op, key string) error {
			if op+" "+key+" answered" == dead {
				return errDead
			}
			return nil
		},
	})
	dead = "put a"
	if err := put(s, "a", "x"); !errors.Is(err, store.Unreachable) {
		t.Errorf("Put to a dead store: got %v, want %v", err, store.Unreachable)
	}
	if _, err := inner.Head(t.Context(), "a"); !errors.Is(err, store.NotFound) {
		t.Errorf("Head after a failed Before: got %v, want %v", err, store.NotFound)
	}
	dead = "put a answered"
	if err := put(s, "a", "x"); !errors.Is(err, errDead) {
		t.Errorf("Put with a lost response: got %v, want %v", err, errDead)
	}
	if got, err := get(t, inner, "a"); got != "x" || err != nil {
		t.Errorf("Get after a failed After: got %q, %v, want the object", got, err)
	}
	dead = ""
	if got, err := get(t, s, "a"); got != "x" || err != nil {
		t.Errorf("Get: got %q, %v", got, err)
	}
	if _, err := s.Head(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	for _, err := range s.List(t.Context(), "a", "") {
		if err != nil {
			t.Error(err)
		}
	}
	if err := s.Delete(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	want := []string{"put a", "put a", "get a", "head a", "list a", "delete a"}
	if diff := cmp.Diff(want, calls); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
}

// TestSeed checks that the same seed affects the same requests.
func TestSeed(t *testing.T) {
	served := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		served++
		_, _ = w.Write(bytes.Repeat([]byte("x"), 1000))
	}))
	defer server.Close()
	chances := map[storetest.Fault]float64{}
	for _, f := range []storetest.Fault{
		storetest.LostAnswer, storetest.Refused, storetest.Reset, storetest.Error500,
		storetest.Error503, storetest.LateError500, storetest.CutBody, storetest.ClockSkew,
	} {
		chances[f] = 0.1
	}
	run := func(seed uint64) string {
		tr := storetest.NewTransport(storetest.TransportOptions{Seed: seed, Chance: chances})
		client := http.Client{Transport: tr.Wrap(http.DefaultTransport)}
		var log strings.Builder
		for range 200 {
			resp, err := client.Get(server.URL)
			if err != nil {
				log.WriteString(err.Error() + "\n")
				continue
			}
			n, err := io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
			_, _ = log.WriteString(resp.Status)
			if err != nil || n != 1000 {
				log.WriteString(" cut")
			}
			log.WriteString("\n")
		}
		for f, n := range tr.Counts() {
			if n < 3 {
				t.Errorf("%s happened %d times in 200 requests, want at least 3", f, n)
			}
		}
		if len(tr.Counts()) != len(chances) {
			t.Errorf("got %v, want every fault", tr.Counts())
		}
		return log.String()
	}
	first := run(42)
	if served == 0 || served == 200 {
		t.Errorf("%d of 200 requests were served", served)
	}
	if diff := cmp.Diff(first, run(42)); diff != "" {
		t.Errorf("two runs with one seed differ:\n%s", diff)
	}
	if first == run(43) {
		t.Error("two seeds have the same result")
	}
}
