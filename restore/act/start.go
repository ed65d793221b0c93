package act

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// start lets etcd start on the new data. The next step waits for its cluster, but not for a late member.
func (j *job) start(ctx context.Context) error {
	if err := checkPlaced(j); err != nil {
		return err
	}
	if err := j.launch(ctx, j.etcd); err != nil || !j.isLate(j.Step.Party) {
		return err
	}
	return restored{j}.verify(ctx)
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

func (j *job) stop(ctx context.Context) error { return j.control.Hold(ctx, j.etcd) }
