package change

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/certfile"
)

// wanted is a machine's etcd as a plan wants it.
type wanted struct {
	etcd     *host.Workload // as it will be
	place    control.Slot   // where it will be set up, if it is not
	settings map[string]string
}

// wanted returns what this machine's etcd is to be, and changes nothing. initial is its initial cluster, ""
// before it was added; e is nil if none is set up. Without a configuration it resembles the etcd of the
// machine on which the plan was made, with the certificates that this machine has. The result is also valid
// with [control.ErrNoPKI].
func (h *Host) wanted(b membership.Basis, initial string, e *host.Workload) (w wanted, err error) {
	if w.settings, err = settingsFor(*b.Adds, initial, b, e); err != nil {
		return w, err
	}
	var kind host.Kind
	if e != nil {
		kind = e.Kind
	} else {
		if w.place, err = control.ChooseSlot(h.Machine, h.Image, b.Like); err != nil {
			return w, err
		}
		kind = w.place.Kind
	}
	var missing error
	if e == nil || e.Bare() {
		missing = control.CompleteSettings(h.Machine, e, kind, b.Like, w.settings)
		if missing != nil && !errors.Is(missing, control.ErrNoPKI) {
			return w, missing
		}
	}
	w.etcd, err = control.PreviewEtcd(h.Machine, e, w.place, w.settings)
	return w, cmp.Or(err, missing)
}

// Prospect returns the etcd that a plan will make of this machine, with its URLs and certificates.
func (h *Host) Prospect(b membership.Basis) (*host.Workload, error) {
	h, e, err := h.detect()
	if err != nil || b.Adds == nil {
		return e, err
	}
	w, err := h.wanted(b, "", e)
	return w.etcd, err
}

// settingsFor returns what a member's configuration needs to join. All else stays: certificates, directories,
// limits.
func settingsFor(n membership.Newcomer, initial string, b membership.Basis,
	e *host.Workload) (map[string]string,
	error,
) {
	peer, err := url.Parse(n.PeerURL)
	if err != nil {
		return nil, fmt.Errorf("peer URL: %w", err)
	}
	out := map[string]string{
		"name": n.Name, "initial-cluster": initial, "initial-cluster-state": "existing",
		"initial-advertise-peer-urls": n.PeerURL,
	}
	for _, flag := range control.FoundingFlags {
		if e == nil || e.Value(flag) != "" {
			out[flag] = ""
		}
	}
	client := clientURL(b, e, peer)
	out["advertise-client-urls"] = client
	for flag, u := range map[string]string{"listen-peer-urls": n.PeerURL, "listen-client-urls": client} {
		if e != nil && listens(e.URLs(flag), u) {
			continue
		}
		own, err := listenURL(u)
		if err != nil {
			return nil, err
		}
		like := ""
		if e == nil || e.Bare() {
			like = listenLike(b.Like, flag, own)
		}
		if flag == "listen-client-urls" {
			own = withLoopback(own)
		}
		at, err := withOutside(strings.Split(cmp.Or(like, own), ","), u, b)
		if err != nil {
			return nil, err
		}
		out[flag] = strings.Join(at, ",")
	}
	if b.Like != nil && (e == nil || e.Bare() && e.Settings["listen-metrics-urls"].Value == "") {
		found, err := address.Resolve(peer.Hostname(), address.Lookup)
		if err == nil && len(found) > 0 {
			if at := b.Like.Listen("listen-metrics-urls", found[0]); len(at) > 0 {
				out["listen-metrics-urls"] = strings.Join(at, ",")
			}
		}
	}
	return out, nil
}

// clientURL returns where clients will reach the new member: where its configuration says, or else as they
// reach the others, at its own host.
func clientURL(b membership.Basis, e *host.Workload, peer *url.URL) string {
	client := peer.Scheme + "://" + net.JoinHostPort(peer.Hostname(), "2379")
	for _, m := range slices.Backward(b.Members) {
		for _, c := range slices.Backward(m.ClientURLs) {
			if x, err := url.Parse(c); err == nil && x.Port() != "" {
				client = x.Scheme + "://" + net.JoinHostPort(peer.Hostname(), x.Port())
			}
		}
	}
	if e != nil && !servesOtherCluster(e, b) { // that cluster's clients must not write to this one
		for _, u := range e.URLs("advertise-client-urls") {
			if x, err := url.Parse(u); err == nil && address.SameHost(x, peer) {
				client = u
			}
		}
	}
	return client
}

