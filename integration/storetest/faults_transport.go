package storetest

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"etcd-steward/internal/wait"
)

// Fault is one way for a request to fail.
type Fault string

// The faults of a transport.
const (
	LostAnswer   Fault = "lost answer"       // executed; the connection breaks before the answer
	Refused      Fault = "refused"           // not executed: connection refused
	Reset        Fault = "reset"             // not executed; the connection breaks
	Error500     Fault = "500"               // not executed
	Error503     Fault = "503"               // not executed: SlowDown
	LateError500 Fault = "500 after success" // executed, answered with 500
	Conflict     Fault = "409"               // not executed: only for requests with a condition
	CutBody      Fault = "cut body"          // the answer's body ends early
	Slow         Fault = "slow"              // delayed by up to slowMax
	ClockSkew    Fault = "clock skew"        // not executed: RequestTimeTooSkewed
)

const slowMax = 20 * time.Millisecond

// faultOrder is the order of the random draws.
var faultOrder = []Fault{
	LostAnswer, Refused, Reset, Error500, Error503, LateError500, Conflict, CutBody, Slow, ClockSkew,
}

// AllFaults returns the faults of a transport.
func AllFaults() []Fault { return slices.Clone(faultOrder) }

type refusal struct {
	status int
	code   string
}

var refusals = map[Fault]refusal{
	Error500:  {http.StatusInternalServerError, "InternalError"},
	Error503:  {http.StatusServiceUnavailable, "SlowDown"},
	Conflict:  {http.StatusConflict, "ConditionalRequestConflict"},
	ClockSkew: {http.StatusForbidden, "RequestTimeTooSkewed"},
}

// TransportOptions of a Transport.
type TransportOptions struct {
	// Seed of all random choices; 0 means a random one, which Transport.Seed returns.
	Seed uint64
	// Chance of each fault per request, 0 to 1.
	Chance map[Fault]float64
	// Spare exempts requests from faults.
	Spare func(*http.Request, Fault) bool
	// IgnoreConditions removes If-None-Match and If-Match, like a server that does not support them. The
	// request must be signed again, hence the credentials.
	IgnoreConditions    bool
	AccessKeyID, Secret string
}

// Transport injects faults into HTTP requests. Wrap is a store.S3Options.Transport.
type Transport struct {
	Seed uint64
	opts TransportOptions
	next http.RoundTripper

	mu     sync.Mutex
	random *rand.Rand
	counts map[Fault]int
	queue  []planned
}

type planned struct {
	fault Fault
	match func(*http.Request) bool
}

// NewTransport returns a transport that injects faults by chance, and those that Next plans.
func NewTransport(opts TransportOptions) *Transport {
	if opts.Seed == 0 {
		opts.Seed = rand.Uint64() | 1 //nolint:gosec // chance, not secrecy
	}
	return &Transport{
		Seed: opts.Seed, opts: opts, counts: map[Fault]int{},
		random: rand.New(rand.NewPCG(opts.Seed, opts.Seed)), //nolint:gosec // chance, not secrecy
	}
}

// Wrap puts the faults before next.
func (t *Transport) Wrap(next http.RoundTripper) http.RoundTripper {
	t.next = next
	return t
}

// Next plans one fault for the next request that match accepts (nil: any). Several faults for one request hit
// successive ones.
func (t *Transport) Next(fault Fault, match func(*http.Request) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queue = append(t.queue, planned{fault, match})
}

// Counts returns how often each fault was injected.
func (t *Transport) Counts() map[Fault]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

// Planned returns how many planned faults have not happened yet.
func (t *Transport) Planned() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queue)
}

// choose returns the fault for a request, and a random number for the fault's own use.
func (t *Transport) choose(req *http.Request) (Fault, float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var chosen Fault
	if i := slices.IndexFunc(t.queue, func(p planned) bool {
		return p.match == nil || p.match(req)
	}); i >= 0 {
		chosen = t.queue[i].fault
		t.queue = slices.Delete(t.queue, i, i+1)
		t.counts[chosen]++
		return chosen, t.random.Float64()
	}
	for _, f := range faultOrder {
		if hit := t.random.Float64() < t.opts.Chance[f]; !hit || chosen != "" ||
			f == Conflict && !isConditional(req) || t.opts.Spare != nil && t.opts.Spare(req, f) {
			continue
		}
		chosen = f
		t.counts[f]++
	}
	return chosen, t.random.Float64()
}

func isConditional(req *http.Request) bool {
	return req.Method != http.MethodGet &&
		(req.Header.Get("If-None-Match") != "" || req.Header.Get("If-Match") != "")
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	fault, random := t.choose(req)
	if t.opts.IgnoreConditions && isConditional(req) {
		var err error
		if req, err = t.withoutConditions(req); err != nil {
			return nil, err
		}
	}
	refused, isRefusal := refusals[fault]
	if (isRefusal || fault == Refused || fault == Reset) && req.Body != nil {
		_ = req.Body.Close()
	}
	switch {
	case isRefusal:
		return refused.answer(req), nil
	case fault == Refused:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	case fault == Reset:
		return nil, &net.OpError{Op: "write", Net: "tcp", Err: syscall.ECONNRESET}
	case fault == Slow:
		_ = wait.Sleep(req.Context(), time.Duration(random*float64(slowMax)))
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	switch fault {
	case LostAnswer, LateError500:
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if fault == LateError500 {
			return refusals[Error500].answer(req), nil
		}
		return nil, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
	case CutBody:
		if resp.ContentLength > 0 && resp.StatusCode/100 == 2 {
			resp.Body = CutAfter(resp.Body, int64(random*float64(resp.ContentLength)), io.ErrUnexpectedEOF)
		}
	}
	return resp, nil
}

func (r refusal) answer(req *http.Request) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(r.status)
	if req.Method != http.MethodHead {
		_, _ = fmt.Fprintf(w,
			`<?xml version="1.0"?><Error><Code>%s</Code><Message>injected by faults</Message></Error>`,
			r.code)
	}
	return w.Result()
}

// withoutConditions returns the request as a server without conditional writes sees it.
func (t *Transport) withoutConditions(req *http.Request) (*http.Request, error) {
	bare := req.Clone(req.Context())
	for _, name := range []string{"If-None-Match", "If-Match", "Authorization"} {
		bare.Header.Del(name)
	}
	keys := aws.Credentials{AccessKeyID: t.opts.AccessKeyID, SecretAccessKey: t.opts.Secret}
	err := v4.NewSigner().SignHTTP(req.Context(), keys, bare, req.Header.Get("X-Amz-Content-Sha256"), "s3",
		"us-east-1", time.Now(), func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err != nil {
		return nil, fmt.Errorf("sign a request without its conditions: %w", err)
	}
	return bare, nil
}

// CutAfter returns the first n bytes of a body, then err.
func CutAfter(body io.ReadCloser, n int64, err error) io.ReadCloser { return &cutBody{body, n, err} }

type cutBody struct {
	io.ReadCloser
	left int64
	err  error
}

// Read implements io.Reader.
func (c *cutBody) Read(p []byte) (int, error) {
	if c.left == 0 {
		return 0, c.err
	}
	n, err := c.ReadCloser.Read(p[:min(int64(len(p)), c.left)])
	c.left -= int64(n)
	return n, err
}
