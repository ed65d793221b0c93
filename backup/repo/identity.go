package repo

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const (
	identityKey = "repository.json"
	// repositoryFormat is the version of the whole layout. A program refuses unknown versions.
	repositoryFormat = 1
)

// Identity is repository.json, the owner of the backups. The first writer creates it, and it never changes.
type Identity struct {
	Cluster   string           `json:"cluster"`
	ClusterID object.ClusterID `json:"cluster_id"` // of the first cluster that was backed up here
	Created   time.Time        `json:"created"`
}

// owner caches the identity of a repository.
type owner struct {
	docs     *object.Documents
	identity atomic.Pointer[Identity] // nil if there is none yet, or it was not read
	read     atomic.Bool
}

// IdentityError is returned if a repository's identity exists and cannot be used.
type IdentityError struct{ Err error }

// Error implements error.
func (e *IdentityError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *IdentityError) Unwrap() error { return e.Err }

// Identity returns the repository's identity; false if it has none yet.
func (r *Repo) Identity() (Identity, bool) {
	if id := r.owner.identity.Load(); id != nil {
		return *id, true
	}
	return Identity{}, false
}

// UnreadableIdentity returns the store's refusal if a repository has an identity that is unreadable.
func UnreadableIdentity(ctx context.Context, r *Repo) error {
	if err := r.owner.readOnce(ctx); errors.Is(err, store.Unreadable) {
		return err
	}
	return nil
}

// NewerIdentity returns the refusal of an identity of a newer version, or nil. No backup is stored then.
func NewerIdentity(ctx context.Context, r *Repo) error {
	if err := r.owner.readOnce(ctx); errors.Is(err, object.ErrNewerFormat) {
		return err
	}
	return nil
}

// readOnce reads the identity unless it was read before.
func (o *owner) readOnce(ctx context.Context) error {
	if o.read.Load() {
		return nil
	}
	id, err := o.readIdentity(ctx)
	if err != nil {
		return err
	}
	o.identity.Store(id)
	o.read.Store(true)
	return nil
}

func (o *owner) readIdentity(ctx context.Context) (*Identity, error) {
	cluster, st := o.docs.Cluster, o.docs.Store
	doc, err := o.docs.Read(ctx, identityKey)
	if errors.Is(err, store.NotFound) {
		return nil, nil
	}
	if err != nil && !errors.Is(err, object.ErrDamaged) {
		return nil, fmt.Errorf("open repository %q in %s: %w", cluster, st, err)
	}
	var id Identity
	if err == nil {
		err = object.Unseal("repository", repositoryFormat, doc, &id)
	}
	if err == nil && id.Cluster != cluster {
		err = fmt.Errorf("it holds cluster %q: the directory was renamed or copied", id.Cluster)
	}
	if err == nil {
		return &id, nil
	}
	err = &IdentityError{fmt.Errorf("repository %q in %s: %s: %w", cluster, st, identityKey, err)}
	if errors.Is(err, store.Unreadable) {
		return nil, err
	}
	if errors.Is(err, object.ErrNewerFormat) {
		return nil, fail.Refused(err,
			"use the newer program that wrote it; docs/restore/by-hand.md describes a restore by hand")
	}
	return nil, fail.Refused(err, "restore "+identityKey+" from the bucket's versions or a copy, or begin "+
		"another repository with --cluster NAME")
}

// create creates repository.json exclusively, and reads it again: another writer may have created it first,
// also in a store that ignores the condition.
func (o *owner) create(ctx context.Context, id object.ClusterID, now time.Time) (*Identity, error) {
	doc, err := object.Seal("repository", repositoryFormat,
		Identity{Cluster: o.docs.Cluster, ClusterID: id, Created: now.UTC()})
	if err != nil {
		return nil, err
	}
	if _, err := o.docs.Write(ctx, identityKey, doc, store.PutOptions{IfAbsent: true}); err != nil &&
		!errors.Is(err, store.Exists) {
		return nil, fmt.Errorf("create repository %q: %w", o.docs.Cluster, err)
	}
	first, err := o.readIdentity(ctx)
	if err == nil && first == nil {
		err = fmt.Errorf("create repository %q: %s is missing after it was written", o.docs.Cluster,
			identityKey)
	}
	if err != nil {
		return nil, err
	}
	o.identity.Store(first)
	return first, nil
}

