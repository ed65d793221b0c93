package install

import (
	"net"
	"net/netip"
	"net/url"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/kit"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/restore/datadir"
)

// A NewAddress describes a cluster's only member, whose etcd cannot start because its machine has lost the
// address in its settings.
type NewAddress struct {
	Old string
	// PeerURL has the machine's present address; ADDRESS if it has several, or none.
	PeerURL string
}

// FindNewAddress returns nil for any other etcd.
func FindNewAddress(m *host.Machine, e *host.Workload) *NewAddress {
	for _, raw := range e.URLs("listen-peer-urls") {
		u, err := url.Parse(raw)
		if err != nil {
			continue
		}
		old, err := netip.ParseAddr(u.Hostname())
		if err != nil || old.IsUnspecified() || address.IsHere(raw) || !isOnlyMember(m, e) {
			continue
		}
		u.Host = net.JoinHostPort(onlyAddressLike(old), u.Port())
		return &NewAddress{Old: old.String(), PeerURL: u.String()}
	}
	return nil
}

func isOnlyMember(m *host.Machine, e *host.Workload) (only bool) {
	dir, err := e.DataDir()
	if err != nil {
		return false
	}
	err = dbfile.Read(datadir.DBPath(m.Path(dir)), func(f *dbfile.File) error {
		raft, err := f.Raft()
		only = len(raft.Members) == 1
		return err
	})
	return only && err == nil
}

func onlyAddressLike(old netip.Addr) string {
	var found []string
	own, _ := net.InterfaceAddrs() // without them, a person fills the address in
	for _, a := range own {
		p, err := netip.ParsePrefix(a.String())
		if err == nil && p.Addr().IsGlobalUnicast() && p.Addr().Is4() == old.Is4() {
			found = append(found, p.Addr().String())
		}
	}
	if len(found) != 1 {
		return "ADDRESS"
	}
	return found[0]
}

// Readdress prepares the replacement of an address in all files of etcd and the control plane, and new
// certificates for those that name it.
func Readdress(m *host.Machine, from, to string) (*Edit, error) {
	return prepareEdit(m, nil, func(k *kit.Kit) kit.RenewOptions {
		hosts := &AddressMap{Hosts: map[string]string{from: to}}
		same := TargetMachine{Map: hosts, OldHost: k.Host, NewHost: k.Host}
		_, _ = same.Rewrite(k) // its error names other addresses, which are still right here
		return kit.RenewOptions{Now: time.Now(), Rename: same.Rename}
	})
}
