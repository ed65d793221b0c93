package point

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	safetyKind   = "safety"
	safetyFormat = 1
)

// safetyNoteKey lies among the notes on history, which every master may write and which copies receive.
func safetyNoteKey(id object.SnapshotID) string {
	return object.CoordinationPrefix + "history/" + string(id) + "." + safetyKind + ".json"
}

// A safetyNote names the safety backup: the backup of its key, or the one that this follows.
type safetyNote struct {
	Snapshot object.SnapshotID `json:"snapshot"`
}

// A UndoRole is what a backup is to an undo.
type UndoRole int

// The roles.
const (
	NoUndoRole UndoRole = iota // no undo has taken it
	BeforeUndo                 // a safety backup
	AfterUndo                  // it follows a safety backup, and has the repair
)

// MarkingSafety returns the same repository, in which each new backup becomes a safety backup, or follows the
// one that is named. The note is stored before the manifest, so no crash leaves an unmarked one. A note that
// fails stops no backup, and is passed to warn.
func MarkingSafety(r *repo.Repo, follows object.SnapshotID, warn func(error)) *repo.Repo {
	return repo.Through(r, &markingStore{Store: r.Store(), docs: r.Documents(), follows: follows, warn: warn})
}

type markingStore struct {
	store.Store
	docs    *object.Documents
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
	doc, err := s.docs.Seal(safetyNoteKey(id), safetyKind, safetyFormat, safetyNote{cmp.Or(s.follows, id)})
	if err == nil {
		_, err = s.docs.Write(ctx, safetyNoteKey(id), doc, store.PutOptions{})
	}
	if err != nil {
		s.warn(fmt.Errorf("mark %s as a safety backup: %w", id, err))
	}
}

// UndoRoleOf returns the role of a backup. Documents that are damaged, withheld or not signed by a host that
// counts are no evidence.
func UndoRoleOf(ctx context.Context, r *repo.Repo, m *object.Manifest) (UndoRole, error) {
	role, err := NotedUndoRole(ctx, r, m.ID)
	if role != NoUndoRole || err != nil {
		return role, err
	}
	if audited, err := isAudited(ctx, r.Documents(), m); !audited {
		return NoUndoRole, err
	}
	return BeforeUndo, nil
}

// NotedUndoRole is UndoRoleOf in one request, without the safety backups of 0.4.0.
func NotedUndoRole(ctx context.Context, r *repo.Repo, id object.SnapshotID) (UndoRole, error) {
	var n safetyNote
	marked, err := attestsSafety(ctx, r.Documents(), safetyNoteKey(id), func(doc []byte) bool {
		return object.Unseal(safetyKind, safetyFormat, doc, &n) == nil
	})
	switch {
	case !marked:
		return NoUndoRole, err
	case n.Snapshot == id:
		return BeforeUndo, nil
	}
	return AfterUndo, nil
}

// auditedNext is how many commands may have ended between the beginning of a backup and the end of the run
// that took it.
const auditedNext = 8

// isAudited recognizes the safety backups of 0.4.0, which wrote no note: they began while `keys apply
// --overwrite` ran on the same host. Entries of the audit log are named after the end of their run.
func isAudited(ctx context.Context, docs *object.Documents, m *object.Manifest) (bool, error) {
	const timeDigits = 10 // of an ID
	began := m.ID.Time()
	tookIt := func(doc []byte) bool {
		var e coord.AuditEntry
		return object.Unseal("audit", 1, doc, &e) == nil && e.Command == "keys apply" &&
			slices.Contains(e.Flags, "overwrite") && e.Host == m.Source.Host && e.Started.Before(began)
	}
	after := object.AuditPrefix + began.Format("2006-01") + "/" + string(m.ID[:timeDigits])
	read := 0
	for info, err := range docs.Store.List(ctx, object.AuditPrefix, after) {
		if object.Unusable(err) || read == auditedNext {
			break
		}
		if err != nil {
			return false, fmt.Errorf("list the audit log: %w", err)
		}
		read++
		found, err := attestsSafety(ctx, docs, info.Key, tookIt)
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// attestsSafety reports whether a document has the wanted content, and a signature that counts.
func attestsSafety(ctx context.Context, docs *object.Documents, key string, wanted func(doc []byte) bool,
) (bool, error) {
	doc, err := docs.Read(ctx, key)
	switch {
	case object.Unusable(err):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("read %s: %w", key, err)
	case !wanted(doc):
		return false, nil
	}
	_, believed := docs.BelievedBy(ctx, trust.Host, key, doc, time.Time{})
	return believed, nil
}
