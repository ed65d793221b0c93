package rebuild

import (
	"context"
	"fmt"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/term"
)

// SegmentError names the segment and the revision at which a rebuild failed.
type SegmentError struct {
	Segment  string
	Revision revision.Revision // the one being read; those below it were good
	Err      error
}

// Error implements error.
func (e *SegmentError) Error() string {
	return fmt.Sprintf("segment %s, revision %d: %v", e.Segment, e.Revision, e.Err)
}

// Unwrap returns the cause.
func (e *SegmentError) Unwrap() error { return e.Err }

// Options describe a rebuild. Only Path and Target are required.
type Options struct {
	// Path is the db file of a full snapshot, with or without its trailer. It is changed in place.
	Path string
	// Target is the revision that it is brought to. A revision is applied whole: a transaction cannot be
	// split.
	Target revision.Revision
	// Segments are the cover, in order of their first revision. They may overlap each other and the snapshot.
	// Segments after the target are not required; the first two are read for leases that nothing else tells
	// of.
	Segments []Segment
	// NoProof omits the last step: the file's hash for the newest recorded proof, which takes about 0.4 s per
	// GB.
	NoProof bool
	// LeasesDated says that the recorder has dated its lists of leases with the member's revision. Otherwise
	// all keys are read if a list has dropped a lease of the snapshot.
	LeasesDated bool
	// Progress is called at intervals with the number of events applied and the revision reached.
	Progress func(events int64, r revision.Revision)
	// Edit tunes how the file is written.
	Edit dbfile.EditOptions
	// From, if set, describes a file that Advance has written. Segments are then those that follow it.
	From *Checkpoint
}

// Result describes a finished rebuild.
type Result struct {
	// Revision is the target. CompactRevision is the snapshot's: the file holds history from there on.
	Revision        revision.Revision
	CompactRevision revision.Revision
	// Snapshot is the revision that the file had before.
	Snapshot revision.Revision
	// Applied and Removed count records written, and records above the target deleted.
	Applied, Removed int64
	// When is the time of the target, if known.
	When Time
	// Leases is the number of leases in the file. Assumed are those that are known only by the keys attached
	// to them: they have the TTL AssumedTTL.
	Leases  int
	Assumed []int64
	// Proof is the recorded hash that the file was found to have; nil if the log holds none for it, or with
	// NoProof.
	Proof *changelog.Proof
	// Proofs are the newest recorded hashes that can be compared with the file, in order of their revisions,
	// at most 1024.
	Proofs []changelog.Proof
}

// To rebuilds. It reads every segment to its end, which alone shows that it is undamaged.
func To(ctx context.Context, o Options) (res Result, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("rebuild revision %d: %w", o.Target, err)
		}
	}()
	edit, err := dbfile.OpenEdit(ctx, o.Path, o.Edit)
	if err != nil {
		return res, err
	}
	defer edit.Abort()
	a := applier{edit: edit, opts: o}
	if err := a.applySegments(ctx); err != nil {
		return res, err
	}
	if err := a.finish(ctx); err != nil {
		return res, err
	}
	if err := a.checkResult(ctx); err != nil {
		return res, err
	}
	return a.res, nil
}

// Prove compares the file's hashes with recorded ones and names the first that differs. It only reads.
func Prove(ctx context.Context, path string, proofs []changelog.Proof) error {
	return dbfile.Read(path, func(f *dbfile.File) error {
		for _, p := range proofs {
			got, err := f.HashKV(ctx, p.Revision, p.CompactRevision)
			if err != nil {
				return err
			}
			if got != p.Hash {
				return fmt.Errorf("%w: at revision %d with compaction at %d it is %08x, member %x gave %08x",
					damage.ErrNotProven, p.Revision, p.CompactRevision, got, p.MemberID, p.Hash)
			}
		}
		return nil
	})
}

// StreamOptions say what Stream reads.
type StreamOptions struct {
	// Segments are a cover, in order of their first revision. Where they overlap, the earlier one counts.
	Segments []Segment
	// After and Last bound the events: those of the revisions After+1 to Last, none of which may be missing.
	After, Last revision.Revision
	// Question, if it has Wants, lets Stream visit the outline of a segment in its place.
	Question changelog.IndexQuestion
}

// Stream visits the events of a range of revisions, each once and in order, and all other records of the
// segments as they come. A record is valid during the call. Trust what was visited only after Stream returns
// without error: a segment's damage shows at its end.
func Stream(ctx context.Context, o StreamOptions, visit func(*changelog.Record) error) error {
	segs, err := needed(o.Segments, o.After, o.Last)
	if err != nil {
		return err
	}
	q, done, total := o.Question, 0, 0
	for _, s := range segs {
		total += repo.CountSegments(s.Segment)
	}
	report := func() {
		if q.Wants != nil {
			term.ProgressOf(ctx).Step("search", done, total)
		}
	}
	report()
	return readSegments(ctx, segs, q, func(r *changelog.Record) error {
		if rev := r.Event.Revision; r.Kind == changelog.KindEvent && (rev <= o.After || rev > o.Last) {
			return nil
		}
		return visit(r)
	}, func(s Segment) error {
		o.After, done = max(o.After, s.Last), done+1
		report()
		return nil
	})
}
