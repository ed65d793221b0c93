package clients

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/doctor"
)

// A Rejection counts the handshakes from one address that failed for one reason.
type Rejection struct {
	Addr   netip.Addr `json:"address"`
	Peer   bool       `json:"peer"` // on the peer port
	Reason string     `json:"reason"`
	Count  int        `json:"count"`
}

// String implements fmt.Stringer.
func (r Rejection) String() string {
	text := r.Addr.String() + ": " + r.Reason
	if r.Peer {
		text = "peer " + text
	}
	if r.Count > 1 {
		text += fmt.Sprintf(" (%d times)", r.Count)
	}
	return text
}

// OverCertificate reports whether one side refused the other's certificate. OpenSSL sends that alert without
// encryption in TLS 1.3, so etcd logs a bad record instead.
func (r Rejection) OverCertificate() bool {
	return strings.Contains(r.Reason, "certificate") || r.Reason == "local error: tls: bad record MAC"
}

// maxRejections bounds the result of Rejected.
const maxRejections = 1000

// Rejected returns the failed handshakes that an etcd has logged since a time. A client that merely
// disconnects, like a TCP health check, is not rejected.
func Rejected(ctx context.Context, m *host.Machine, e *host.Workload, since time.Time) ([]Rejection, error) {
	if level := e.Value("log-level"); slices.Contains([]string{"error", "panic", "fatal"}, level) {
		return nil, fmt.Errorf("%s does not log rejected connections at log-level %s", e.Name, level)
	}
	counts := map[Rejection]int{}
	err := doctor.LinesSince(ctx, m, e, since, func(line []byte) {
		if r, ok := parseRejection(line); ok && (counts[r] > 0 || len(counts) < maxRejections) {
			counts[r]++
		}
	})
	var all []Rejection
	for r, n := range counts {
		r.Count = n
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b Rejection) int { return strings.Compare(a.String(), b.String()) })
	return all, err
}

// disconnected matches the errors of a connection that ended without a verdict on either side.
var disconnected = regexp.MustCompile(`^((unexpected )?EOF$|(read|write|set) tcp)`)

// parseRejection reads a line in zap's JSON or console format.
func parseRejection(line []byte) (r Rejection, ok bool) {
	_, rest, found := bytes.Cut(line, []byte("rejected connection"))
	start := bytes.IndexByte(line, '{')
	var fields struct {
		Remote string `json:"remote-addr"`
		Error  string `json:"error"`
	}
	if !found || start < 0 || json.NewDecoder(bytes.NewReader(line[start:])).Decode(&fields) != nil {
		return r, false
	}
	from, err := netip.ParseAddrPort(fields.Remote)
	reason, _, _ := strings.Cut(fields.Error, ": current time ") // the rest differs with every attempt
	return Rejection{
		Addr: from.Addr().Unmap(), Peer: bytes.HasPrefix(rest, []byte(" on peer")), Reason: printable(reason),
	}, err == nil && reason != "" && !disconnected.MatchString(reason)
}
