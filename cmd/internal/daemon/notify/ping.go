package notify

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"etcd-steward/internal/wait"
)

// Limits of a ping.
const (
	pingAttempts = 3
	pingLimit    = 10 * time.Second // of one attempt
	pingPause    = 2 * time.Second
)

// A Switch is the URL of a dead man's switch: a service that alerts when pings stop. It prints without the
// URL.
type Switch struct {
	url          string
	limit, pause time.Duration
}

// String returns a constant.
func (Switch) String() string { return "ping URL" }

// GoString hides the URL from %#v.
func (s Switch) GoString() string { return s.String() }

// ParseSwitch checks an http or https URL.
func ParseSwitch(raw string) (*Switch, error) {
	if u, err := url.Parse(raw); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("not an http:// or https:// URL")
	}
	return &Switch{url: raw, limit: pingLimit, pause: pingPause}, nil
}

// Ping requests the URL until it succeeds, three times at most. It follows no redirect: a login page would
// look like a success.
func (s Switch) Ping(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		err := s.requestOnce(ctx)
		if err == nil {
			return nil
		}
		if attempt == pingAttempts || wait.Sleep(ctx, s.pause) != nil {
			return explainFailure(err)
		}
	}
}

func (s Switch) requestOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url, nil)
	if err != nil {
		return err
	}
	req.Close = true // the next ping is minutes away
	client := http.Client{Transport: &guardedTransport{next: http.DefaultTransport}}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
