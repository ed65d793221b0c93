package act

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/etcdtls"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
)

// Without a store, machines learn of each other's progress from etcd. A member that names the new cluster ID
// has passed the fence. The test write in the history shows that the first machine has verified the cluster.

// firstRunning returns the name of a member that runs on the restored data; "" if none answers.
func (j restored) firstRunning(ctx context.Context) string {
	conf, err := etcdtls.Peer(j.machine, j.etcd, j.member.PeerURLs[0])
	if err != nil {
		return "" // only a single member gets here without a peer certificate
	}
	for _, m := range j.basis.Members {
		id, _, err := probe.Greet(ctx, m.PeerURLs[0], conf, dialLimit)
		if err == nil && id == uint64(j.basis.ClusterID) {
			return m.Name
		}
	}
	return ""
}

var errNotPrepared = errors.New("the first master has not verified it yet")

// findTestWrite searches the history from a revision on, which it advances. It returns errNotPrepared if the
// test key was never written. A compacted history means that clients have used the cluster.
func (j restored) findTestWrite(ctx context.Context, from *int64) error {
	ctx, cancel := context.WithTimeout(ctx, j.pace.Silent)
	defer cancel()
	conn, err := j.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	kv, ask := pb.NewKVClient(conn), &pb.RangeRequest{Key: []byte(testKey), Serializable: true}
	now, err := kv.Range(ctx, ask)
	if err != nil {
		return err
	}
	for ; *from <= now.GetHeader().GetRevision(); *from++ {
		ask.Revision = *from
		got, err := kv.Range(ctx, ask)
		if isCompacted(err) || len(got.GetKvs()) > 0 && string(got.GetKvs()[0].GetValue()) == j.Plan.ID {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return errNotPrepared
}

// awaitPrepared waits until the first machine has verified and prepared the cluster.
func (j restored) awaitPrepared(ctx context.Context) error {
	from := int64(j.basis.NewRevision) + 1
	err := j.retry(ctx, "the restored cluster", func() error { return j.findTestWrite(ctx, &from) })
	return fail.Hint(err, "type on every master, also here: steward restore run --offline")
}

// checkUnused refuses a rollback if another machine may have started its control plane.
func (j restored) checkUnused(ctx context.Context) error {
	from := int64(j.basis.NewRevision) + 1
	if j.Phase == plan.RollingBack || j.findTestWrite(ctx, &from) != nil {
		return context.Cause(ctx)
	}
	return fail.Refused(errors.New("the restored cluster is verified, and API servers may have used it"),
		"finish the restore: steward restore run")
}

// awaitStopped waits until no member runs on the restored data: API servers must not reach both clusters.
func (j restored) awaitStopped(ctx context.Context) error {
	err := j.retry(ctx, "the rollback of the other masters", func() error {
		if name := j.firstRunning(ctx); name != "" {
			return fmt.Errorf("%s still runs on the restored data", name)
		}
		return nil
	})
	return fail.Hint(err, "type on every master, also here: steward restore rollback")
}

// retry waits until check succeeds, and says from time to time what it waits for.
func (j restored) retry(ctx context.Context, what string, check func() error) error {
	began, told := time.Now(), time.Now()
	for why := check(); why != nil; why = check() {
		if time.Since(began) > j.pace.Agree {
			return fmt.Errorf("gave up waiting for %s: %w", what, why)
		}
		if time.Since(told) > sayEvery {
			j.Say("waiting for %s: %v", what, why)
			told = time.Now()
		}
		if err := probe.Pause(ctx, j.pace.Poll); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
