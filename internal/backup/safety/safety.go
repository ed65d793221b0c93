// Package safety recognizes safety backups: those that a command takes before it overwrites keys with earlier
// values. Such a backup has the very state that a person wants to be rid of.
package safety

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/audit"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	kind   = "safety"
	format = 1
)

// noteKey lies among the notes on history, which every master may write and which copies receive.
func noteKey(id object.SnapshotID) string {
	return object.CoordinationPrefix + "history/" + string(id) + "." + kind + ".json"
}

type note struct {
	Snapshot object.SnapshotID `json:"snapshot"`
}

// Marking returns the same repository, in which each new backup becomes a safety backup. The note is stored
// before the manifest, so no crash leaves an unmarked one. A note that fails stops no backup, and is passed
// to warn.
func Marking(r *repo.Repo, warn func(error)) *repo.Repo {
	return repo.Through(r, &markingStore{Store: r.Store(), docs: r.Documents(), warn: warn})
}

type markingStore struct {
	store.Store
	docs *sealed.Documents
	warn func(error)
}

// Unwrap lets package store see what kind of store it is.
func (s *markingStore) Unwrap() store.Store { return s.Store }

// Put implements store.Store.
func (s *markingStore) Put(ctx context.Context, key string, src store.Source, o store.PutOptions,
) (store.Info, error) {
	name, _ := object.ParseSnapshotKey(key) // other objects are no manifests
	if name.Manifest {
		s.putNote(ctx, name.ID)
	}
	return s.Store.Put(ctx, key, src, o)
}

func (s *markingStore) putNote(ctx context.Context, id object.SnapshotID) {
	doc, err := s.docs.Seal(noteKey(id), kind, format, note{id})
	if err == nil {
		_, err = s.docs.Write(ctx, noteKey(id), doc, store.PutOptions{})
	}
	if err != nil {
		s.warn(fmt.Errorf("mark %s as a safety backup: %w", id, err))
	}
}

// Is reports whether a backup is a safety backup. Documents that are damaged, withheld or not signed by a
// host that counts are no evidence.
func Is(ctx context.Context, r *repo.Repo, m *manifest.Manifest) (bool, error) {
	docs := r.Documents()
	marked, err := attests(ctx, docs, noteKey(m.ID), func(doc []byte) bool {
		var n note
		return sealed.Unseal(kind, format, doc, &n) == nil && n.Snapshot == m.ID
	})
	if marked || err != nil {
		return marked, err
	}
	return isAudited(ctx, docs, m)
}

// auditedNext is how many commands may have ended between the beginning of a backup and the end of the run
// that took it.
const auditedNext = 8

// isAudited recognizes the safety backups of 0.4.0, which wrote no note: they began while `keys apply
// --overwrite` ran on the same host. Entries of the audit log are named after the end of their run.
func isAudited(ctx context.Context, docs *sealed.Documents, m *manifest.Manifest) (bool, error) {
	const timeDigits = 10 // of an ID
	began := m.ID.Time()
	tookIt := func(doc []byte) bool {
		var e audit.Entry
		return sealed.Unseal("audit", 1, doc, &e) == nil && e.Command == "keys apply" &&
			slices.Contains(e.Flags, "overwrite") && e.Host == m.Source.Host && e.Started.Before(began)
	}
	after := object.AuditPrefix + began.Format("2006-01") + "/" + string(m.ID[:timeDigits])
	read := 0
	for info, err := range docs.Store.List(ctx, object.AuditPrefix, after) {
		if sealed.Unusable(err) || read == auditedNext {
			break
		}
		if err != nil {
			return false, fmt.Errorf("list the audit log: %w", err)
		}
		read++
		found, err := attests(ctx, docs, info.Key, tookIt)
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// attests reports whether a document has the wanted content, and a signature that counts.
func attests(ctx context.Context, docs *sealed.Documents, key string, wanted func(doc []byte) bool,
) (bool, error) {
	doc, err := docs.Read(ctx, key)
	switch {
	case sealed.Unusable(err):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("read %s: %w", key, err)
	case !wanted(doc):
		return false, nil
	}
	_, believed := docs.BelievedBy(ctx, trust.Host, key, doc, time.Time{})
	return believed, nil
}
