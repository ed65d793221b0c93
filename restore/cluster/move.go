package cluster

import (
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/address"
	"etcd-steward/restore/install"
)

// Move gives the members the client URLs that they have at their new addresses. A clone forgets the old
// members, so that no step contacts them.
func (b *Basis) Move(to []object.ClusterMember, clone bool) error {
	old := install.HostsOf(b.OldURLs())
	for i := range b.Members {
		m := &b.Members[i]
		m.ClientURLs = nil
		for _, moved := range to {
			if address.SameSet(moved.PeerURLs, m.PeerURLs) {
				m.ClientURLs = moved.ClientURLs
			}
		}
	}
	b.Moved, b.Clone = true, clone
	if !clone {
		return nil
	}
	b.Old = nil
	return install.CheckCloneApart(b.hosts(), old)
}

func (b Basis) hosts() []string {
	urls := b.ClientURLs()
	for _, m := range b.Members {
		urls = append(urls, m.PeerURLs...)
	}
	return install.HostsOf(urls)
}

// Elsewhere returns the URLs that lead neither to loopback nor to the host of a new member.
func (b Basis) Elsewhere(urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(u string) bool {
		if !strings.Contains(u, "://") { // an endpoint needs no scheme
			u = "//" + u
		}
		host := install.HostsOf([]string{u})
		return len(host) == 0 || slices.Contains(b.hosts(), host[0])
	})
}

// rewordForClone corrects the texts of the steps that do less for a clone.
func (d *draft) rewordForClone() {
	for i := range d.plan.Steps {
		switch s := &d.plan.Steps[i]; s.Action {
		case CheckFenced:
			s.Text = "check that no etcd runs on the machines of the clone"
		case Backup:
			s.Text = "finish without a backup: the repository is the original's"
		}
	}
}
