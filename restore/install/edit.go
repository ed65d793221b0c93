package install

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/kit"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/restore/datadir"
)

// rootKubeconfig is a copy of admin.conf that kubeadm tells people to make, and never renews.
const rootKubeconfig = "/root/.kube/config"

// An Edit is a prepared change of this machine's files.
type Edit struct {
	*Plan
	// Unsigned are certificates that need a replacement, and whose CA's key is not on this machine.
	Unsigned []string

	machine *host.Machine
	uses    []kit.Use
}

// prepareEdit plans to write what change makes of the machine's files, except for some.
func prepareEdit(m *host.Machine, except []string, change func(*kit.Kit) kit.RenewOptions) (*Edit, error) {
	if err := m.Refuse(host.Other); err != nil {
		return nil, err
	}
	o := kit.Options{CAKeys: true}
	if m.Tree().Exists(rootKubeconfig) {
		o.Paths = []string{rootKubeconfig}
	}
	k, err := kit.Collect(m, o)
	if err != nil {
		return nil, err
	}
	before := kit.Kit{Entries: slices.Clone(k.Entries)}
	renewals, err := k.Renew(change(k))
	if err != nil {
		return nil, err
	}
	e := &Edit{machine: m, uses: k.Uses}
	for _, r := range renewals {
		if r.Request != "" && !slices.Contains(except, r.Path) {
			e.Unsigned = append(e.Unsigned, r.Path)
		}
	}
	edited := slices.DeleteFunc(k.Entries, func(now kit.Entry) bool {
		was := before.Find(now.Path)
		return was == nil || bytes.Equal(was.Data, now.Data) || slices.Contains(except, now.Path) ||
			strings.HasPrefix(now.Path, kit.RequestDir+"/")
	})
	e.Plan, err = PrepareEdits(edited, m, time.Now())
	return e, err
}

// RenewCertificates prepares the replacement of the expired certificates of Kubernetes, also of those in
// kubeconfigs. They keep their keys and names. except are files that the caller replaces.
func RenewCertificates(m *host.Machine, except []string) (*Edit, error) {
	return prepareEdit(m, except, func(*kit.Kit) kit.RenewOptions {
		return kit.RenewOptions{Now: time.Now()}
	})
}

// Paths returns the files that the edit replaces.
func (e *Edit) Paths() (all []string) {
	for _, f := range e.Files {
		all = append(all, f.Path)
	}
	return all
}

// Concerns reports whether a program reads a file that the edit replaces.
func (e *Edit) Concerns(w *host.Workload) bool {
	return slices.ContainsFunc(e.Paths(), func(file string) bool {
		isUse := func(u kit.Use) bool { return u.Path == file && u.Workload == w.Name }
		// The kubelet reaches its certificate through a kubeconfig and a link.
		return w == e.machine.Kubelet && strings.HasPrefix(file, "/var/lib/kubelet/") ||
			slices.ContainsFunc(e.uses, isUse)
	})
}

// RestartKubelet restarts it, and waits until it has started the machine's etcds.
func RestartKubelet(ctx context.Context, m *host.Machine, say func(string, ...any)) error {
	if m.Kubelet == nil || m.Kubelet.Kind != host.Unit {
		return nil
	}
	say("restarting the kubelet")
	control := control.New(m)
	err := control.Relaunch(ctx, m.Kubelet, say, nil)
	for i := 0; err == nil && i < len(m.Etcds); i++ {
		if m.Etcds[i].Kind == host.StaticPod {
			say("waiting for the kubelet to start %s", m.Etcds[i].Name)
			err = control.Start(ctx, &m.Etcds[i])
		}
	}
	return err
}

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

// RestartStaleControlPlane restarts the parts of the control plane that are older than their kubeconfigs.
// They read those only once, and the kubelet replaces a pod only if its manifest has changed.
func RestartStaleControlPlane(ctx context.Context, m *host.Machine, say func(string, ...any)) error {
	control := control.New(m)
	for i := range m.Parts {
		w := &m.Parts[i]
		pid, err := control.Running(ctx, w)
		if err == nil && pid > 0 && predatesKubeconfig(m, w, pid) {
			say("restarting %s, whose kubeconfig has changed", w.Name)
			err = control.Relaunch(ctx, w, say, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func predatesKubeconfig(m *host.Machine, w *host.Workload, pid int) bool {
	file, err := w.HostPath(w.Value("kubeconfig"))
	if err != nil || w.Value("kubeconfig") == "" {
		return false
	}
	info, err := os.Stat(m.Path(file))
	if err != nil {
		return false
	}
	started, err := m.StartedAt(pid)
	return err == nil && started.Before(info.ModTime())
}
