package timeline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Notes lie where the keys of every master can write. Their names follow from the timelines, so foreign
// objects cannot crowd them out.
const (
	notesPrefix   = object.CoordinationPrefix + "history/"
	strayKey      = notesPrefix + "stray.json"
	splitKey      = notesPrefix + "stray.members.json"
	lastAcceptKey = notesPrefix + "accepted.json"
	comparedKey   = notesPrefix + "compared.json"
	restoreSuffix = "." + restoreKind + ".json"
	noteFormat    = 1

	originKind  = "origin"
	acceptKind  = "accepted"
	importKind  = "imported"
	sampleKind  = "sample"
	endKind     = "end-sample"
	doubtsKind  = "doubts"
	filesKind   = "files"
	archiveKind = "archive"
	datesKind   = "dates"
	membersKind = "members"
	usersKind   = "users"
	lossesKind  = "losses"
	strayKind   = "stray"
	restoreKind = "restored"

	rollbackKind = "rolled-back"
	comparedKind = "compared"
)

func noteKey(t object.Timeline, kind string) string {
	return notesPrefix + t.String() + "." + kind + ".json"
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
	// explains is set for a copy that names its timeline.
	explains   object.Timeline
	repeatable bool // see History.mayRepeat
}

type noteDocument interface {
	originNote | acceptNote | importNote | strayNote | restoreNote | sampleNote | endNote | doubtsNote |
		filesNote | archiveNote | membersNote | usersNote | lossesNote | rollbackNote | comparedNote |
		datesNote | repo.Successor | coord.AuditEntry
}

