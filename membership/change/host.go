package change

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/certfile"
)

// Host is the machine on which a member is, or is to be.
type Host struct {
	Machine *host.Machine
	Control *control.Control
	// Daemon tells which files stewardd uses.
	Daemon certfile.DaemonClusters
	// Etcd is the name of the etcd that is meant; "": the only one.
	Etcd string
	// SetAside allows stopping an etcd of another cluster, and renaming existing data that are not known to
	// be the removed member's.
	SetAside bool
	// Image is what a new static pod runs; "" if a manifest exists, or if etcd is a unit.
	Image string
}

// now returns the machine as it is set up now, as an earlier step may have changed it. It is a copy, since a
// machine can execute two parts of a plan at once.
func (h *Host) now() *Host {
	fresh := *h
	fresh.Machine = host.Detect(h.Machine.Root)
	if h.Control != nil {
		control := *h.Control
		control.Machine, fresh.Control = fresh.Machine, &control
	}
	return &fresh
}

// detect returns the machine as it is now, with its etcd; nil if none is set up.
func (h *Host) detect() (*Host, *host.Workload, error) {
	h = h.now()
	if len(h.Machine.Etcds) == 0 {
		return h, nil, nil
	}
	e, err := h.Machine.Etcd(h.Etcd)
	return h, e, err
}

// isMember reports whether an etcd is set up as a member: by its name, or by the peer URL that it advertises.
func isMember(e *host.Workload, m membership.Spec) bool {
	if e == nil {
		return false
	}
	advertised := e.URLs("initial-advertise-peer-urls")
	return slices.ContainsFunc(advertised, func(u string) bool { return address.In(m.PeerURLs, u) }) ||
		m.Name != "" && e.Member() == m.Name
}

// Is reports whether the etcd of this machine is a member's.
func (h *Host) Is(m membership.Spec) bool {
	_, e, err := h.detect()
	return err == nil && isMember(e, m)
}

// Like returns what a new member should have in common with this machine's etcd, or nil if that is not in the
// cluster.
func (h *Host) Like(v *probe.View) *control.Template {
	h, e, err := h.detect()
	if err != nil || e == nil {
		return nil
	}
	c, err := membership.Read(v)
	if err != nil || !slices.ContainsFunc(c.Specs(), func(m membership.Spec) bool { return isMember(e, m) }) {
		return nil
	}
	if e.Bare() && len(c.Members) > 1 {
		return nil // a package's etcd with a member's name: a copy of it would demand no client certificates
	}
	return control.NewTemplate(h.Machine, e)
}

// NeedsKit reports whether the new member's machine lacks files that the plan does not bring: those of a
// Kubernetes node, or certificates that no step signs. One that replaces a master at its address is to become
// such a node again. Any other one may get only etcd.
func (h *Host) NeedsKit(ctx context.Context, p *plan.Plan, b membership.Basis) bool {
	h, e, err := h.detect()
	if err != nil || h.Machine.HasMember() || b.Adds == nil {
		return false
	}
	isPod := b.Like != nil && b.Like.Kind == host.StaticPod
	if _, err := h.wanted(b, "", e); errors.Is(err, control.ErrNoPKI) {
		_, signs := p.Step(membership.ActionSignCertificates)
		returns := address.In(b.Removed().PeerURLs, b.Adds.PeerURL)
		if !signs || returns && (isPod || h.Machine.Kubelet != nil) {
			return true
		}
	}
	return isPod && !kubeletStaysUp(ctx, h.Machine)
}

// checkRemovedData returns an error if the data of an etcd are not the removed member's. A name and a URL can
// be reused, as by a member that was removed and added again; the IDs in the WAL cannot. Without readable
// data, there is nothing to protect.
func (h *Host) checkRemovedData(e *host.Workload, b membership.Basis, hint string) error {
	id, err := h.Machine.Whose(e)
	switch {
	case errors.Is(err, host.ErrNoIdentity):
		return nil
	case err != nil:
		return err
	case id == identity(b, b.Removes):
		return nil
	}
	return fail.Refused(fmt.Errorf(
		"the data of %s are those of member %x of cluster %x, and the plan removes member %x of cluster %x",
		e.Name, id.Member, id.Cluster, uint64(b.Removes), uint64(b.ClusterID)), hint)
}

// dirs returns the data directory, and that of the WAL if it has its own.
func (h *Host) dirs(e *host.Workload) ([]string, error) {
	all, err := e.DataDirs()
	for i, dir := range all {
		all[i] = h.Machine.Path(dir)
	}
	return all, err
}

// suffix returns the suffix of the data that a plan renames: always the same, and no other plan's.
func suffix(p *plan.Plan) string {
	return disk.AsideSuffix(p.Made) + "-" + p.ID[max(0, len(p.ID)-6):]
}

// renameData renames the data directories that are not empty, and returns their new names.
func (h *Host) renameData(t *plan.Task, e *host.Workload, suffix string, why disk.Reason,
) (all []string, err error) {
	dirs, err := h.dirs(e)
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		if used, err := inUse(dir); err != nil {
			return all, err
		} else if !used {
			continue
		}
		to, moved, err := disk.SetAside(dir, suffix, why)
		if err != nil {
			return all, err
		}
		if moved {
			t.Say("renamed %s to %s", dir, to)
			all = append(all, to)
		}
	}
	return all, nil
}

// inUse reports whether a directory exists and is not empty.
func inUse(dir string) (bool, error) {
	f, err := disk.Inspect(dir)
	return f.Exists && !f.Empty, err
}
