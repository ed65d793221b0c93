package api

import (
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"etcd-steward/internal/wait"
)

const (
	// maxRetries and maxPauses bound the retries of one request after 429.
	maxRetries, maxPauses = 10, 30 * time.Second
	// maxExpiries bounds how often one list continues after 410.
	maxExpiries = 3
)

// A patientTransport repeats requests that were answered with 429, and so were not executed.
type patientTransport struct {
	next http.RoundTripper
	// exhausted stops retries until a request is admitted. A thousand objects must not each wait in vain.
	exhausted atomic.Bool
}

func (p *patientTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	left := maxPauses
	if end, ok := req.Context().Deadline(); ok { // the server's answer says more than a timeout
		left = min(left, time.Until(end)/2)
	}
	for retries := 0; ; retries++ {
		res, err := p.next.RoundTrip(req)
		if err != nil || res.StatusCode != http.StatusTooManyRequests {
			p.exhausted.Store(false)
			return res, err
		}
		pause := time.Second
		if seconds, err := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 32); err == nil {
			pause = time.Duration(seconds) * time.Second
		}
		if left -= pause; left < 0 || retries == maxRetries || p.exhausted.Load() {
			p.exhausted.Store(true)
			res.Header.Del("Retry-After") // client-go would begin again
			return res, nil
		}
		_ = res.Body.Close()
		if err := wait.Sleep(req.Context(), pause); err != nil {
			return nil, err
		}
		if req, err = rewound(req); err != nil {
			return nil, err
		}
	}
}

// rewound returns a request that can be sent once more.
func rewound(req *http.Request) (_ *http.Request, err error) {
	if req.GetBody != nil {
		req = req.Clone(req.Context())
		req.Body, err = req.GetBody()
	}
	return req, err
}

// A cursor lets a list continue after etcd has compacted its revision. Pages are in the order of their keys.
type cursor struct {
	last     string
	expiries int
}

// advance reports whether an object is new to the caller.
func (c *cursor) advance(namespace, name string) bool {
	key := namespace + "/" + name
	if c.expiries > 0 && key <= c.last {
		return false
	}
	c.last = key
	return true
}

// resume returns the token with which a list continues after an error. An API server offers one for the rest
// at its newest revision. Without one, the list begins again.
func (c *cursor) resume(err error) (token string, ok bool) {
	status, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || status.ErrStatus.Code != http.StatusGone || c.expiries == maxExpiries {
		return "", false
	}
	c.expiries++
	return status.ErrStatus.Continue, true
}
