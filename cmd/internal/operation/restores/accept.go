package restores

import (
	"context"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/restore"
)

// rosterPatience bounds the request for trusted keys by a restore that needs no store.
const rosterPatience = 3 * time.Second

// isOutsider reports whether the masters will ignore this machine's record of a restore.
func isOutsider(ctx context.Context, s *session.Session) bool {
	if s.Config.Store == "" || isLocal(s) {
		return false
	}
	if len(s.Repos) > 0 { // some may have been opened before this machine had its key
		return !slices.ContainsFunc(s.Repos, func(r *repo.Repo) bool { return !r.Trust().IsOutsider() })
	}
	configured, err := s.TrustPolicy()
	if err != nil || !configured.IsOutsider() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, rosterPatience)
	defer cancel()
	r, err := session.ReachRepository(ctx, s.Silent())
	return err == nil && r.Trust().IsOutsider() // without the store, the restore says that it is not recorded
}

// warnOutsider comes before the question of a restore whose summary lacks the warning.
func warnOutsider(ctx context.Context, s *session.Session) bool {
	outsider := isOutsider(ctx, s)
	if outsider {
		s.Warn("%s", restore.OutsiderWarning)
	}
	return outsider
}

// noteAcceptance ends an outsider's restore.
func noteAcceptance(ctx context.Context, s *session.Session) {
	if isOutsider(ctx, s) {
		_ = s.PrintTo(s.Stderr, restore.PrintAcceptance)
	}
}

// recordFile records a restore from a file in the configured store. If that fails, as with keys that cannot
// write the record, or if it will not count, the result asks for an acceptance.
func recordFile(ctx context.Context, s *session.Session, res *restore.Result, outsider bool) {
	if s.Config.Store == "" {
		return
	}
	res.Notes = slices.DeleteFunc(res.Notes,
		func(note string) bool { return strings.Contains(note, timeline.AcceptCommand.String()) })
	res.Recorded = session.ExplainRestore(ctx, s, res.ClusterID, res.NewRevision) && !outsider
	if !res.Recorded {
		res.Accept = timeline.AcceptCommand.Commands()[0].Words
	}
}