// withLoopback adds the loopback address, which this machine's own clients use.
func withLoopback(listen string) string {
	u, err := url.Parse(listen)
	if err != nil || strings.HasPrefix(u.Hostname(), "127.") && u.Hostname() != debianHostAddress {
		return listen
	}
	return listen + "," + u.Scheme + "://127.0.0.1:" + u.Port()
}

// listenLike returns where a new member listens as the template does, if that serves its own URL.
func listenLike(t *control.Template, flag, own string) string {
	u, err := url.Parse(own)
	if err != nil || net.ParseIP(u.Hostname()) == nil {
		return ""
	}
	all := t.Listen(flag, u.Hostname())
	if !listens(all, own) {
		return ""
	}
	return strings.Join(all, ",")
}

// listens reports whether one of the URLs at which etcd listens serves another: with the same port, and its
// address or any.
func listens(at []string, u string) bool {
	want, err := url.Parse(u)
	if err != nil {
		return false
	}
	addrs, _ := address.Resolve(want.Hostname(), address.Lookup)
	return slices.ContainsFunc(at, func(l string) bool {
		x, err := url.Parse(l)
		if err != nil || x.Port() != want.Port() || x.Scheme != want.Scheme {
			return false
		}
		h := x.Hostname()
		return h == "0.0.0.0" || h == "::" || address.SameHost(x, want) || slices.Contains(addrs, h)
	})
}

// listenURL returns a URL with the IP address of its host: etcd does not listen at names.
func listenURL(raw string) (string, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return "", err
	}
	found, err := address.Resolve(u.Hostname(), address.Lookup)
	if err != nil || len(found) == 0 {
		return "", errors.Join(fmt.Errorf("no address for %s", raw), err)
	}
	return u.Scheme + "://" + net.JoinHostPort(bestAddress(found), u.Port()), nil
}

// debianHostAddress is where the host name leads in Debian's /etc/hosts.
const debianHostAddress = "127.0.1.1"

// bestAddress returns the first address of a name that other machines can reach, or else the first.
func bestAddress(found []string) string {
	i := slices.IndexFunc(found, func(ip string) bool { return net.ParseIP(ip).IsGlobalUnicast() })
	return found[max(0, i)]
}

// withOutside adds a listener that other machines reach, if those for an advertised name are all on loopback.
func withOutside(listeners []string, advertised string, b membership.Basis) ([]string, error) {
	u, err := url.Parse(advertised)
	if err != nil || address.IsLoopback(advertised) ||
		slices.ContainsFunc(listeners, func(at string) bool { return !address.IsLoopback(at) }) {
		return listeners, err
	}
	ip := outsideAddress(b)
	if ip == nil {
		return nil, fail.Refused(fmt.Errorf("%s resolves to a loopback address on this machine", u.Hostname()),
			"in /etc/hosts, give that name the address at which other machines reach this one")
	}
	return append(listeners, u.Scheme+"://"+net.JoinHostPort(ip.String(), u.Port())), nil
}

// outsideAddress returns the address from which this machine reaches another member, or else its only IPv4
// address; nil if it has several. Listening on all of them could expose etcd to a public network.
func outsideAddress(b membership.Basis) net.IP {
	for _, m := range b.Members {
		for _, name := range certfile.HostsOf(m.PeerURLs) {
			found, _ := address.Resolve(name, address.Lookup)
			for _, to := range found {
				if from := address.Source(to); from.IsGlobalUnicast() {
					return from
				}
			}
		}
	}
	var own []net.IP
	all, _ := net.InterfaceAddrs() // without them, the address is unknown
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			own = append(own, n.IP)
		}
	}
	if len(own) != 1 {
		return nil
	}
	return own[0]
}
