package change

import (
	"context"

	"etcd-steward/membership"
)

// removeMember removes the plan's member.
func (j *job) removeMember(ctx context.Context) error {
	if err := j.awaitCalm(ctx); err != nil {
		return err
	}
	j.Output = map[string]membership.ID{"removed": j.basis.Removes}
	r := j.retry("removing the member", j.pace.Retry, j.survey)
	for r.next(ctx) {
		if _, ok := r.cluster.Member(j.basis.Removes); !ok || r.remove(ctx, j.basis.Removes) {
			break
		}
	}
	return r.err
}
