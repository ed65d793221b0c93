package daemon

import (
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
)

// guard protects the pages from DNS rebinding, where a web page makes its own name resolve to this machine.
// Only requests for names of this machine are served. Addresses are safe, and so are requests without a Host:
// browsers always send one, health checks of load balancers (HTTP/1.0) often do not.
func guard(names func() []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r.Host != "" && !isNamed(r.Host, names()) {
			http.Error(w, "unknown host name: add it to listen_names in /etc/steward/steward.yaml",
				http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isNamed reports whether a Host header is an address, loopback's name, this host's own, or one of names.
func isNamed(host string, names []string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if net.ParseIP(host) != nil || host == "localhost" {
		return true
	}
	own, err := os.Hostname()
	return err == nil && own != "" && host == strings.ToLower(own) ||
		host != "" && slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, host) })
}

// answersTo returns the accepted names: the configured ones, and the host of the listen address.
func answersTo(listen string, names []string) []string {
	if host, _, err := net.SplitHostPort(listen); err == nil && host != "" {
		names = append(slices.Clone(names), host)
	}
	return names
}
