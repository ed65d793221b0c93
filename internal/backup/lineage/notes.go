package lineage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Notes lie where the keys of every master can write. Their names follow from the timelines, so foreign
// objects cannot crowd them out.
const (
	notesPrefix   = object.CoordinationPrefix + "history/"
	strayKey      = notesPrefix + "stray.json"
	restoreSuffix = "." + restoreKind + ".json"
	noteFormat    = 1

	originKind  = "origin"
	acceptKind  = "accepted"
	importKind  = "imported"
	sampleKind  = "sample"
	strayKind   = "stray"
	restoreKind = "restored"
)

func noteKey(t object.Timeline, kind string) string {
	return notesPrefix + t.String() + "." + kind + ".json"
}

// originNote says why a timeline began.
type originNote struct {
	Cause string `json:"cause,omitempty"`
	// After is the established timeline then. Pruning may remove the backups that show which one came first.
	After object.Timeline `json:"after,omitzero"`
	// Resumes reports that the established history has returned after a break.
	Resumes bool `json:"resumes,omitempty"`
}

// acceptNote is a person's decision for a timeline.
type acceptNote struct {
	Host string    `json:"host"`
	At   time.Time `json:"at"`
	// Over are the timelines of the other breaks that were open.
	Over []object.Timeline `json:"over,omitempty"`
}

type importNote struct {
	FileTime time.Time `json:"file_time"`
}

// strayNote is the etcd that was refused last.
type strayNote struct {
	Cluster  object.ClusterID `json:"cluster_id"`
	Revision object.Revision  `json:"revision"`
	Cause    string           `json:"cause"`
	Host     string           `json:"host"`
	At       time.Time        `json:"at"`
}

// restoreNote is a cluster that steward has started at a revision.
type restoreNote struct {
	Cluster  object.ClusterID `json:"cluster_id"`
	Revision object.Revision  `json:"revision"`
	At       time.Time        `json:"at"`

	from object.Timeline
}

type document interface {
	originNote | acceptNote | importNote | strayNote | restoreNote | Sample | repo.Successor
}

