package survivor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// Relation is how the history of a survivor relates to the one in the store.
type Relation string

// The relations. The length of a history proves none of them: a fork can be the longer one.
const (
	Same     Relation = "same"
	Forked   Relation = "forked"
	Unproven Relation = "unproven"
)

// Side is one of the two histories.
type Side string

// The sides.
const (
	Survivor Side = "survivor"
	Store    Side = "store"
)

// History compares a survivor with the newest restore point of the store.
type History struct {
	Relation Relation `json:"relation"`
	// Reason is the evidence, or why there is none. Hint may say how to get it.
	Reason string    `json:"reason"`
	Hint   hint.Text `json:"hint,omitzero"`
	// Timeline and Stored are the restore point; zero if the store cannot be read.
	Timeline object.Timeline `json:"timeline,omitzero"`
	Stored   object.Revision `json:"stored_revision,omitempty"`
	Survived object.Revision `json:"survivor_revision"`
	// Winner is the side that includes the other one. It is empty if a person has to choose.
	Winner Side `json:"winner,omitempty"`
}

// Uncompared returns the history of a survivor whose comparison failed.
func (r Result) Uncompared(err error) *History {
	return &History{
		Relation: Unproven, Reason: err.Error(), Hint: fail.AdviceOf(err), Survived: r.Info.Revision,
	}
}

// Compare rebuilds the newest revision that the store and the snapshot file have in common, beside the file,
// and compares the two. It returns nil if the store has no backup.
func (r Result) Compare(ctx context.Context, from *repo.Repo, ids []age.Identity, p point.Progress) *History {
	o := point.Options{Identities: ids}
	newest, err := point.Locate(ctx, from, point.Point{}, o)
	if errors.Is(err, point.ErrNone) {
		return nil
	}
	if err != nil {
		return r.Uncompared(err)
	}
	h, common := &History{Survived: r.Info.Revision}, newest
	if id := r.Best().Cluster; id != 0 && id != newest.Timeline.Cluster {
		err = fmt.Errorf("the newest backup is of cluster %s, the survivor of cluster %s",
			newest.Timeline.Cluster, id)
	} else if h.Survived < newest.Revision {
		common, err = point.Locate(ctx, from, point.Point{Timeline: newest.Timeline, Revision: h.Survived}, o)
		if err != nil { // its hint is about the flags of a restore point
			err = errors.New(err.Error())
		}
	}
	if err == nil {
		err = h.comparePoint(ctx, r.File, common, p)
	}
	if err != nil {
		h = r.Uncompared(err)
	}
	if r.Best().Salvage != nil && err == nil && h.Relation == Unproven {
		h.Reason = "a salvage has only the last value of each key"
	}
	h.Timeline, h.Stored = newest.Timeline, newest.Revision
	if h.Relation != Same {
		return h
	}
	h.Winner = Survivor
	if probe.DiskAgainstStore(int64(h.Survived), int64(h.Stored), probe.ContentSame) == probe.DiskIncluded {
		h.Winner = Store
	}
	return h
}

func (h *History) comparePoint(ctx context.Context, file string, common *point.Located, p point.Progress,
) (err error) {
	growth, _ := common.Growth()
	s, err := newScratch(file, common.Snapshot.Database.Size+growth)
	if err != nil {
		return err
	}
	defer s.Remove(&err)
	o := point.MaterialiseOptions{Path: s.Beside("stored"), Progress: p}
	if _, err := common.Materialise(ctx, o); err != nil {
		return err
	}
	return dbfile.Read(file, func(survived *dbfile.File) error {
		return dbfile.Read(o.Path, func(stored *dbfile.File) (err error) {
			h.Relation, h.Reason, err = relate(ctx, survived, stored, common.Revision)
			return err
		})
	})
}

// relate compares two databases at the newest revision of the stored one.
func relate(ctx context.Context, survived, stored *dbfile.File, at revision.Revision) (Relation, string,
	error,
) {
	_, compact, errSurvived := survived.Revisions()
	_, storedCompact, errStored := stored.Revisions()
	if err := errors.Join(errSurvived, errStored); err != nil {
		return "", "", err
	}
	const differ = "revision %d has different events"
	switch first, err := firstForeign(ctx, survived, stored, storedCompact+1, at); {
	case err != nil:
		return "", "", err
	case first != 0:
		return Forked, fmt.Sprintf(differ, first), nil
	case compact > at:
		return Unproven, fmt.Sprintf("the survivor is compacted at revision %d, after the end of the store",
			compact), nil
	}
	compact = max(compact, storedCompact)
	ours, errSurvived := evidenceOf(ctx, survived, at, compact)
	theirs, errStored := evidenceOf(ctx, stored, at, compact)
	switch err := errors.Join(errSurvived, errStored); {
	case err != nil:
		return "", "", err
	case !slices.EqualFunc(ours.events, theirs.events, sameRecord):
		return Forked, fmt.Sprintf(differ, at), nil
	case ours.hash != theirs.hash:
		return Forked, fmt.Sprintf("HashKV at revision %d is %08x in the survivor, %08x in the store", at,
			ours.hash, theirs.hash), nil
	}
	return Same, fmt.Sprintf("events and HashKV (%08x) of revision %d agree", ours.hash, at), nil
}

// evidence is what two files of one history have in common at a revision.
type evidence struct {
	events []revision.Record
	hash   uint32
}

func evidenceOf(ctx context.Context, f *dbfile.File, at, compact revision.Revision) (e evidence, err error) {
	if err := f.Records(ctx, at, at, true, func(r revision.Record) (bool, error) {
		if !r.Tombstone || at > compact { // older servers compact the deletions of that very revision
			e.events = append(e.events, r)
		}
		return true, nil
	}); err != nil {
		return e, err
	}
	e.hash, err = f.HashKV(ctx, at, compact)
	return e, err
}

// firstForeign returns the first revision of a range with an event that only the survivor has; 0 if there is
// none. The stored file must have all events of the range.
func firstForeign(ctx context.Context, survived, stored *dbfile.File, from, last revision.Revision) (
	first revision.Revision, err error,
) {
	if from > last {
		return 0, nil
	}
	var errStored error
	next, stop := iter.Pull(func(yield func(revision.Record) bool) {
		errStored = stored.Records(ctx, from, last, false,
			func(r revision.Record) (bool, error) { return yield(r), nil })
	})
	err = survived.Records(ctx, from, last, false, func(ours revision.Record) (bool, error) {
		for theirs, ok := next(); ok && theirs.Revision <= ours.Revision; theirs, ok = next() {
			if sameRecord(ours, theirs) {
				return true, nil
			}
		}
		first = ours.Revision
		return false, nil
	})
	stop()
	return first, errors.Join(err, errStored)
}

func sameRecord(a, b revision.Record) bool {
	return a.Revision == b.Revision && a.Sub == b.Sub && a.Tombstone == b.Tombstone &&
		bytes.Equal(a.Value, b.Value)
}
