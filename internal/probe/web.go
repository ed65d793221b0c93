package probe

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"etcd-steward/internal/endpoint"
)

// web is what a member's client URL says over HTTP, if it speaks that.
type web struct {
	version    string
	clock      time.Duration
	clockKnown bool
	metrics    *Metrics
	v2Keys     bool
}

// Bounds of what is read.
const (
	maxVersion = 4 << 10
	maxMetrics = 8 << 20
)

// readWeb asks for the version, whose answer is dated, and for the metrics. What fails is left out.
func readWeb(ctx context.Context, a endpoint.Access, e endpoint.Endpoint, metrics bool) (w web) {
	client := webClient(a, e)
	defer client.CloseIdleConnections()
	begun := time.Now()
	resp, err := getOK(ctx, client, e.URL+"/version")
	if err != nil {
		return w
	}
	ended := time.Now()
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		// The date is cut to the second, and was written somewhere between the request and now: the middle of
		// both is the best guess.
		w.clock, w.clockKnown = date.Add(time.Second/2).Sub(begun.Add(ended.Sub(begun)/2)), true
	}
	var v struct{ Etcdserver string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxVersion)).Decode(&v); err == nil {
		w.version = truncate(v.Etcdserver, maxName)
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxVersion)) // lets the connection be reused
	_ = resp.Body.Close()
	if !metrics {
		return w
	}
	if resp, err = getOK(ctx, client, e.URL+"/metrics"); err != nil {
		return w
	}
	defer func() { _ = resp.Body.Close() }()
	w.metrics = parseMetrics(io.LimitReader(resp.Body, maxMetrics))
	w.v2Keys = canServeV2.MatchString(w.version) && listsV2Keys(ctx, client, e.URL)
	return w
}

func webClient(a endpoint.Access, e endpoint.Endpoint) *http.Client {
	return &http.Client{
		Transport:     &http.Transport{TLSClientConfig: a.TLSFor(e), MaxResponseHeaderBytes: 64 << 10},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// getOK returns a response with status 200, whose body the caller closes.
func getOK(ctx context.Context, client *http.Client, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err == nil && resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		return nil, http.ErrNotSupported
	}
	return resp, err
}

// addWeb adds what came over HTTP to the answer, where gRPC has told nothing better.
func (s *asked) addWeb(w web) {
	s.Clock, s.ClockKnown, s.Metrics, s.V2Keys = w.clock, w.clockKnown, w.metrics, w.v2Keys
	s.Version = cmp.Or(s.Version, w.version)
	if s.Metrics != nil {
		s.Quota = cmp.Or(s.Quota, s.Metrics.Quota)
	}
}
