package checkup

import (
	"context"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/plan"
)

// openPlan returns the unfinished plan. It returns nil if there is none, and a status without a phase if that
// cannot be read.
func openPlan(ctx context.Context, r *repo.Repo) *plan.Status {
	board := r.Plans(plan.DocumentKind)
	id, err := plan.Newest(ctx, board)
	if err != nil {
		return &plan.Status{}
	}
	if id == "" {
		return nil
	}
	p, st, err := plan.Load(ctx, board, id)
	if err != nil {
		return &plan.Status{}
	}
	if st.Phase == "" || st.Phase.Finished() {
		return nil
	}
	return p.Status(st)
}
