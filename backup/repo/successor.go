package repo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	successorsPrefix = "successors/"
	successorFormat  = 1
)

// Successor is successors/<cluster ID>.json. The cluster was restored from this repository, so its backups
// belong here too. A restore writes it, or a user (Adopt).
type Successor struct {
	// of the restored cluster, as predicted from its members and token
	ClusterID object.ClusterID  `json:"cluster_id"`
	From      object.SnapshotID `json:"from,omitempty"`     // "" if a user adopted the cluster
	Timeline  object.Timeline   `json:"timeline,omitzero"`  // the restore point's
	Revision  object.Revision   `json:"revision,omitempty"` // the restore point's, before any bump
	// NewRevision is the first revision of the restored cluster, after the bump.
	NewRevision object.Revision `json:"new_revision,omitempty"`
	Restored    time.Time       `json:"restored"`
	Host        string          `json:"host"`
	// AllowUnsigned is the user's reason for restoring a backup that no trusted host has signed.
	AllowUnsigned string `json:"allow_unsigned,omitempty"`
}

// AddSuccessor records a restored cluster. All hosts of a restore may write the record, and the first one
// remains.
func (r *Repo) AddSuccessor(ctx context.Context, s Successor) error {
	if s.ClusterID == 0 {
		return fmt.Errorf("record a successor of %q: no cluster ID", r.Cluster())
	}
	doc, err := r.docs.Seal(successorKey(s.ClusterID), "successor", successorFormat, s)
	if err != nil {
		return err
	}
	_, err = r.docs.Write(ctx, successorKey(s.ClusterID), doc, store.PutOptions{IfAbsent: true})
	if errors.Is(err, store.Exists) {
		_, _, err = readSuccessor(ctx, r.docs, s.ClusterID) // a damaged record does not count
		if errors.Is(err, object.ErrNewerFormat) {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("record cluster %s as a successor: %w", s.ClusterID, err)
	}
	return nil
}

// Successors returns the recorded ones by the time of their restore. claimed are those that no trusted host
// has signed: after the loss of all masters, the new ones have new keys, and their records can be used where
// a forgery would be noticed. bad are the errors of damaged and impossible records, which must not block a
// restore. Admit accepts all records: they allow nothing that a forged backup would not allow, and a restored
// machine must be able to continue its backups.
func (r *Repo) Successors(ctx context.Context) (all, claimed []Successor, bad []error, err error) {
	listed, err := object.ListNamed(ctx, r.docs, successorsPrefix, parseSuccessorKey)
	if err != nil {
		return nil, nil, nil, err
	}
	for _, record := range listed {
		s, doc, err := readSuccessor(ctx, r.docs, record.ID)
		switch {
		case errors.Is(err, object.ErrDamaged), errors.Is(err, object.ErrNewerFormat):
			bad = append(bad, err)
			continue
		case err != nil:
			return nil, nil, nil, err
		case doc == nil:
			continue
		}
		if _, ok := r.docs.BelievedBy(ctx, trust.Host, record.Key, doc, record.Modified); ok {
			all = append(all, s)
		} else {
			claimed = append(claimed, s)
		}
	}
	byTime := func(a, b Successor) int { return a.Restored.Compare(b.Restored) }
	slices.SortStableFunc(all, byTime)
	slices.SortStableFunc(claimed, byTime)
	return all, claimed, bad, nil
}

// readSuccessor returns a record and its document; no document if there is none.
func readSuccessor(ctx context.Context, docs *object.Documents, id object.ClusterID) (s Successor, doc []byte,
	err error,
) {
	key := successorKey(id)
	doc, err = docs.Read(ctx, key)
	if errors.Is(err, store.NotFound) {
		return s, nil, nil
	}
	if err == nil {
		err = object.Unseal("successor", successorFormat, doc, &s)
	}
	if err == nil && s.ClusterID != id {
		err = fmt.Errorf("%w: it describes cluster %s", object.ErrDamaged, s.ClusterID)
	}
	if err == nil && (min(s.Revision, s.NewRevision) < 0 ||
		max(s.Revision, s.NewRevision) > object.RevisionMax) {
		err = fmt.Errorf("%w: revision %d restored as %d is impossible", object.ErrDamaged, s.Revision,
			s.NewRevision)
	}
	if err != nil {
		return Successor{}, nil, fmt.Errorf("read %s: %w", key, err)
	}
	return s, doc, nil
}

func successorKey(id object.ClusterID) string { return successorsPrefix + id.String() + ".json" }

func parseSuccessorKey(key string) (object.ClusterID, error) {
	return object.ParseDocumentKey(key, successorsPrefix, object.ParseClusterID, successorKey)
}
