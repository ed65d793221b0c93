package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// isStray reports whether the etcd of a new member's machine has the data of another cluster. A package
// starts such an etcd, and so does kubeadm's first manifest on an empty disk. e can be nil.
func (h *Host) isStray(e *host.Workload, b membership.Basis) bool {
	if e == nil || b.Adds == nil {
		return false
	}
	id, err := h.Machine.Whose(e)
	if err != nil || !leadsHere(b.Adds.PeerURL) {
		return false
	}
	if membership.ID(id.Cluster) != b.ClusterID {
		return true
	}
	// All etcds with default settings have the same IDs, and so has a cluster that grew from one.
	twin := b.Member(membership.ID(id.Member))
	return e.Bare() && !address.IsLoopback(b.Adds.PeerURL) &&
		(twin.ID == b.Removes || !slices.ContainsFunc(twin.PeerURLs, leadsHere))
}

func leadsHere(raw string) bool { return address.CheckHere(raw) == nil }

// withoutStray drops the endpoints of a stray etcd, which steward detects as this machine's. h can be nil.
func (h *Host) withoutStray(b membership.Basis, endpoints []string) []string {
	if h == nil || b.Adds == nil {
		return endpoints
	}
	h, e, err := h.detect()
	if err != nil || !h.isStray(e, b) {
		return endpoints
	}
	return slices.DeleteFunc(slices.Clone(endpoints), func(u string) bool {
		return e.Serves([]string{u}) || address.IsHere(u) && hasPortOf(e, u)
	})
}

// hasPortOf reports whether an etcd listens at the port of a URL.
func hasPortOf(e *host.Workload, raw string) bool {
	own := slices.Concat(e.URLs("listen-peer-urls"), e.URLs("listen-client-urls"))
	return host.SharePort(own, []string{raw})
}

// mayStopStray returns a refusal unless the stray etcd is unused, or a person gives it up.
func (l *local) mayStopStray(ctx context.Context) error {
	if err := l.refuseOtherCluster(ctx); err != nil {
		return err
	}
	if l.SetAside || l.isUnused(ctx) {
		return nil
	}
	dir, err := l.etcd.DataDir()
	if err != nil {
		return err
	}
	what := fmt.Sprintf("%s on this machine has the data of another cluster in %s", l.etcd.Name, dir)
	if s := l.site; s.Ask != nil && !s.strayAsked {
		s.strayAsked, s.strayMayGo = true, s.Ask(ctx, what+". Stop it, and rename its data?")
	}
	if l.site.strayMayGo {
		return nil
	}
	return fail.Refused(errors.New(what), "if it is not needed, add --set-aside to stop it and rename its data")
}

// servesOtherCluster reports whether an etcd is set up as a member at other ports than a new member's. Both
// could then run on this machine, as kubespray's main etcd and its etcd for events do. Without a peer URL of
// its own, an etcd has no port that other members could reach. e can be nil.
func servesOtherCluster(e *host.Workload, b membership.Basis) bool {
	return e != nil && b.Adds != nil && e.Settings["listen-peer-urls"].Value != "" &&
		!isMember(e, b.Removed()) && !host.SharePort(e.URLs("listen-peer-urls"), []string{b.Adds.PeerURL})
}

// refuseOtherCluster keeps a running member of another cluster from being taken over, whatever the flags say.
func (l *local) refuseOtherCluster(ctx context.Context) error {
	if !servesOtherCluster(l.etcd, l.basis) {
		return nil
	}
	process, err := l.Control.Process(ctx, l.etcd)
	if err != nil || process == "" {
		return err
	}
	members := slices.Sorted(maps.Keys(l.etcd.InitialCluster()))
	if len(members) == 0 {
		members = []string{l.etcd.Member()}
	}
	return fail.Refused(
		fmt.Errorf("%s is a running member of another cluster (%s), and cannot become %s", l.etcd.Name,
			strings.Join(members, ", "), l.basis.Adds.Name),
		hint.F("give %s a unit and settings of its own, as on the other masters, and name it with --etcd NAME",
			l.basis.Adds.Name))
}

// isUnused reports whether this machine's etcd runs without a cluster's settings, and never had a key.
func (l *local) isUnused(ctx context.Context) bool {
	if pid, err := l.Control.Running(ctx, l.etcd); err != nil || pid <= 0 || !l.etcd.Bare() {
		return false
	}
	v, err := probe.Look(ctx, probe.Access{Endpoints: l.etcd.URLs("listen-client-urls"), Timeout: callLimit},
		probe.Options{GivenOnly: true, Metrics: true})
	return err == nil && slices.ContainsFunc(v.Answering(),
		func(a *probe.Answer) bool { return a.Revision == 1 && len(a.Members) == 1 && !a.MayHaveV2Keys() })
}

// clearStray stops a stray etcd, if there is one, and returns the new names of its data.
func (l *local) clearStray(ctx context.Context) ([]string, error) {
	if !l.isStray(l.etcd, l.basis) {
		return nil, nil
	}
	if err := l.mayStopStray(ctx); err != nil {
		return nil, err
	}
	l.Say("stopping %s, which is not a member of this cluster", l.etcd.Name)
	if err := l.Control.Hold(ctx, l.etcd); err != nil {
		return nil, err
	}
	why := disk.Unused
	if l.SetAside || l.site.strayMayGo {
		why = disk.Accepted
	}
	return l.renameData(l.Task, l.etcd, suffix(l.Plan), why)
}

// ClearStray stops an etcd of another cluster on the new machine of a plan, and renames its data. The plan
// does so itself, but too late for a node kit.
func (s *Site) ClearStray(ctx context.Context, p *plan.Plan, say func(format string, a ...any)) error {
	t := &plan.Task{Plan: p}
	t.SayTo(func(line string) { say("%s", line) })
	return s.doHere(host.Add, func(l *local, ctx context.Context) error {
		_, err := l.clearStray(ctx)
		return err
	})(ctx, t)
}
