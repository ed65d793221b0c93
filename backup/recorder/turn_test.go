package recorder

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
)

// leaseServer is as much of S3 as leases use, without a network, so that an hour can pass at once.
type leaseServer struct {
	mu               sync.Mutex
	objects          map[string]leaseObject
	requests, writes int
	skew             time.Duration // of the Date header
	ignores          bool          // conditions
}

type leaseObject struct {
	body []byte
	etag string
	at   time.Time
}

func (s *leaseServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	w := httptest.NewRecorder()
	w.Header().Set("X-Amz-Request-Id", "1")
	w.Header().Set("Date", time.Now().Add(s.skew).UTC().Format(http.TimeFormat))
	o, exists := s.objects[r.URL.Path]
	match := r.Header.Get("If-Match")
	switch {
	case !s.ignores && (match != "" && match != o.etag || exists && r.Header.Get("If-None-Match") != ""):
		w.WriteHeader(http.StatusPreconditionFailed)
	case r.Method == http.MethodPut:
		s.writes++
		o = leaseObject{etag: fmt.Sprintf(`"%d"`, s.writes), at: time.Now()}
		o.body, _ = io.ReadAll(r.Body)
		s.objects[r.URL.Path] = o
		w.Header().Set("ETag", o.etag)
	case !exists:
		w.WriteHeader(http.StatusNotFound)
		w.WriteString("<Error><Code>NoSuchKey</Code></Error>")
	default:
		w.Header().Set("ETag", o.etag)
		w.Header().Set("Last-Modified", o.at.UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", fmt.Sprint(len(o.body)))
		w.Write(o.body)
	}
	return w.Result(), nil
}

func (s *leaseServer) counts() (requests, writes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests, s.writes
}

// turn is that of one daemon, which can stop or die.
type turn struct {
	mine      context.Context
	stop, die func()
}

// queueUp starts daemons with the default TTL, and returns their turns as they begin.
func queueUp(t *testing.T, s *leaseServer, daemons int) <-chan turn {
	turns := make(chan turn, daemons)
	for i := range daemons {
		st, err := store.Open(t.Context(), store.Config{URL: "s3://bucket", S3: store.S3Options{
			Endpoint: "https://nowhere.invalid", AccessKeyID: "a", SecretAccessKey: "b",
			Transport: func(http.RoundTripper) http.RoundTripper { return s },
		}})
		if err != nil {
			t.Fatal(err)
		}
		r := newQuiet(t, forge.Must(repo.OpenLater(st, "main")), fmt.Sprint("m", i))
		r.member.rev.Store(0) // this server lists nothing
		ctx, die := context.WithCancel(t.Context())
		t.Cleanup(die)
		go func() {
			if mine, stop, err := r.waitTurn(ctx); err == nil {
				turns <- turn{mine, stop, die}
			}
		}()
		time.Sleep(1300 * time.Millisecond)
	}
	return turns
}

func TestTurnRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &leaseServer{objects: map[string]leaseObject{}}
		turns := queueUp(t, s, 3)
		requests, writes := s.counts()
		time.Sleep(time.Hour)
		r, w := s.counts()
		if r-requests > 780 || w-writes > 195 || len(turns) != 1 {
			t.Errorf("%d requests, %d writes and %d turns in an hour", r-requests, w-writes, len(turns))
		}
	})
}

// TestTakeoverTime also gives the Date header a wrong clock, as a proxy can.
func TestTakeoverTime(t *testing.T) {
	for _, skew := range []time.Duration{0, -time.Hour, time.Hour} {
		for phase := time.Duration(0); phase < 20*time.Second; phase += 3 * time.Second {
			synctest.Test(t, func(t *testing.T) {
				turns := queueUp(t, &leaseServer{objects: map[string]leaseObject{}, skew: skew}, 4)
				now := <-turns
				for _, dies := range []bool{false, true, false} {
					time.Sleep(time.Minute + phase)
					if len(turns) > 0 {
						t.Fatalf("skew %v: a running daemon has lost its turn", skew)
					}
					end, limit, began := now.stop, 10*time.Second, time.Now()
					if dies {
						end, limit = now.die, 33*time.Second
					}
					end()
					if now = <-turns; time.Since(began) > limit {
						t.Errorf("skew %v: taken over after %v, want %v", skew, time.Since(began), limit)
					}
				}
			})
		}
	}
}

// TestTwoTurns checks that one of two daemons gives way if a store has let both take the lease.
func TestTwoTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &leaseServer{objects: map[string]leaseObject{}, ignores: true}
		a := <-queueUp(t, s, 1)
		s.mu.Lock()
		clear(s.objects)
		s.mu.Unlock()
		b := <-queueUp(t, s, 1)
		time.Sleep(time.Minute)
		if a.mine.Err() == nil || b.mine.Err() != nil {
			t.Errorf("the turns ended with %v and %v, want only the first to end", a.mine.Err(), b.mine.Err())
		}
	})
}
