package cluster

import (
	"context"
	"fmt"
	"slices"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/wait"
)

// resume starts the API server, waits until it is ready, and starts the rest of the control plane. A
// controller manager that starts earlier is denied access, and exits.
//
// It then restarts the kubelet, whose caches are of the old data. An earlier restart would add to the outage,
// and a later one would make the new pods unready again.
func (j *job) resume(ctx context.Context) error {
	all, err := j.inUse()
	if err != nil || len(all) == 0 {
		return err
	}
	for ; len(all) > 0 && all[0].Program == "kube-apiserver"; all = all[1:] {
		if err := j.launch(ctx, all[0]); err != nil {
			return err
		}
		if err := j.awaitReady(ctx, all[0]); err != nil {
			return err
		}
	}
	if err := j.launch(ctx, all...); err != nil {
		return err
	}
	_, err = j.control.RestartKubelet(ctx)
	return err
}

// inUse returns the parts of the control plane that are to run: of several for one program, those that ran
// before. A unit that was left over beside a static pod stays stopped.
func (j *job) inUse() (all []*host.Workload, err error) {
	var before found
	if err := j.readFound(&before); err != nil {
		return nil, err
	}
	ran := func(w *host.Workload) bool { return slices.Contains(before.Running, keyOf(w)) }
	for _, w := range j.controlPlane() {
		if ran(w) || !slices.ContainsFunc(j.machine.Part(w.Program), ran) {
			all = append(all, w)
		}
	}
	return all, nil
}

// awaitReady waits until the API server of this machine is ready. A virtual address could lead to another
// one.
func (j *job) awaitReady(ctx context.Context, w *host.Workload) error {
	var gate host.ReadyPoller
	err := wait.Retry{
		Every: j.pace.Poll / 4, Limit: j.pace.Ready,
		Report: func(why error) { j.Progress("waiting for %s: %v", w.Label(), why) },
		GiveUp: func(why error) error {
			return fail.Hint(fmt.Errorf("%s is not ready after %v: %w", w.Label(), j.pace.Ready, why),
				hint.F("check its log (journalctl, or /var/log/pods), then: {steward restore run}"))
		},
	}.Do(ctx, func() (bool, error) { return false, gate.Ask(ctx, j.machine, w) })
	if err == nil {
		j.Progress("%s is ready", w.Label())
	}
	return err
}
