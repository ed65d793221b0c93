package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/wait"
)

// start lets etcd start on the new data. The next step waits for its cluster, but not for a late member.
func (j *job) start(ctx context.Context) error {
	if err := checkPlaced(j); err != nil {
		return err
	}
	for _, w := range j.controlPlane() { // a slow container runtime may have started one after the fence
		pid, err := j.control.Running(ctx, w)
		if err == nil && pid != 0 {
			err = j.control.Hold(ctx, w)
		}
		if err != nil {
			return err
		}
	}
	j.awaitTurnToStart(ctx)
	if err := j.launchEtcd(ctx); err != nil || !j.isLate(j.Step.Party) {
		return err
	}
	return restored{j}.verify(ctx)
}

// opensWithin bounds the wait for etcd to open its database. A slower start is left to the next step.
const opensWithin = 15 * time.Second

// launchEtcd returns once etcd has got past its flags, files and ports. Only this machine can read why it has
// not, and the other machines would wait for a leader.
func (j *job) launchEtcd(ctx context.Context) error {
	began := time.Now()
	err := j.launch(ctx, j.etcd)
	if err != nil || j.control.Diagnose == nil {
		return explainStart(err)
	}
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	_, err = wait.Until(ctx, j.pace.Poll/10, opensWithin, func() (bool, error) {
		pid, _ := disk.Holder(dirs[0]) // then it waits to the end
		return pid != 0, j.control.CheckStart(ctx, j.etcd, began)
	})
	return explainStart(err)
}

// explainStart adds the ways out to the error of a start. It returns nil for nil.
func explainStart(err error) error {
	return fail.Hint(err, hint.Join("; ", fail.AdviceOf(err),
		hint.F("then run the same command again; the old state comes back with: {steward restore rollback}")))
}

// checkPlaced refuses data that do not belong to the restored cluster.
func checkPlaced(j *job) error {
	id, err := j.machine.Whose(j.etcd)
	if j.basis.Empty() && errors.Is(err, host.ErrNoIdentity) {
		return nil
	}
	if err != nil {
		return err
	}
	if id.Cluster != uint64(j.basis.ClusterID) {
		return fail.Refused(fmt.Errorf("the data of %s belong to cluster %x, not to the restored one, %s",
			j.etcd.Label(), id.Cluster, j.basis.ClusterID), hint.F("{steward restore rollback}"))
	}
	return nil
}

// noteWithin bounds a write that a plan can do without.
const noteWithin = 10 * time.Second

// stop undoes the start. A daemon may have backed the restored cluster up, so the store must learn that a
// person has given that cluster up.
func (j *job) stop(ctx context.Context) error {
	err := j.control.Hold(ctx, j.etcd)
	if err != nil || j.site.Repo == nil {
		return err
	}
	noting, cancel := context.WithTimeout(ctx, noteWithin)
	defer cancel()
	err = timeline.NoteRollback(noting, j.site.Repo, j.basis.ClusterID)
	if err != nil {
		j.Say("the store does not know of this rollback; if health reports a break, type: %s",
			timeline.AcceptCommand)
	}
	return nil
}
