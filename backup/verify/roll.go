package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
)

// Limits bound the disk space that a rebuild takes.
type Limits struct {
	// LegBytes is how much of the stored log is applied before hashes are compared; 0 means 64 MiB.
	LegBytes int64
	// Growth is by how much the database may grow before it is compacted; 0 means 512 MiB.
	Growth int64
}

func (r Limits) orDefault() Limits {
	return Limits{LegBytes: cmp.Or(r.LegBytes, 64<<20), Growth: cmp.Or(r.Growth, 512<<20)}
}

// legSegments bounds the memory for the names of a leg.
const legSegments = 10_000

// roll takes one snapshot forward along its segments, leg by leg, and compares hashes on the way.
type roll struct {
	check   *logCheck
	base    changelog.Snapshot
	targets []target // within reach, oldest first

	done     int // targets that were compared or skipped
	skipped  int // hashes of members with more history than this database
	at       object.Revision
	good     object.Revision // the newest revision with an equal hash
	failedAt object.Revision // the revision with a different one
	compact  object.Revision
	path     string
	size     int64 // of the file when it was last compacted
}

func (r *roll) run(ctx context.Context) (err error) {
	l, limits := r.check, r.check.o.Limits.orDefault()
	last := r.targets[len(r.targets)-1].Revision
	usable, err := l.unfoldUsable(ctx, l.o.Repo, l.usable(),
		func(s object.Segment) bool { return s.Holds(r.base.Revision) || s.Holds(last) })
	if err != nil {
		return err
	}
	plan, err := changelog.Cover([]changelog.Snapshot{{Entry: r.base.Entry, Compact: changelog.UnknownCompact}}, usable,
		l.timeline, last)
	if err != nil {
		return err
	}
	s, err := r.fetchBase(ctx, plan.Bytes()-r.base.Data.Size)
	if err != nil {
		return err
	}
	defer s.Remove(&err)
	stage, applied := "rebuild "+l.timeline.String(), int64(0)
	for group := range repo.GroupSegments(plan.Segments, legSegments) {
		segs, err := l.unfoldUsable(ctx, l.o.Repo, group, repo.EveryFold)
		if err != nil {
			return err
		}
		for len(segs) > 0 {
			n, bytes := 1, segs[0].Size
			for ; n < len(segs) && bytes+segs[n].Size <= limits.LegBytes; n++ {
				bytes += segs[n].Size
			}
			if err := r.applyLeg(ctx, segs[:n], last); err != nil {
				return err
			}
			applied, segs = applied+bytes, segs[n:]
			l.o.Progress.Report(stage, applied, plan.Bytes()-r.base.Data.Size)
			if r.failedAt != 0 || r.done == len(r.targets) {
				return nil
			}
			if err := r.compactGrown(ctx, limits.Growth); err != nil {
				return err
			}
		}
	}
	return nil
}

// fetchBase decrypts the snapshot into a working directory.
func (r *roll) fetchBase(ctx context.Context, log int64) (*rebuild.ScratchDir, error) {
	m := r.check.manifests[r.base.ID]
	content := m.ContentSize()
	grown := content + min(8*log, r.check.o.Limits.orDefault().Growth)
	s, err := rebuild.NewScratchDir(r.check.o.Scratch, 2*grown)
	if err != nil {
		return nil, err
	}
	o := r.check.o
	if err := rebuild.FetchSnapshot(ctx, o.Repo, m, s.File, o.Identities,
		o.Progress.Stage("fetch "+string(m.ID), m.Object.Size), true); err != nil {
		s.Remove(&err)
		return nil, err
	}
	r.path, r.size, r.compact = s.File.Name(), content, m.Database.CompactRevision
	return s, nil
}

// applyLeg applies some segments and compares the hashes that are known up to their end.
func (r *roll) applyLeg(ctx context.Context, segs []object.Segment, last object.Revision) error {
	l := r.check
	to := min(segs[len(segs)-1].Last, last)
	_, err := rebuild.To(ctx, rebuild.Options{
		Path: r.path, Target: to,
		Segments: rebuild.FromRepo(l.o.Repo, segs, l.o.Identities), NoProof: true,
	})
	// The file is complete nevertheless. A hash tells more: from where on the revisions are in doubt.
	mixed, isMixed := errors.AsType[*timeline.ContradictionError](err)
	if err != nil && !isMixed {
		return err
	}
	r.at = to
	for r.done < len(r.targets) && r.targets[r.done].Revision <= to && r.failedAt == 0 {
		if err := r.compareHash(ctx, r.targets[r.done]); err != nil {
			return err
		}
		r.done++
	}
	if isMixed && r.failedAt == 0 {
		r.failedAt = mixed.Revision
		l.reportMixed(r.base.ID, r.base.Revision, mixed)
	}
	return nil
}

// compareHash compares the database with one hash.
func (r *roll) compareHash(ctx context.Context, t target) error {
	l := r.check
	if t.CompactRevision < r.compact {
		if !t.own {
			r.skipped++ // of a member with more history than this file
		}
		return nil
	}
	f, err := dbfile.Open(r.path)
	if err != nil {
		return err
	}
	got, err := f.HashKV(ctx, t.Revision, t.CompactRevision)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if got != t.Hash {
		found, err := r.explainHash(ctx, t, got)
		// A backup that is known to be of another history says nothing against the log.
		if err == nil && (found.Cause == CauseLostKeys || !l.bad[string(t.backup)]) {
			r.failedAt = t.Revision
			l.reportHistories(found)
		}
		return err
	}
	l.verdict.Proofs++
	l.addRange(r.base.Revision+1, t.Revision, coord.LevelRebuilt)
	l.addRange(max(r.base.Revision, t.CompactRevision)+1, t.Revision, coord.LevelProven)
	r.good = t.Revision
	return nil
}

// compactGrown compacts the database once it has grown, up to the oldest revision that a remaining hash
// needs.
func (r *roll) compactGrown(ctx context.Context, growth int64) error {
	st, err := os.Stat(r.path)
	if err != nil {
		return fmt.Errorf("stat the scratch file: %w", err)
	}
	at := r.at
	for _, t := range r.targets[r.done:] {
		at = min(at, t.CompactRevision)
	}
	if st.Size() <= r.size+growth || at <= r.compact {
		return nil
	}
	next := r.path + ".compacted"
	f, err := dbfile.Open(r.path)
	if err != nil {
		return err
	}
	if err := errors.Join(f.CopyCompacted(ctx, next, at), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(next, r.path); err != nil {
		return fmt.Errorf("replace the scratch file: %w", err)
	}
	if st, err = os.Stat(r.path); err != nil {
		return fmt.Errorf("stat the scratch file: %w", err)
	}
	r.size, r.compact = st.Size(), at
	return nil
}
