package checkup

import (
	"context"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/plan"
)

// openPlan returns the unfinished plan. It returns nil if there is none, or if these keys cannot read it.
func openPlan(ctx context.Context, r *repo.Repo) *plan.Status {
	board := r.Plans(plan.DocumentKind)
	id, err := plan.Newest(ctx, board)
	if err != nil || id == "" {
		return nil
	}
	p, st, err := plan.Load(ctx, board, id)
	if err != nil || st.Phase == "" || st.Phase.Finished() {
		return nil
	}
	return p.Status(st)
}