func putNote[T noteDocument](ctx context.Context, r *repo.Repo, key, kind string, note T) error {
	doc, err := r.Documents().Seal(key, kind, noteFormat, note)
	if err == nil {
		_, err = r.Documents().Write(ctx, key, doc, store.PutOptions{})
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

func (h *History) has(key string) bool {
	_, ok := h.noted[key]
	return ok
}

// Newer returns the refusal of a document of a newer version that the history lacks, or nil. A backup can
// still be taken. Whoever chooses a history, or removes a part of it, must refuse.
func (h *History) Newer() error {
	if refusal := h.newer.Load(); refusal != nil {
		return *refusal
	}
	if h.repo == nil { // it was not read
		return nil
	}
	return h.repo.Trust().Newer()
}

// deferRefusal keeps a refusal for Newer, and returns any other error.
func (h *History) deferRefusal(err error) error {
	if !object.IsRefusal(err) {
		return err
	}
	h.newer.CompareAndSwap(nil, &err)
	return nil
}

// getNote returns a note; nil if there is none that counts.
func getNote[T noteDocument](ctx context.Context, h *History, key, kind string) (*T, error) {
	if !h.has(key) {
		return nil, nil
	}
	note, _, err := getSigned[T](ctx, h, key, kind)
	return note, h.deferRefusal(err)
}

// getSigned returns a document and its signer; nil if there is none that counts.
func getSigned[T noteDocument](ctx context.Context, h *History, key, kind string) (*T, trust.Verdict, error) {
	doc, signed, err := h.readSigned(ctx, key)
	if note := new(T); doc != nil && object.Unseal(kind, noteFormat, doc, note) == nil {
		return note, signed, nil
	}
	return nil, signed, err
}

// readSigned returns a document's bytes; nil unless its signature counts. They come with the refusal of a
// newer version.
func (h *History) readSigned(ctx context.Context, key string) (_ []byte, v trust.Verdict, _ error) {
	docs := h.repo.Documents()
	doc, err := docs.Read(ctx, key)
	switch {
	case object.Unusable(err):
		return nil, v, nil
	case object.ExceptRefusal(err) != nil:
		return nil, v, err
	case docs.Trust == nil:
		return doc, v, err
	}
	v, _ = docs.Judge(ctx, trust.Host, key, doc, time.Time{})
	// Only the first release wrote without signatures, and it wrote no notes.
	if !h.Hears(v) || v.State == trust.Unsigned && strings.HasPrefix(key, notesPrefix) {
		return nil, v, nil
	}
	return doc, v, err
}

// readShared reads what belongs to no single timeline.
func (h *History) readShared(ctx context.Context, c *repo.Catalog) (err error) {
	for info, err := range h.repo.Store().List(ctx, notesPrefix, "") {
		if err != nil {
			return err
		}
		h.noted[info.Key] = info.Modified
	}
	if h.lastAccept, err = getNote[acceptNote](ctx, h, lastAcceptKey, acceptKind); err != nil {
		return err
	}
	if h.stray, err = getNote[strayNote](ctx, h, strayKey, strayKind); err != nil {
		return err
	}
	h.split, err = getNote[membersNote](ctx, h, splitKey, membersKind)
	if err != nil {
		return err
	}
	compared, err := getNote[comparedNote](ctx, h, comparedKey, comparedKind)
	if err != nil {
		return err
	}
	h.compared = *cmp.Or(compared, new(comparedNote))
	if h.stray != nil && h.stray.At.After(h.now.Add(object.SkewMax)) {
		h.stray = nil // it would not expire
	}
	for _, id := range c.Successors {
		s, signed, err := getSigned[repo.Successor](ctx, h, "successors/"+id.String()+".json", "successor")
		if h.deferRefusal(err) != nil {
			return err
		}
		if s != nil && s.ClusterID == id {
			h.restores = append(h.restores, restoreNote{
				Cluster: id, Revision: s.NewRevision, At: s.Restored, from: s.Timeline,
				repeatable: h.mayRepeat(signed),
			})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(h.noted)) {
		if !strings.HasSuffix(key, restoreSuffix) {
			continue
		}
		restored, signed, err := getSigned[restoreNote](ctx, h, key, restoreKind)
		if h.deferRefusal(err) != nil {
			return err
		}
		if restored != nil {
			// The name is a timeline or a cluster ID.
			restored.explains, _ = object.ParseTimeline(strings.TrimSuffix(path.Base(key), restoreSuffix))
			restored.repeatable = h.mayRepeat(signed)
			h.restores = append(h.restores, *restored)
		}
	}
	return nil
}

func (h *History) readNotes(ctx context.Context, l *line, backups []repo.Entry) (err error) {
	t := l.side.Timeline
	if l.origin, err = getNote[originNote](ctx, h, noteKey(t, originKind), originKind); err != nil {
		return err
	}
	if l.accepted, err = getNote[acceptNote](ctx, h, noteKey(t, acceptKind), acceptKind); err != nil {
		return err
	}
	l.rollback, err = getNote[rollbackNote](ctx, h, rollbackKey(t.Cluster), rollbackKind)
	if err != nil {
		return err
	}
	members, err := getNote[membersNote](ctx, h, noteKey(t, membersKind), membersKind)
	if err != nil {
		return err
	}
	l.members = *cmp.Or(members, new(membersNote))
	noted := h.noted[noteKey(t, originKind)]
	l.notedLate = slices.ContainsFunc(backups,
		func(e repo.Entry) bool { return e.Manifest.Modified.Before(noted) })
	return h.readFiles(ctx, l, backups)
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
		if err == nil && info.Key != strayKey {
			err = h.copyNote(ctx, info.Key, &History{repo: to})
		}
		if err != nil && !errors.Is(err, store.Denied) {
			return fmt.Errorf("copy %s: %w", notesPrefix, err)
		}
	}
	return nil
}

func (h *History) copyNote(ctx context.Context, key string, to *History) error {
	doc, _, err := h.readSigned(ctx, key)
	if doc == nil {
		return err
	}
	has, _, _ := to.readSigned(ctx, key)
	if bytes.Equal(has, doc) || writtenAt(has).After(writtenAt(doc)) { // a copy can be copied back
		return nil
	}
	_, err = to.repo.Documents().Write(ctx, key, doc, store.PutOptions{})
	return object.ExceptRefusal(err) // a newer one in the copy stays
}

// writtenAt returns the time of a note that later ones replace; zero for any other document.
func writtenAt(doc []byte) time.Time {
	var accepted acceptNote
	var restored restoreNote
	var doubts doubtsNote
	var files filesNote
	var archive archiveNote
	var dates datesNote
	var members membersNote
	var users usersNote
	var losses lossesNote
	var compared comparedNote
	switch {
	case object.Unseal(comparedKind, noteFormat, doc, &compared) == nil:
		return compared.At
	case object.Unseal(membersKind, noteFormat, doc, &members) == nil:
		return members.newest().At
	case object.Unseal(usersKind, noteFormat, doc, &users) == nil && len(users.Changes) > 0:
		return users.Changes[len(users.Changes)-1].By.At
	case object.Unseal(archiveKind, noteFormat, doc, &archive) == nil:
		return archive.At
	case object.Unseal(datesKind, noteFormat, doc, &dates) == nil:
		return dates.At
	case object.Unseal(lossesKind, noteFormat, doc, &losses) == nil && len(losses.Losses) > 0:
		return losses.Losses[len(losses.Losses)-1].At
	case object.Unseal(acceptKind, noteFormat, doc, &accepted) == nil:
		return accepted.At
	case object.Unseal(restoreKind, noteFormat, doc, &restored) == nil:
		return restored.At
	case object.Unseal(doubtsKind, noteFormat, doc, &doubts) == nil && len(doubts.Doubts) > 0:
		return doubts.Doubts[len(doubts.Doubts)-1].At
	case object.Unseal(filesKind, noteFormat, doc, &files) == nil && len(files.Files) > 0:
		return files.Files[len(files.Files)-1].ID.Time()
	}
	return time.Time{}
}

// originNote says why a timeline began.
type originNote struct {
	Cause string `json:"cause,omitempty"`
	// After is the established timeline then. Pruning may remove the backups that show which one came first.
	After object.Timeline `json:"after,omitzero"`
	// Resumes reports that the established history has returned after a break.
	Resumes bool `json:"resumes,omitempty"`
}

// NoteOrigin records how the timeline of a cluster's snapshot came about, before that is stored, since the
// objects that show it now may be pruned or replaced. cause is what the snapshot's content showed, and
// resumes the result of Resumes.
func (h *History) NoteOrigin(ctx context.Context, t object.Timeline, c Cluster, cause string, resumes bool,
) error {
	before := h.main
	if cause != "" {
		before = cmp.Or(h.defaultImport(), before)
	}
	if before == nil {
		return nil
	}
	note := originNote{After: before.side.Timeline, Resumes: resumes}
	l := find(h.lines, t)
	if l == nil {
		l = &line{side: Side{Timeline: t, Revision: c.Revision}, began: h.now, standing: undecided}
		l.cause = cmp.Or(h.outdated[t.Cluster], cause, h.causeOf(l))
		l.restore = h.restoreOf(l)
	}
	err := h.repeatExplanation(ctx, l)
	switch {
	case resumes:
	case l.origin != nil:
		return err
	case l.restore != nil && l.last == nil:
	case l.standing == undecided && l.cause != "":
		note.Cause = l.cause
	case l.last == nil && before != h.main: // a recorder has begun it, and knew nothing of the import
		note.Cause = cause
	default:
		return err
	}
	return errors.Join(err, putNote(ctx, h.repo, noteKey(t, originKind), originKind, note))
}

// repeatExplanation copies the record that explains a line into a note of that line.
func (h *History) repeatExplanation(ctx context.Context, l *line) error {
	t := l.side.Timeline
	switch {
	case l.audited:
		return putNote(ctx, h.repo, noteKey(t, acceptKind), acceptKind, *l.accepted)
	case l.restore != nil && l.restore.repeatable && !h.has(noteKey(t, restoreKind)):
		return putNote(ctx, h.repo, noteKey(t, restoreKind), restoreKind, *l.restore)
	}
	return nil
}

// mayRepeat reports whether this host can sign a copy of a record without lending it any trust.
func (h *History) mayRepeat(v trust.Verdict) bool {
	p := h.repo.Trust()
	return p == nil || v.State == trust.Trusted && p.Ring.IsHostElsewhere(v.Key)
}
