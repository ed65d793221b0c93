// Package clients finds the clients of an etcd on this machine: their addresses, protocols and processes, and
// those that etcd rejects. It only observes. Of a packet it reads the headers and at most nine more bytes,
// and it keeps none of those. A protocol that is not certain is reported as unknown.
package clients

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/wait"
)

// A Protocol tells whether a connection is encrypted.
type Protocol string

// The protocols.
const (
	Plaintext Protocol = "plaintext"
	TLS       Protocol = "TLS"
	Unknown   Protocol = "unknown"
)

// A Client is a connection that has sent at least one byte to etcd.
type Client struct {
	Addr     netip.AddrPort `json:"address"`
	Protocol Protocol       `json:"protocol"`
	Open     bool           `json:"open"`
	// Since is when it connected; zero if that was not observed.
	Since time.Time `json:"since,omitzero"`
	// PID, Process and Pod are set for a process of this machine, unless it disconnected too quickly.
	PID     int    `json:"pid,omitempty"`
	Process string `json:"process,omitempty"`
	Pod     string `json:"pod,omitempty"` // NAMESPACE/NAME
}

// Describe returns one line per address and process, with the number of open connections.
func Describe(all []Client) []string {
	open := map[string]int{}
	for _, c := range all {
		who := c.Addr.Addr().String() + " ("
		if c.Process != "" {
			who += c.Process + ", "
		}
		if c.Pod != "" {
			who += "pod " + c.Pod + ", "
		} else if c.PID != 0 && c.Open {
			who += fmt.Sprintf("process %d, ", c.PID)
		}
		n := open[who]
		if c.Open {
			n++
		}
		open[who] = n
	}
	lines := slices.Sorted(maps.Keys(open))
	for i, who := range lines {
		switch open[who] {
		case 0:
			lines[i] += "seen recently)"
		case 1:
			lines[i] += "1 connection)"
		default:
			lines[i] += fmt.Sprintf("%d connections)", open[who])
		}
	}
	return lines
}

// printable makes a text that a client has chosen safe for a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text[:min(len(text), 300)])
}

// AwaitAPIServer waits until an API server of this machine is ready, which includes its check of etcd. The
// context bounds the wait.
func AwaitAPIServer(ctx context.Context, m *host.Machine, w *host.Workload) error {
	var why error
	var gate host.ReadyPoller
	ready, err := wait.Until(ctx, 250*time.Millisecond, wait.Forever, func() (bool, error) {
		err := gate.Ask(ctx, m, w)
		if why == nil || ctx.Err() == nil {
			why = err
		}
		return err == nil, nil
	})
	if ready || errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	next := hint.F("{steward doctor -u %s}", w.Unit)
	if w.Kind != host.Unit {
		next = hint.F("{cat /var/log/pods/%s_%s}-*/*/*.log | {steward doctor -}", w.Namespace, w.Name)
	}
	return fail.Hint(fmt.Errorf("%s is not ready: %w", w.Label(), why), next)
}
