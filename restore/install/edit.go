package install

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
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

// RenewCertificates prepares the replacement of the expired certificates of Kubernetes, also of those in kubeconfigs.
// They keep their keys and names. except are files that the caller replaces.
func RenewCertificates(m *host.Machine, except []string) (*Edit, error) {
	return prepareEdit(m, except, func(*kit.Kit) kit.RenewOptions { return kit.RenewOptions{Now: time.Now()} })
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
