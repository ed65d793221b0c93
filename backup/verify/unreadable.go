package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// ResultUnreadable is the result of an object that the store has and does not return, as it is archived or
// its KMS key is unavailable. That is no damage, and is never recorded.
const ResultUnreadable = "unreadable"

// Unreadable describes every object that the store did not return.
func (r *Report) Unreadable() (all []string) {
	for _, v := range r.Backups {
		if v.Result == ResultUnreadable {
			all = append(all, v.Problem)
		}
	}
	for _, v := range r.Changes {
		for _, f := range v.Findings {
			if f.Unreadable {
				all = append(all, f.Problem)
			}
		}
	}
	for _, d := range r.UnreadableDocuments {
		all = append(all, d.Problem)
	}
	return all
}

// addDocument reports the problem of a document or a node kit.
func (r *Report) addDocument(key string, problem error) {
	to := &r.DamagedDocuments
	if errors.Is(problem, store.Unreadable) {
		to = &r.UnreadableDocuments
	}
	if object.IsRefusal(problem) {
		r.Newer = problem
	}
	*to = append(*to, Damage{Key: key, Problem: problem.Error()})
}

func (v *ChangesVerdict) result() string {
	if !v.OK && !slices.ContainsFunc(v.Findings, func(f ChangesFinding) bool { return !f.Unreadable }) {
		return ResultUnreadable
	}
	return resultOf(v.OK, v.Level)
}

// checkArchived marks a backup whose data is in an archive. An object keeps its storage class while it is
// retrieved, so one byte is requested. For a role that cannot read data, the class alone decides.
func (b *Backup) checkArchived(ctx context.Context, r *repo.Repo, data store.Info) error {
	if !data.Archived || !b.Good() {
		return nil
	}
	body, err := r.Store().Get(ctx, data.Key, 0, 1)
	switch {
	case err == nil:
		return body.Close()
	case errors.Is(err, store.Unreadable), errors.Is(err, store.Denied):
		b.Problem, b.Unreadable = fmt.Sprintf("%s is archived, and must be retrieved first", data.Key), true
	case !errors.Is(err, store.NotFound): // else it was pruned since the listing
		return err
	}
	return nil
}
