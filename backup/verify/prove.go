package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/term"
)

// target is a hash that the rebuilt database must have: one that a member reported while the log was
// recorded, or that of a later snapshot that etcd streamed.
type target struct {
	changelog.Proof
	from string // who reported it
	own  bool   // from a manifest, so it does not matter if the log does not lead there
	// backup is the streamed snapshot that has it, if any.
	backup object.SnapshotID
}

// targets returns the hashes of the revisions to verify, oldest first. The hash of a snapshot made by a
// compaction was computed from the log itself and proves nothing about it: only the member's hash in its
// manifest counts.
func (l *logCheck) targets() []target {
	var out []target
	add := func(p changelog.Proof, own bool, format string, a ...any) {
		out = append(out, target{Proof: p, own: own, from: fmt.Sprintf(format, a...)})
	}
	for _, p := range l.proofs {
		add(p, false, "member %016x reported at %s", p.MemberID, p.Time.UTC().Format(time.RFC3339))
	}
	for _, s := range l.snaps {
		m := l.manifests[s.ID]
		if m.MadeFrom == nil {
			db := m.Database
			add(changelog.Proof{Revision: db.Revision, CompactRevision: db.CompactRevision, Hash: db.HashKV},
				true, "backup %s has", s.ID)
			out[len(out)-1].backup = s.ID
		} else if p := m.MadeFrom.Proof; p != nil {
			add(changelog.Proof{Revision: p.Revision, CompactRevision: p.CompactRevision, Hash: p.HashKV},
				true, "member %s reported at %s", p.MemberID, p.Time.UTC().Format(time.RFC3339))
		}
	}
	out = slices.DeleteFunc(out, func(t target) bool { return !l.wanted(t.Revision, t.Revision) })
	slices.SortStableFunc(out, func(a, b target) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.CompactRevision, b.CompactRevision))
	})
	return slices.CompactFunc(out, func(a, b target) bool {
		return a.Revision == b.Revision && a.CompactRevision == b.CompactRevision && a.Hash == b.Hash
	})
}

// proveHashes rebuilds databases along the log and compares them with the known hashes. One snapshot is taken
// as far as its segments lead, past later snapshots, so that one pass over the log serves all hashes. Another
// one is used after a gap or a finding.
func (l *logCheck) proveHashes(ctx context.Context) error {
	todo := l.targets()
	left := 0                   // hashes of members that could not be compared
	floor := object.Revision(0) // a snapshot before it would lead over a finding
	for len(todo) > 0 {
		base, reach, ok := l.findBase(todo[0].Revision, floor)
		if !ok || reach < todo[0].Revision {
			if !todo[0].own && !l.needsNoRebuild(todo[0].Proof) {
				left++
			}
			todo = todo[1:]
			continue
		}
		n := 0
		for n < len(todo) && todo[n].Revision <= reach {
			n++
		}
		r := roll{check: l, base: base, at: base.Revision, good: l.witnessed(base), targets: todo[:n]}
		err := r.run(ctx)
		todo = todo[r.done:]
		left += r.skipped
		floor = max(floor, r.failedAt)
		if err = l.reportRebuild(ctx, base, err); err != nil {
			return err
		}
	}
	switch {
	case left > 0:
		l.notef("%s not be compared: no good backup leads there",
			term.Counted(left, "recorded hash could", "recorded hashes could"))
	case l.verdict.Proofs == 0 && floor == 0:
		l.notef("no hash of these revisions has been reported yet")
	}
	return nil
}

// needsNoRebuild reports whether a member's hash is of a revision that no restore takes from the log. A log
// can begin before the oldest backup, and an idle cluster stays at the revision of its backup.
func (l *logCheck) needsNoRebuild(p changelog.Proof) bool {
	return p.Revision < l.oldest || slices.ContainsFunc(l.snaps, func(s changelog.Snapshot) bool {
		db := l.manifests[s.ID].Database
		contradicts := db.CompactRevision == p.CompactRevision && db.HashKV != p.Hash
		return s.Revision == p.Revision && !l.bad[string(s.ID)] && !contradicts
	})
}

// findBase returns the newest usable snapshot below a revision, and the last revision to which the usable
// segments take it.
func (l *logCheck) findBase(below, floor object.Revision) (best changelog.Snapshot, reach object.Revision,
	ok bool,
) {
	for _, s := range l.snaps {
		if s.Revision < below && s.Revision >= floor && !l.bad[string(s.ID)] {
			best, ok = s, true
		}
	}
	if !ok {
		return best, 0, false
	}
	for _, w := range changelog.Windows([]changelog.Snapshot{best}, l.usable()) {
		reach = w.To
	}
	return best, reach, true
}

// witnessed returns the newest revision up to which a snapshot's content comes from etcd itself. One made by
// a compaction may contain errors of its segments.
func (l *logCheck) witnessed(s changelog.Snapshot) object.Revision {
	at, m := s.Revision, l.manifests[s.ID]
	for m != nil && m.MadeFrom != nil && m.MadeFrom.Segments > 0 {
		at = m.MadeFrom.Revision
		if p := m.MadeFrom.Proof; p != nil {
			return max(at, p.Revision)
		}
		m = l.manifests[m.MadeFrom.Snapshot]
	}
	return at
}

// reportRebuild turns an error of a rebuild into a finding if it is about an object. That object is not used
// again, so that the next attempt uses others.
func (l *logCheck) reportRebuild(ctx context.Context, base changelog.Snapshot, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, repo.ErrFoldChanged) {
		l.notef("%v", err)
		return nil
	}
	problem, about := damage.Of(ctx, err)
	if !about {
		return err
	}
	if at, ok := errors.AsType[*rebuild.SegmentError](err); ok {
		if s, err := object.ParseSegmentKey(at.Segment); err == nil && !l.isBad(s) {
			l.report(ChangesFinding{
				Key: s.Key, First: max(s.First, at.Revision), Last: s.Last,
				Problem: problem, level: coord.LevelRebuilt, Unreadable: errors.Is(at, store.Unreadable),
			})
			return l.listAgain(ctx, l.o.Repo, l.all, func(f object.Segment) bool { return f.Holds(s.First) })
		}
	}
	l.bad[string(base.ID)] = true
	l.notef("backup %s cannot be used as a base: %s", base.ID, problem)
	return nil
}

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
	base := changelog.Snapshot{Entry: r.base.Entry, Compact: changelog.UnknownCompact}
	plan, err := changelog.Cover([]changelog.Snapshot{base}, usable, l.timeline, last)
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
