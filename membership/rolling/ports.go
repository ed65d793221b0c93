package rolling

import (
	"net/url"
	"slices"
	"strconv"

	"etcd-steward/internal/host"
)

// ClientPorts returns the ports at which an etcd serves clients; none for nil.
func ClientPorts(e *host.Workload) (ports []int) {
	if e == nil {
		return nil
	}
	for _, raw := range append(e.ClientURLs(), e.URLs("listen-client-http-urls")...) {
		if u, err := url.Parse(raw); err == nil {
			if port, err := strconv.Atoi(u.Port()); err == nil && !slices.Contains(ports, port) {
				ports = append(ports, port)
			}
		}
	}
	return ports
}
