package session

import (
	"context"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/probe"
)

// explainPatience bounds the record of a restore that needs no store.
const explainPatience = 5 * time.Second

// ExplainRestore records a restore that has not read the store, so that its cluster is no break in history.
func ExplainRestore(ctx context.Context, s *Session, id object.ClusterID, rev object.Revision) bool {
	if s.Config.Store == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, explainPatience)
	defer cancel()
	r, err := ReachRepository(ctx, s.Silent())
	if err != nil {
		return false
	}
	_, used := r.Identity()
	return used && timeline.NoteRestore(ctx, r, id, rev) == nil
}

// ExplainRestart is ExplainRestore for the cluster that runs now, under its old ID.
func ExplainRestart(ctx context.Context, s *Session, access probe.Access, rev int64) {
	if s.Config.Store == "" {
		return
	}
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil || !ExplainRestore(ctx, s, object.ClusterID(v.Agreed().ClusterID), object.Revision(rev)) {
		s.Note("the store does not know of this restore; if health reports a break, type: %s",
			timeline.AcceptCommand)
	}
}
