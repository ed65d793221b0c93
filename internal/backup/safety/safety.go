// Package safety recognizes safety backups: those that a command takes before it overwrites keys with earlier
// values. Such a backup has the very state that a person wants to be rid of. The backup that ends the undo
// still has all that was not repaired yet, so it is recognized too.
package safety

import (
	"cmp"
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

// A note names the safety backup: the backup of its key, or the one that this follows.
type note struct {
	Snapshot object.SnapshotID `json:"snapshot"`
}

// A Role is what a backup is to an undo.
type Role int

// The roles.
const (
	None   Role = iota // no undo has taken it
	Before             // a safety backup
	After              // it follows a safety backup, and has the repair
)

// Marking returns the same repository, in which each new backup becomes a safety backup, or follows the one
// that is named. The note is stored before the manifest, so no crash leaves an unmarked one. A note that
// fails stops no backup, and is passed to warn.
func Marking(r *repo.Repo, follows object.SnapshotID, warn func(error)) *repo.Repo {
	return repo.Through(r, &markingStore{Store: r.Store(), docs: r.Documents(), follows: follows, warn: warn})
}

type markingStore struct {
	store.Store
	docs    *sealed.Documents
	follows object.SnapshotID
	warn    func(error)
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
	doc, err := s.docs.Seal(noteKey(id), kind, format, note{cmp.Or(s.follows, id)})
	if err == nil {
		_, err = s.docs.Write(ctx, noteKey(id), doc, store.PutOptions{})
	}
	if err != nil {
		s.warn(fmt.Errorf("mark %s as a safety backup: %w", id, err))
	}
}

// RoleOf returns the role of a backup. Documents that are damaged, withheld or not signed by a host that
// counts are no evidence.
func RoleOf(ctx context.Context, r *repo.Repo, m *manifest.Manifest) (Role, error) {
	role, err := NotedRole(ctx, r, m.ID)
	if role != None || err != nil {
		return role, err
	}
	if audited, err := isAudited(ctx, r.Documents(), m); !audited {
		return None, err
	}
	return Before, nil
}

// NotedRole is RoleOf in one request, without the safety backups of 0.4.0.
func NotedRole(ctx context.Context, r *repo.Repo, id object.SnapshotID) (Role, error) {
	var n note
	marked, err := attests(ctx, r.Documents(), noteKey(id), func(doc []byte) bool {
		return sealed.Unseal(kind, format, doc, &n) == nil
	})
	switch {
	case !marked:
		return None, err
	case n.Snapshot == id:
		return Before, nil
	}
	return After, nil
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