func putNote[T document](ctx context.Context, r *repo.Repo, key, kind string, note T) error {
	doc, err := r.Documents().Seal(key, kind, noteFormat, note)
	if err == nil {
		_, err = r.Documents().Write(ctx, key, doc, store.PutOptions{})
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

// getNote returns a document; nil if there is none that counts.
func getNote[T document](ctx context.Context, h *History, key, kind string) (*T, error) {
	if strings.HasPrefix(key, notesPrefix) && !h.noted[key] {
		return nil, nil
	}
	doc, err := h.readSigned(ctx, key)
	if note := new(T); doc != nil && sealed.Unseal(kind, noteFormat, doc, note) == nil {
		return note, nil
	}
	return nil, err
}

// readSigned returns a document's bytes; nil unless its signature counts.
func (h *History) readSigned(ctx context.Context, key string) ([]byte, error) {
	docs := h.repo.Documents()
	doc, err := docs.Read(ctx, key)
	switch {
	case sealed.Unusable(err):
		return nil, nil
	case err != nil:
		return nil, err
	case docs.Trust == nil:
		return doc, nil
	}
	v, _ := docs.Judge(ctx, trust.Host, key, doc, time.Time{})
	// Only the first release wrote without signatures, and it wrote no notes.
	if !h.Hears(v) || v.State == trust.Unsigned && strings.HasPrefix(key, notesPrefix) {
		return nil, nil
	}
	return doc, nil
}

// readShared reads what belongs to no single timeline.
func (h *History) readShared(ctx context.Context, c *repo.Catalog) (err error) {
	for info, err := range h.repo.Store().List(ctx, notesPrefix, "") {
		if err != nil {
			return err
		}
		h.noted[info.Key] = true
	}
	if h.stray, err = getNote[strayNote](ctx, h, strayKey, strayKind); err != nil {
		return err
	}
	if h.stray != nil && h.stray.At.After(h.now.Add(object.SkewMax)) {
		h.stray = nil // it would not expire
	}
	for _, id := range c.Successors {
		s, err := getNote[repo.Successor](ctx, h, "successors/"+id.String()+".json", "successor")
		if err != nil {
			return err
		}
		if s != nil && s.ClusterID == id {
			h.restores = append(h.restores,
				restoreNote{Cluster: id, Revision: s.NewRevision, At: s.Restored, from: s.Timeline})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(h.noted)) {
		if !strings.HasSuffix(key, restoreSuffix) {
			continue
		}
		restored, err := getNote[restoreNote](ctx, h, key, restoreKind)
		if err != nil {
			return err
		}
		if restored != nil {
			h.restores = append(h.restores, *restored)
		}
	}
	return nil
}

func (h *History) readNotes(ctx context.Context, l *line) (err error) {
	t := l.side.Timeline
	if l.origin, err = getNote[originNote](ctx, h, noteKey(t, originKind), originKind); err != nil {
		return err
	}
	if l.accepted, err = getNote[acceptNote](ctx, h, noteKey(t, acceptKind), acceptKind); err != nil {
		return err
	}
	imported, err := getNote[importNote](ctx, h, noteKey(t, importKind), importKind)
	if imported != nil {
		l.fileTime = imported.FileTime
	}
	return err
}

// NoteOrigin records why the timeline of a cluster's snapshot began, before that is stored. cause is what the
// snapshot's content showed, and resumes the result of Resumes.
func (h *History) NoteOrigin(ctx context.Context, t object.Timeline, c Cluster, cause string, resumes bool,
) error {
	switch l := find(h.lines, t); {
	case resumes:
		return putNote(ctx, h.repo, noteKey(t, originKind), originKind, originNote{Resumes: true})
	case h.main == nil, l == nil && h.expects(c), l != nil && (l.origin != nil || l.standing != undecided):
		return nil
	case l != nil:
		cause = l.cause
	case cause == "":
		cause = h.causeOf(&line{side: Side{Timeline: t, Revision: c.Revision}})
	}
	if cause == "" {
		return nil
	}
	return putNote(ctx, h.repo, noteKey(t, originKind), originKind,
		originNote{Cause: cause, After: h.main.side.Timeline})
}

// Accept records a person's decision that a timeline is the history that counts.
func (h *History) Accept(ctx context.Context, t object.Timeline, host string) error {
	note := acceptNote{Host: host, At: time.Now().UTC()}
	for _, l := range h.lines {
		if l.standing != established && l.side.Timeline != t {
			note.Over = append(note.Over, l.side.Timeline)
		}
	}
	inDoubt := h.Unchecked() != "" || h.main == nil && len(h.unreadable) > 0
	if !inDoubt && (h.main == nil || h.main.side.Timeline == t && len(h.Open()) == 0) {
		return nil // deciding nothing must not hold old backups
	}
	return putNote(ctx, h.repo, noteKey(t, acceptKind), acceptKind, note)
}

// NoteImport records the time that an imported file had.
func NoteImport(ctx context.Context, r *repo.Repo, t object.Timeline, fileTime time.Time) error {
	return putNote(ctx, r, noteKey(t, importKind), importKind, importNote{FileTime: fileTime.UTC()})
}

// NoteRestore explains the next timeline of a cluster that steward has restored without a new successor
// record: from a file, or under its old ID.
func NoteRestore(ctx context.Context, r *repo.Repo, id object.ClusterID, rev object.Revision) error {
	return putNote(ctx, r, notesPrefix+id.String()+restoreSuffix, restoreKind,
		restoreNote{Cluster: id, Revision: rev, At: time.Now().UTC()})
}

// CopyNotes copies the notes that count, with their signatures, so that both repositories have the same
// default restore point. Keys that may not do so are no error: the backups matter more.
func CopyNotes(ctx context.Context, from, to *repo.Repo) error {
	h := &History{repo: from}
	for info, err := range from.Store().List(ctx, notesPrefix, "") {
		if err == nil && info.Key != strayKey && !strings.HasSuffix(info.Key, sampleKind+".json") {
			err = h.copyNote(ctx, info.Key, to.Documents())
		}
		if err != nil && !errors.Is(err, store.Denied) {
			return fmt.Errorf("copy %s: %w", notesPrefix, err)
		}
	}
	return nil
}

func (h *History) copyNote(ctx context.Context, key string, to *sealed.Documents) error {
	doc, err := h.readSigned(ctx, key)
	if doc == nil {
		return err
	}
	if has, _ := to.Read(ctx, key); !bytes.Equal(has, doc) {
		_, err = to.Write(ctx, key, doc, store.PutOptions{})
	}
	return err
}
