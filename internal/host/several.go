package host

import (
	"errors"
	"net/url"
	"slices"

	"etcd-steward/internal/address"
)

// Apart reports whether two etcds of the machine belong to different clusters, as kubespray's main etcd and
// its etcd for events do. Two members of one cluster are not apart, nor is an etcd that is yet to join one.
// If files cannot be read, they count as apart: then neither is taken for the other.
func (m *Machine) Apart(a, b *Workload) bool {
	if a.SameAs(b) || a.namesPeer(b) || b.namesPeer(a) {
		return false
	}
	idA, errA := m.Whose(a)
	idB, errB := m.Whose(b)
	if errA == nil && errB == nil {
		return idA.Cluster != idB.Cluster
	}
	return !a.isBlank(errA) && !b.isBlank(errB)
}

// namesPeer reports whether the initial cluster of an etcd has another one.
func (w *Workload) namesPeer(other *Workload) bool {
	own := other.URLs("initial-advertise-peer-urls")
	for _, urls := range w.InitialCluster() {
		if slices.ContainsFunc(urls, func(u string) bool { return address.In(own, u) }) {
			return true
		}
	}
	return false
}

// isBlank reports whether neither data nor settings tie an etcd to a cluster. whose is the error of Whose.
func (w *Workload) isBlank(whose error) bool {
	return w.Unclear == nil && errors.Is(whose, ErrNoIdentity) && w.Settings["initial-cluster"].Value == ""
}

// Beside returns the etcds of the machine that are apart from e.
func (m *Machine) Beside(e *Workload) (all []*Workload) {
	for i := range m.Etcds {
		if m.Apart(e, &m.Etcds[i]) {
			all = append(all, &m.Etcds[i])
		}
	}
	return all
}

// EtcdFor returns the etcd whose cluster some client URLs lead to; nil if that is unknown. URLs of other
// machines count too if this one has several clusters, since installers give each its own port.
func (m *Machine) EtcdFor(urls []string) *Workload {
	e := m.EtcdAt(urls)
	if e != nil {
		return e
	}
	return m.onlyAtPort(urls, (*Workload).ClientURLs)
}

// EtcdForPeer is EtcdFor for a member's peer URL.
func (m *Machine) EtcdForPeer(peerURL string) *Workload {
	return m.onlyAtPort([]string{peerURL}, func(e *Workload) []string { return e.URLs("listen-peer-urls") })
}

func (m *Machine) onlyAtPort(urls []string, listens func(*Workload) []string) (found *Workload) {
	for i := range m.Etcds {
		e := &m.Etcds[i]
		switch {
		case !SharePort(listens(e), urls):
		case found != nil, len(m.Beside(e)) == 0:
			return nil
		default:
			found = e
		}
	}
	return found
}

// SharePort reports whether a URL of each list has the same port.
func SharePort(a, b []string) bool {
	port := func(raw string) string {
		u, err := url.Parse(raw)
		if err != nil {
			return ""
		}
		return u.Port()
	}
	return slices.ContainsFunc(a, func(x string) bool {
		return port(x) != "" && slices.ContainsFunc(b, func(y string) bool { return port(x) == port(y) })
	})
}

// PrimaryEtcd returns the first of several etcds: that of the API server, or else the one that is named
// "etcd". It is nil if the machine has neither.
func (m *Machine) PrimaryEtcd() *Workload {
	e := m.MainEtcd()
	if e == nil {
		e, _ = m.Named("etcd")
	}
	return e
}

// HasOwnName reports whether an etcd's name selects it. A package's unit has that of kubeadm's pod.
func (m *Machine) HasOwnName(e *Workload) bool {
	named, _ := m.Named(e.Name)
	return named != nil
}
