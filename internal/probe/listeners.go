package probe

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"
	"time"

	"etcd-steward/internal/address"
)

// Local is what this machine's files say about one of its etcds.
type Local struct {
	ClientURLs []string
	// WebURLs are its listeners for HTTP alone: --listen-client-http-urls, then --listen-metrics-urls.
	WebURLs []string
	Quota   int64 // bytes; 0: unknown
}

const (
	// usualMetricsPort is where kubeadm, k3s and RKE2 serve metrics, beside the default client port.
	usualMetricsPort = "2381"
	// listenersWithin bounds the search, since a firewall may drop packets to the other ports.
	listenersWithin = time.Second
	// turnsWithin bounds how long members wait for their turn to be asked for metrics.
	turnsWithin = 400 * time.Millisecond
)

// readMetricsInTurn reads one member's metrics after the other. A page takes a member some milliseconds of
// CPU time, and writes wait while a quorum is busy with that.
func (l *looker) readMetricsInTurn(ctx context.Context) {
	answering := slices.DeleteFunc(slices.Clone(l.all), func(s *asked) bool { return s.Err != nil })
	turns, cancel := context.WithTimeout(ctx, turnsWithin)
	defer cancel()
	inTurn(turns, answering, func(s *asked) {
		s.metricsAt = s.e
		s.Metrics = s.metricsNow(ctx)
		if s.Metrics == nil {
			s.findMetrics(ctx)
		}
	})
}

// findMetrics looks elsewhere for what a client URL does not serve. A page counts only if it names the
// member.
func (s *asked) findMetrics(ctx context.Context) {
	at, err := url.Parse(s.e.URL)
	if err != nil {
		return
	}
	var locals []Local
	if s.looker.local != nil {
		locals = s.looker.local()
	}
	ctx, cancel := context.WithTimeout(ctx, min(listenersWithin, s.looker.access.Bound()))
	defer cancel()
	own := ownOf(locals, at)
	for _, listener := range listenersOf(at, own, locals) {
		e, err := s.looker.access.Parse(listener)
		if err != nil {
			continue
		}
		w := readWeb(ctx, s.looker.access, e, true)
		if w.metrics != nil && w.metrics.Member == s.MemberID {
			s.addWeb(w)
			return
		}
	}
	s.Quota = cmp.Or(s.Quota, own.Quota)
}

// ownOf returns this machine's etcd at a client URL, or the zero value.
func ownOf(locals []Local, at *url.URL) Local {
	hasPort := func(raw string) bool {
		u, err := url.Parse(raw)
		return err == nil && u.Port() == at.Port()
	}
	i := slices.IndexFunc(locals, func(l Local) bool { return slices.ContainsFunc(l.ClientURLs, hasPort) })
	if i < 0 || !address.IsHere(at.String()) {
		return Local{}
	}
	return locals[i]
}

// listenersOf returns where the member at a client URL may speak HTTP. Other machines are usually set up like
// this one.
func listenersOf(at *url.URL, own Local, locals []Local) []string {
	all := slices.Clone(own.WebURLs)
	onItsHost := func(scheme, port string) {
		listener := scheme + "://" + net.JoinHostPort(at.Hostname(), port)
		if !slices.Contains(all, listener) {
			all = append(all, listener)
		}
	}
	for _, l := range locals {
		for _, raw := range l.WebURLs {
			u, err := url.Parse(raw)
			if err == nil && !address.IsLoopback(raw) {
				onItsHost(u.Scheme, u.Port())
			}
		}
	}
	// stewardd may not be allowed to read etcd's settings.
	if len(locals) == 0 && at.Port() == defaultClientPort {
		onItsHost("http", usualMetricsPort)
	}
	return all
}
