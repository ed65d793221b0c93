package store_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
)

// cancelAtPart cancels an upload when a part is sent, and counts the parts that got no answer.
type cancelAtPart struct {
	next       http.RoundTripper
	cancel     context.CancelFunc
	unanswered atomic.Int32
}

func (c *cancelAtPart) RoundTrip(req *http.Request) (*http.Response, error) {
	if !req.URL.Query().Has("partNumber") {
		return c.next.RoundTrip(req)
	}
	c.cancel()
	resp, err := c.next.RoundTrip(req)
	if err != nil {
		c.unanswered.Add(1)
	}
	return resp, err
}

// TestAbortAfterParts: a part without an answer could be stored after the abort, and stay in the bucket.
func TestAbortAfterParts(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	tr := &cancelAtPart{cancel: cancel}
	s, _ := faulty(t, lab.StartS3(t, lab.S3Options{}), func(c *store.Config) {
		c.S3.PartSize, c.S3.SinglePutMax = 5<<20, 1<<20
		c.S3.Transport = func(next http.RoundTripper) http.RoundTripper { tr.next = next; return tr }
	})
	_, err := s.Put(ctx, "a", src(make([]byte, 6<<20)), store.PutOptions{})
	wantKind(t, err, store.Interrupted)
	if n := tr.unanswered.Load(); n > 0 {
		t.Errorf("%d parts were given up while they were sent", n)
	}
}
