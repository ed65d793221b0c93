package cluster

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// fence stops the control plane, then etcd, and keeps them from starting. Before that, all machines must
// have rebuilt the same data.
func (j *job) fence(ctx context.Context) error {
	if err := compareBuilt(j); err != nil {
		return err
	}
	// A late member may have been restored by hand since. Replacing its log would lose its votes.
	if id, err := j.machine.Whose(j.etcd); err == nil && id.Cluster == uint64(j.basis.ClusterID) {
		return fail.Refused(fmt.Errorf("%s is already a member of the restored cluster", j.etcd.Label()),
			hint.F("nothing is left to do here; check it: {steward health}"))
	}
	if _, err := CheckCanFence(j.machine, j.etcd); err != nil { // the first check may be hours old
		return err
	}
	used, err := j.inUse()
	if err != nil {
		return err
	}
	if err := j.control.Fence(ctx, j.Progress, j.etcd, j.controlPlane(), j.awaitTurnToStop); err != nil {
		return err
	}
	if err := awaitClosed(ctx, j.pace, append(used, j.etcd)); err != nil {
		return err
	}
	j.repeatRecord(ctx)
	j.reportOldEnd()
	return nil
}

// repeatRecord dates the restore after the old cluster's last write, which would make the record of the
// rebuild outdated. A late master's record could explain a further timeline, and an outsider's would
// overwrite one that counts.
func (j *job) repeatRecord(ctx context.Context) {
	r := j.site.Repo
	if r == nil || j.Offline || j.whole.Clone || j.isLate(j.Step.Party) || r.Trust().IsOutsider() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, noteWithin)
	defer cancel()
	if err := timeline.NoteRestore(ctx, r, j.basis.ClusterID, j.basis.NewRevision); err != nil {
		j.Say("the store does not know that the old cluster has ended; if health reports a break, type: %s",
			timeline.AcceptCommand)
	}
}

// unfence lets everything start again that could start before, and starts what ran.
func (j *job) unfence(ctx context.Context) error {
	if err := (restored{j}).awaitStopped(ctx); err != nil {
		return err
	}
	var before found
	if err := j.readFound(&before); err != nil {
		return err
	}
	if before.Disabled { // launch may have enabled it
		if err := j.control.Enable(ctx, j.etcd, false); err != nil {
			return err
		}
	}
	for _, w := range append([]*host.Workload{j.etcd}, j.controlPlane()...) {
		if slices.Contains(before.Held, keyOf(w)) {
			how := control.ReleaseByHand(w)
			if _, err := j.machine.Whose(j.etcd); w == j.etcd && err != nil {
				how = hint.F("{steward restore plan} (without data, it would serve an empty cluster)")
			}
			j.Say("%s was kept from starting before this plan, and stays so; to start it: %s", w.Label(), how)
			continue
		}
		if err := j.control.Release(ctx, w); err != nil {
			return err
		}
		if !slices.Contains(before.Running, keyOf(w)) {
			continue
		}
		if err := j.control.WakeKubelet(ctx, j.Say, w); err != nil {
			return err
		}
		if w.Kind == host.Unit {
			if err := j.control.Begin(ctx, w); err != nil {
				return err
			}
		}
	}
	return nil
}

