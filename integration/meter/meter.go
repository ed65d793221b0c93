// Package meter measures what programs cost a store: it has a bucket in memory, a front that delays and
// counts requests, and the repository of a cluster that has run for a while. The lab's S3 servers take
// minutes to list such a repository.
package meter

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// Latency is how long each request takes at least.
const Latency = 50 * time.Millisecond

// Cost is what some requests have cost.
type Cost struct {
	Requests, Listings, Overwrites int
	// Bytes are those of all bodies that were downloaded, and Listed those of listings.
	Bytes, Listed int
	// Sequence is the longest chain of requests of which each began after the previous one had ended.
	Sequence int
}

func (c Cost) String() string {
	return fmt.Sprintf("%d requests (%d in sequence, %d listings, %d overwrites), %.2f MB", c.Requests,
		c.Sequence, c.Listings, c.Overwrites, float64(c.Bytes)/1e6)
}

// A Meter stands in front of its bucket. The zero value is ready.
type Meter struct {
	Bucket Bucket

	mu   sync.Mutex
	cost Cost
}

// Measure returns the cost of the requests that end during a call.
func (m *Meter) Measure(call func()) Cost {
	m.mu.Lock()
	m.cost = Cost{}
	m.mu.Unlock()
	call()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cost
}

func (m *Meter) answer(r *http.Request) *httptest.ResponseRecorder {
	m.mu.Lock()
	position := m.cost.Sequence + 1
	m.mu.Unlock()
	time.Sleep(Latency)
	w := httptest.NewRecorder()
	replaced := m.Bucket.serve(w, r)
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &m.cost
	c.Requests, c.Bytes, c.Sequence = c.Requests+1, c.Bytes+w.Body.Len(), max(c.Sequence, position)
	if r.URL.Query().Has("list-type") {
		c.Listings, c.Listed = c.Listings+1, c.Listed+w.Body.Len()
	}
	if replaced {
		c.Overwrites++
	}
	return w
}

// ServeHTTP serves other processes.
func (m *Meter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a := m.answer(r)
	maps.Copy(w.Header(), a.Header())
	w.WriteHeader(a.Code)
	_, _ = a.Body.WriteTo(w)
}

// RoundTrip serves this process without a network, and so also under testing/synctest.
func (m *Meter) RoundTrip(r *http.Request) (*http.Response, error) {
	resp := m.answer(r).Result()
	resp.Request = r
	return resp, nil
}

// Config describes the bucket to this process.
func (m *Meter) Config() store.Config {
	return store.Config{URL: URL, S3: store.S3Options{
		Endpoint: "http://127.0.0.1:1", AccessKeyID: "meter", SecretAccessKey: "meter",
		Transport: func(http.RoundTripper) http.RoundTripper { return m },
	}}
}

// Open returns the product's S3 client for the bucket.
func (m *Meter) Open(t lab.T) store.Store {
	st, err := store.Open(t.Context(), m.Config())
	if err != nil {
		t.Fatalf("open the bucket: %v", err)
	}
	return st
}
