package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// Without a store, machines learn of each other's progress from etcd. A member that names the new cluster ID
// has passed the fence. The test write in the history shows that the first machine has verified the cluster.

// resumedKey has the plan's ID from when a machine starts its control plane without the store, until the
// store knows of that.
const resumedKey = "etcd-steward/restore-resumed"

// markerTries bounds the questions for resumedKey. A cluster that never answers is a reason to roll back.
const markerTries = 3

// running returns the names of the members that run on the restored data.
func (j restored) running(ctx context.Context) (names []string) {
	for _, m := range j.basis.Members {
		if j.runs(ctx, m) {
			names = append(names, m.Name)
		}
	}
	return names
}

func (j restored) runs(ctx context.Context, m Member) bool {
	conf, err := host.PeerTLS(j.machine, j.etcd, j.member.PeerURLs[0])
	if err != nil {
		return false // only a single member is restored without a peer certificate
	}
	id, _, err := probe.Greet(ctx, m.PeerURLs[0], conf, dialLimit)
	return err == nil && id == uint64(j.basis.ClusterID)
}

func (j restored) quorumRuns(ctx context.Context) bool {
	return len(j.running(ctx)) > len(j.basis.Members)/2
}

var errNotPrepared = errors.New("the first master has not verified it yet")

// findTestWrite searches the history from a revision on, which it advances. It returns errNotPrepared if the
// test key was never written. A compacted history means that clients have used the cluster.
func (j restored) findTestWrite(ctx context.Context, kv pb.KVClient, from *int64) error {
	ask := &pb.RangeRequest{Key: []byte(testKey), Serializable: true}
	now, err := kv.Range(ctx, ask)
	if err != nil {
		return err
	}
	for ; *from <= now.GetHeader().GetRevision(); *from++ {
		ask.Revision = *from
		got, err := kv.Range(ctx, ask)
		if isCompacted(err) || j.hasPlanID(got) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return errNotPrepared
}

func (j restored) hasPlanID(r *pb.RangeResponse) bool {
	return len(r.GetKvs()) > 0 && string(r.GetKvs()[0].GetValue()) == j.Plan.ID
}

// awaitPrepared waits until the first machine has verified and prepared the cluster, and sets resumedKey.
func (j restored) awaitPrepared(ctx context.Context) error {
	from := int64(j.basis.NewRevision) + 1
	err := j.retry(ctx, "the restored cluster", func() error {
		return j.withKV(ctx, func(kv pb.KVClient) error {
			err := j.findTestWrite(ctx, kv, &from)
			if err == nil {
				_, err = kv.Put(ctx, &pb.PutRequest{Key: []byte(resumedKey), Value: []byte(j.Plan.ID)})
			}
			return err
		})
	})
	return fail.Hint(err, hint.F("type on every master, also here: {steward restore run}"))
}

// checkRollback refuses a rollback if another machine may have started its control plane. A machine whose
// own etcd cannot be detected does not block it.
func (s *Site) checkRollback(ctx context.Context, t *plan.Task) (err error) {
	used := false
	_ = s.onCluster(func(j restored, ctx context.Context) error {
		used, err = j.mayBeUsed(ctx)
		return nil
	})(ctx, t)
	if used {
		err = fail.Refused(errors.New("the restored cluster is verified, and API servers may have used it"),
			hint.F("finish the restore: {steward restore run}"))
	}
	return err
}

// mayBeUsed asks the restored cluster what the plan's state does not tell. With the store, that is only
// whether a machine has resumed without it. Without the store, a quorum that runs must answer.
func (j restored) mayBeUsed(ctx context.Context) (used bool, err error) {
	if !j.Offline {
		for range markerTries {
			if j.withKV(ctx, func(kv pb.KVClient) error {
				got, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(resumedKey), Serializable: true})
				used = j.hasPlanID(got)
				return err
			}) == nil || !j.quorumRuns(ctx) {
				break
			}
		}
		return used, context.Cause(ctx)
	}
	from := int64(j.basis.NewRevision) + 1
	err = j.retry(ctx, "an answer of the restored cluster", func() error {
		err := j.withKV(ctx, func(kv pb.KVClient) error { return j.findTestWrite(ctx, kv, &from) })
		used = err == nil
		if used || errors.Is(err, errNotPrepared) || !j.quorumRuns(ctx) {
			return nil
		}
		return err
	})
	return used, fail.Hint(err,
		"if no API server has started, stop etcd on all masters, and repeat the command")
}

// awaitStopped waits until no member runs on the restored data: API servers must not reach both clusters.
func (j restored) awaitStopped(ctx context.Context) error {
	err := j.retry(ctx, "the rollback of the other masters", func() error {
		if names := j.running(ctx); len(names) > 0 {
			return fmt.Errorf("%s still runs on the restored data", names[0])
		}
		return nil
	})
	return fail.Hint(err, hint.F("type on every master, also here: {steward restore rollback}"))
}

// retry waits until check succeeds, and says from time to time what it waits for.
func (j restored) retry(ctx context.Context, what string, check func() error) error {
	err := wait.Retry{
		Every: j.pace.Poll, Limit: j.pace.Agree,
		Report: func(why error) { j.Progress("waiting for %s: %v", what, why) },
		GiveUp: func(why error) error { return fmt.Errorf("gave up waiting for %s: %w", what, why) },
	}.Do(ctx, func() (bool, error) { return false, check() })
	return cmp.Or(err, context.Cause(ctx))
}
