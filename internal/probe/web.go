package probe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"
)

// web is what a listener of a member says over HTTP, if it speaks that.
type web struct {
	at         Endpoint
	version    string
	clock      time.Duration
	clockKnown bool
	metrics    *Metrics
	v2Keys     bool
	v2Err      error
}

// Bounds of what is read.
const (
	maxVersion = 4 << 10
	maxMetrics = 8 << 20
)

// readWeb asks for the version, whose answer is dated, and for the metrics. What fails is left out.
func readWeb(ctx context.Context, a EndpointAccess, e Endpoint, metrics bool) web {
	w := web{at: e, v2Err: errNoWeb}
	client := webClient(a, e)
	defer client.CloseIdleConnections()
	err := w.get(ctx, client, "/version", func(body io.Reader) {
		var v struct{ Etcdserver string }
		_ = json.NewDecoder(io.LimitReader(body, maxVersion)).Decode(&v)
		w.version = truncate(v.Etcdserver, maxName)
	})
	// A listener for metrics alone has no version.
	if !metrics || err != nil && !errors.Is(err, statusError(http.StatusNotFound)) {
		return w
	}
	_ = w.get(ctx, client, "/metrics", func(body io.Reader) {
		w.metrics = parseMetrics(io.LimitReader(body, maxMetrics))
	})
	if canServeV2.MatchString(w.version) {
		w.v2Keys, w.v2Err = listsV2Keys(ctx, client, e.URL)
	}
	return w
}

// get passes a page to read. The first page also tells the member's time.
func (w *web) get(ctx context.Context, client *http.Client, path string, read func(io.Reader)) error {
	begun := time.Now()
	resp, err := getOK(ctx, client, w.at.URL+path)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	date, err := http.ParseTime(resp.Header.Get("Date"))
	if err == nil && !w.clockKnown {
		// The date is cut to the second, and was written somewhere between the request and now: the middle of
		// both is the best guess.
		w.clock, w.clockKnown = date.Add(time.Second/2).Sub(begun.Add(time.Since(begun)/2)), true
	}
	read(resp.Body)
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxVersion)) // lets the connection be reused
	return nil
}

func webClient(a EndpointAccess, e Endpoint) *http.Client {
	return &http.Client{
		Transport:     &http.Transport{TLSClientConfig: a.TLSFor(e), MaxResponseHeaderBytes: 64 << 10},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// statusError is an HTTP status other than 200.
type statusError int

func (e statusError) Error() string { return http.StatusText(int(e)) }

// getOK returns a response with status 200, whose body the caller closes.
func getOK(ctx context.Context, client *http.Client, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err == nil && resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		return nil, statusError(resp.StatusCode)
	}
	return resp, err
}

// addWeb adds what came over HTTP to the answer, where gRPC has told nothing better.
func (s *asked) addWeb(w web) {
	s.Version = cmp.Or(s.Version, w.version)
	if w.clockKnown {
		s.Clock, s.ClockKnown = w.clock, true
	}
	if s.looker.options.Metrics && canServeV2.MatchString(s.Version) {
		s.V2Keys, s.V2Err = w.v2Keys, w.v2Err
	}
	if w.metrics != nil {
		s.Metrics, s.metricsAt, s.Quota = w.metrics, w.at, cmp.Or(s.Quota, w.metrics.Quota)
	}
}

// metricsNow reads the member's metrics once more; nil if that fails.
func (s *asked) metricsNow(ctx context.Context) (m *Metrics) {
	ctx, cancel := context.WithTimeout(ctx, s.looker.access.Bound())
	defer cancel()
	client, w := webClient(s.looker.access, s.metricsAt), web{at: s.metricsAt}
	defer client.CloseIdleConnections()
	_ = w.get(ctx, client, "/metrics", func(body io.Reader) { m = parseMetrics(io.LimitReader(body, maxMetrics)) })
	return m
}