// launch starts workloads side by side, whatever kept them from starting. One that did not run before, as on
// a machine that was set up from a kit, also starts with the machine from now on.
func (j *job) launch(ctx context.Context, all ...*host.Workload) error {
	var before found
	if err := j.readFound(&before); err != nil {
		return err
	}
	for _, w := range all {
		if err := j.control.Release(ctx, w); err != nil {
			return err
		}
	}
	for _, w := range all {
		if !slices.Contains(before.Running, keyOf(w)) {
			if err := j.control.Enable(ctx, w, true); err != nil { // generated units cannot be enabled
				j.Say("%s may not start with the machine: %v", w.Label(), err)
			}
		}
		if err := j.control.WakeKubelet(ctx, j.Say, w); err != nil {
			return err
		}
		if err := j.control.Begin(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// dialLimit bounds a connection attempt: a machine that is off does not answer at all.
const dialLimit = 2 * time.Second

// checkFenced waits until nothing answers at any address of the old cluster's members. Two of them that were
// left running would be a quorum.
func (j *job) checkFenced(ctx context.Context) error {
	var at, told string
	fenced, err := wait.Until(ctx, j.pace.Poll, j.pace.Silent, func() (_ bool, err error) {
		if at, err = firstAnswering(ctx, slices.Concat(j.basis.OldURLs(), j.basis.ClientURLs())); err != nil {
			return false, err
		}
		// Without a store, every machine checks for itself, and one that has passed starts its etcd.
		isFenced := at == "" || len(restored{j}.running(ctx)) > 0
		if !isFenced && at != told {
			j.Say("waiting until nothing answers at %s, an address of the old cluster", at)
			told = at
		}
		return isFenced, nil
	})
	if fenced || err != nil {
		return err
	}
	return fail.Refused(fmt.Errorf("something still answers at %s, an address of the old cluster", at),
		hint.F("stop etcd on that machine and keep it stopped ({systemctl disable --now etcd}, or move its manifest out of the kubelet's directory), then: {steward restore run}"))
}

// firstAnswering returns the first of the URLs at which something accepts connections; "" if nothing does.
func firstAnswering(ctx context.Context, urls []string) (string, error) {
	open, err := address.Listening(ctx, urls)
	if err != nil || len(open) == 0 {
		return "", err
	}
	return open[0], nil
}

// CheckCanFence returns an error if the etcd or the control plane of a machine could not be kept stopped, or
// not be started as planned. The warnings name lesser risks.
func CheckCanFence(m *host.Machine, etcd *host.Workload) (warnings []string, err error) {
	for _, w := range append([]host.Workload{*etcd}, m.Parts...) {
		if w.Kind != host.StaticPod {
			continue
		}
		if err := w.RefuseCopies(m.CopiesOf(&w)); err != nil {
			return nil, err
		}
	}
	if err := etcd.Changeable(); err != nil {
		return nil, err
	}
	if warnings, err = checkForced(etcd); err != nil {
		return nil, err
	}
	more, err := host.CheckStarters(m, etcd)
	return append(warnings, more...), err
}

// reportFence is CheckCanFence as a part of a step.
func reportFence(j *job) error {
	warnings, err := CheckCanFence(j.machine, j.etcd)
	for _, w := range warnings {
		term.Warn(j.Say, "%s", w)
	}
	return err
}

// awaitClosed waits until nothing listens on the ports of stopped workloads. It finds processes that were
// started by hand, or that outlive their unit.
func awaitClosed(ctx context.Context, pace Pace, stopped []*host.Workload) error {
	var urls []string
	for _, w := range stopped {
		if w.Program == "etcd" {
			urls = append(urls, w.ClientURLs()...)
		} else {
			urls = append(urls, host.ControlPlaneURL(w))
		}
	}
	at, err := awaitSilence(ctx, pace, urls)
	if err != nil || at == "" {
		return err
	}
	u, err := url.Parse(at)
	if err != nil {
		return err
	}
	return fail.Refused(fmt.Errorf("%s is still open after etcd and the control plane were stopped", u.Host),
		hint.F("stop the process that {ss -ltnp} sport = :%s shows, then: {steward restore run}", u.Port()))
}

// awaitSilence waits until none of the URLs accepts connections. If that takes too long, it returns one that
// does.
func awaitSilence(ctx context.Context, pace Pace, urls []string) (at string, err error) {
	_, err = wait.Until(ctx, pace.Poll, pace.Silent, func() (_ bool, err error) {
		at, err = firstAnswering(ctx, urls)
		return at == "", err
	})
	if err != nil {
		return "", err
	}
	return at, nil
}
