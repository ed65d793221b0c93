package plan

import (
	"context"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// RefuseUntagged returns an error for a plan of format 1, which never had a code that a person could type.
func (r *Runner) RefuseUntagged(ctx context.Context, id string) error {
	d, version, err := readTagged(ctx, r.Board, planName(id))
	if err != nil || version == "" || d.Tag != "" {
		return nil //nolint:nilerr // the caller reads the plan too, and retries
	}
	return fail.Refused(fmt.Errorf("plan %s has no code: an earlier release made it, or it was tampered with; "+
		"it can be neither run nor rolled back", id),
		hint.F("see what it has done: {steward plan status %s}; %s", id, inspectAndClose(id)))
}
