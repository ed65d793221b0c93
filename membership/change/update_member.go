package change

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/internal/address"
)

// updateMember tells the cluster the new peer URLs of a member.
func (j *job) updateMember(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	return j.setPeerURLs(ctx, j.basis.Updates.PeerURLs)
}

// restoreURLs tells it the old ones again.
func (j *job) restoreURLs(ctx context.Context) error {
	m := j.basis.Updated()
	if m.ID == 0 {
		return fmt.Errorf("plan %s lacks the member that it updates", j.Plan.ID)
	}
	j.isUndoing = true
	return j.setPeerURLs(ctx, m.PeerURLs)
}

func (j *job) setPeerURLs(ctx context.Context, urls []string) error {
	r := j.retry("updating the peer URL", j.pace.Add, j.survey)
	for r.next(ctx) {
		m, ok := r.cluster.Member(j.basis.Updates.ID)
		if !ok || address.SameSet(m.PeerURLs, urls) {
			return nil
		}
		_, r.err = j.voters(r.cluster).MemberUpdate(ctx,
			&pb.MemberUpdateRequest{ID: uint64(m.ID), PeerURLs: urls})
		if final(r.err) {
			break
		}
	}
	return r.err
}