// Admit returns an error unless a cluster may write its backups here. The first cluster owns the repository.
// Any other needs backups here or a successor record. Otherwise it is refused (fail.Unsafe), as its revisions
// would be mistaken for the first cluster's. Each of the three is enough, so that one damaged or archived
// document does not end the backups.
func (r *Repo) Admit(ctx context.Context, id object.ClusterID, now time.Time) error {
	if id == 0 {
		return fmt.Errorf("admit to repository %q: no cluster ID", r.Cluster())
	}
	unusable := r.owner.readOnce(ctx)
	if unusable != nil && !errors.Is(unusable, object.ErrDamaged) {
		return unusable
	}
	known, ok := r.Identity()
	if ok { // a daemon outlives a store that is emptied
		_, err := r.docs.Stat(ctx, identityKey)
		ok = !errors.Is(err, store.NotFound)
	}
	if !ok && unusable == nil {
		if ClusterOfStore(ctx, r.whole) != "" && !r.hasIdentity(ctx) {
			return fmt.Errorf("create repository %q: %s is a repository itself", r.Cluster(), r.whole)
		}
		first, err := r.owner.create(ctx, id, now)
		if err != nil {
			return err
		}
		known = *first
	}
	if known.ClusterID == id {
		return nil
	}
	_, doc, damaged := readSuccessor(ctx, r.docs, id)
	if errors.Is(damaged, object.ErrNewerFormat) { // its name is enough, whoever signed it
		return nil
	}
	if doc != nil || damaged != nil && !object.Unusable(damaged) {
		return damaged
	}
	switch backedUp, err := r.hasBackupOf(ctx, id); {
	case backedUp || err != nil:
		return err
	case unusable != nil:
		return unusable
	case damaged != nil:
		return fail.Refused(damaged, hint.F(
			"put %s back from a copy or the bucket's versions, or run `{steward backup create --adopt}` once",
			successorKey(id)))
	}
	return fail.Refused(
		fmt.Errorf("repository %q in %s holds backups of cluster %s, this cluster is %s", r.Cluster(),
			r.Store(),
			known.ClusterID, id),
		hint.F("another cluster needs another name (--cluster NAME); if this cluster was restored from that one and replaces it, run `{steward backup create --adopt}` once"))
}

// hasIdentity reports whether repository.json exists now.
func (r *Repo) hasIdentity(ctx context.Context) bool {
	_, err := r.docs.Stat(ctx, identityKey)
	return err == nil
}

// hasBackupOf reports whether the repository has a manifest of a cluster.
func (r *Repo) hasBackupOf(ctx context.Context, id object.ClusterID) (bool, error) {
	for info, err := range r.docs.Store.List(ctx, id.String()+"-", "") {
		if err != nil {
			return false, fmt.Errorf("list backups of cluster %s: %w", id, err)
		}
		if n, err := object.ParseSnapshotKey(info.Key); err == nil && n.Manifest {
			return true, nil
		}
	}
	return false, nil
}

// Adopt records a cluster that was restored from this repository without steward, at a user's request. For a
// repository without backups it is Admit. Damaged documents are left alone: the cluster's next backup admits
// it.
func (r *Repo) Adopt(ctx context.Context, id object.ClusterID, host string, now time.Time) error {
	err := r.owner.readOnce(ctx)
	if err == nil {
		if known, ok := r.Identity(); !ok || known.ClusterID == id {
			return r.Admit(ctx, id, now)
		}
		err = r.AddSuccessor(ctx, Successor{ClusterID: id, Restored: now.UTC(), Host: host})
	}
	if errors.Is(err, object.ErrDamaged) {
		return nil
	}
	return err
}
