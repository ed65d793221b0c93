package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

const (
	promoteEvery = 3 * time.Second
	promoteLimit = time.Minute
)

// promoteLearners gives a vote to the members that `steward member start` has added, until loop ends.
func (c *cluster) promoteLearners(loop context.Context) {
	log, said := c.log.With("job", "promote"), ""
	for wait.Sleep(loop, promoteEvery) == nil {
		ctx, cancel := context.WithTimeout(loop, promoteLimit)
		name, err := c.promoteOne(ctx)
		cancel()
		switch {
		case name == "" || loop.Err() != nil:
			said = ""
		case err == nil:
			log.Info("learner promoted", "member", name)
		case err.Error() != said:
			said = err.Error()
			log.Info("learner not promoted yet", "member", name, "reason", err)
		}
	}
}

// promoteOne returns "" if no learner has started.
func (c *cluster) promoteOne(ctx context.Context) (name string, err error) {
	v, err := probe.Look(ctx, c.etcd.Access, probe.Options{})
	if err != nil {
		return "", err
	}
	for _, m := range v.Agreed().Members {
		if !m.Learner || m.Name == "" {
			continue
		}
		name = m.Name
		err = checkCaughtUp(v, m.ID)
		if err == nil {
			err = c.checkListed(ctx, v.Agreed().ClusterID, m.ID)
		}
		if err == nil {
			return name, c.promote(ctx, v, m.ID)
		}
	}
	return name, err
}

// checkCaughtUp is stricter than etcd, which is content with nine tenths of the log.
func checkCaughtUp(v *probe.View, id uint64) error {
	leader, learner := v.ByID(v.Agreed().Leader), v.ByID(id)
	switch {
	case leader == nil || !leader.Quorum:
		return errors.New("no leader with a quorum answers")
	case learner == nil || learner.ClusterID != leader.ClusterID:
		return errors.New("it does not answer")
	case learner.Behind(leader) > 0:
		return errors.New("it is catching up")
	case probe.SidesOf(v).IsSplit():
		return errors.New("the members do not have the same data")
	}
	return nil
}

// checkListed keeps a member from voting that the store does not know. A first member that has lost its disk
// asks only those that it knows, and would found a second cluster beside it.
func (c *cluster) checkListed(ctx context.Context, cluster, member uint64) error {
	inv, err := timeline.InventoryOfBackups(ctx, c.repo.Repo)
	if err != nil {
		return err
	}
	history, err := inv.WholeHistory(ctx)
	switch {
	case err != nil:
		return err
	case !history.Lists(object.ClusterID(cluster), member):
		return errors.New("the store does not list it")
	case c.readPause(ctx, firstPauseLimit):
		return errPaused
	}
	current, err := planstore.Open(c.repo.Repo, c.spool, func(string, ...any) {}).Current(ctx)
	if err == nil && current.Open {
		return fmt.Errorf("plan %s is open", current.ID)
	}
	return err
}

func (c *cluster) promote(ctx context.Context, v *probe.View, id uint64) error {
	conn, err := probe.Dial(ctx, c.etcd.Access, v, v.Agreed().Leader)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the answer has arrived
	_, err = pb.NewClusterClient(conn).MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
	return err
}
