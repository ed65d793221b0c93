package change

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/membership/quorum"
)

// promote makes the learner a voter, once etcd agrees that it has caught up and every voter is up.
func (j *job) promote(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	r := j.retry("promoting the learner", j.pace.Promote, j.survey)
	for r.next(ctx) {
		m, err := j.learner(r.cluster)
		if err != nil || !m.Learner {
			return err
		}
		if r.err = r.cluster.Allow(quorum.Step{Kind: quorum.Promote, ID: uint64(m.ID)}); r.err != nil {
			continue
		}
		_, r.err = j.leaderFirst(r.cluster).MemberPromote(ctx, &pb.MemberPromoteRequest{ID: uint64(m.ID)})
		if final(r.err, rpctypes.ErrMemberNotLearner) {
			break
		}
	}
	return r.err
}
