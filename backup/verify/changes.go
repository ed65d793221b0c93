package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/term"
)

// ChangesVerdict is the outcome for the part of a timeline's change log that was read.
type ChangesVerdict struct {
	Timeline object.Timeline `json:"timeline"`
	// First and Last are the oldest and the newest revision that was read, from Segments objects with Bytes
	// in all.
	First    object.Revision `json:"first"`
	Last     object.Revision `json:"last"`
	Segments int             `json:"segments"`
	Bytes    int64           `json:"bytes"`
	// Level is how thoroughly everything was verified. Reach is the last restorable revision of each level,
	// the strongest first.
	Level  string  `json:"level"`
	Reach  []Reach `json:"reach,omitempty"`
	OK     bool    `json:"ok"`
	Result string  `json:"result"` // as in a Verdict
	// Proofs counts the hashes, of members and of later streamed snapshots, that the rebuilt databases had.
	Proofs int `json:"proofs"`
	// Ranges are the good revisions, with their levels.
	Ranges   []coord.VerifiedRange `json:"ranges,omitempty"`
	Findings []ChangesFinding      `json:"findings,omitempty"`
	// Notes are no findings: reported gaps, segments without a snapshot before them, hashes that could not be
	// compared.
	Notes   []string `json:"notes,omitempty"`
	Seconds float64  `json:"seconds"`
}

// ChangesFinding is a problem of a change log.
type ChangesFinding struct {
	Key     string          `json:"key,omitempty"` // of the segment; empty if the problem is not about a single object
	First   object.Revision `json:"first"`
	Last    object.Revision `json:"last"`
	Problem string          `json:"problem"`
	// Unreadable is set if the store did not return the segment, which may be intact.
	Unreadable bool `json:"unreadable,omitempty"`
	// Cause is CauseTwoHistories or CauseLostKeys if no object is damaged.
	Cause string `json:"cause,omitempty"`

	level string // the refuted level; empty if no result is recorded
}

// logCheck verifies the change log of one timeline.
type logCheck struct {
	segmentSet
	o         *Options
	timeline  object.Timeline
	snaps     []changelog.Snapshot // readable, and without known problems
	manifests map[object.SnapshotID]*object.Manifest
	oldest    object.Revision // of the timeline's backups, damaged ones included
	want      []span          // revisions to verify
	chosen    []object.Segment
	proofs    []changelog.Proof
	opened    bool // an identity has decrypted a backup, so it is not simply a wrong one
	backups   []Verdict
	verdict   ChangesVerdict
}

// changeLogs verifies the change log. With All, that is all of it; otherwise the part after each chosen
// backup up to the next one and, unless backups are named, all revisions that were never verified at this
// level.
func (o *Options) changeLogs(ctx context.Context, c *repo.Catalog, entries []repo.Entry, verdicts []Verdict) (
	out []ChangesVerdict, err error,
) {
	for i, s := range c.Segments { // in order of their timelines
		if i > 0 && c.Segments[i-1].Timeline == s.Timeline {
			continue
		}
		l, err := o.newLogCheck(ctx, c, s.Timeline, verdicts)
		if err != nil {
			return nil, err
		}
		if err := l.choose(ctx, entries); err != nil {
			return nil, err
		}
		if len(l.chosen) == 0 {
			found, err := l.holesAlone(ctx)
			if err != nil {
				return nil, err
			}
			out = append(out, found...)
			continue
		}
		begun := time.Now()
		if err := l.run(ctx); err != nil {
			return nil, err
		}
		l.verdict.Seconds = time.Since(begun).Seconds()
		l.recordRanges(ctx)
		out = append(out, l.verdict)
	}
	return out, nil
}

func (o *Options) newLogCheck(ctx context.Context, c *repo.Catalog, t object.Timeline, verdicts []Verdict) (
	*logCheck, error,
) {
	l := &logCheck{
		segmentSet: segmentSet{c.SegmentsOf(t), map[string]bool{}, map[*object.Fold][]object.Segment{}},
		o:          o, timeline: t, manifests: map[object.SnapshotID]*object.Manifest{},
		verdict: ChangesVerdict{Timeline: t, Level: coord.LevelContent},
	}
	l.backups = slices.DeleteFunc(slices.Clone(verdicts), func(v Verdict) bool { return v.Timeline != t })
	var usable []repo.Entry
	for _, e := range c.Backups() {
		if e.Timeline == t {
			l.oldest = min(cmp.Or(l.oldest, e.Revision), e.Revision)
		}
		i := slices.IndexFunc(verdicts, func(v Verdict) bool { return v.ID == e.ID })
		l.opened = l.opened || i >= 0 && e.Encrypted && verdicts[i].OK &&
			verdicts[i].Level != coord.LevelBytes
		if e.Timeline == t && (i < 0 || verdicts[i].OK) {
			usable = append(usable, e)
		}
	}
	var mu sync.Mutex
	err := point.Each(ctx, usable, func(ctx context.Context, _ int, e repo.Entry) error {
		m, err := o.Repo.Manifest(ctx, e)
		if _, about := damage.Of(ctx, err); about {
			return nil // its own verdict says so
		}
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		l.manifests[e.ID] = m
		l.snaps = append(l.snaps, changelog.Snapshot{Entry: e, Compact: m.Database.CompactRevision})
		return nil
	})
	slices.SortFunc(l.snaps, func(a, b changelog.Snapshot) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.ID, b.ID))
	})
	return l, err
}

// choose decides which segments are read.
func (l *logCheck) choose(ctx context.Context, entries []repo.Entry) error {
	if l.o.All {
		l.want = []span{{1, endless}}
	}
	for _, e := range entries {
		if e.Timeline == l.timeline && !l.o.All {
			l.want = append(l.want, span{e.Revision + 1, l.nextSnapshot(e.Revision)})
		}
	}
	for _, v := range l.backups {
		if v.mixed != nil {
			l.want = append(l.want, span{v.mixed.Revision, v.mixed.Revision})
		}
	}
	if len(l.want) > 0 && !l.o.All && !l.o.named() {
		unread, err := l.unverified(ctx)
		if err != nil {
			return err
		}
		l.want = append(l.want, unread...)
	}
	if err := l.unfoldEdges(ctx); err != nil {
		return err
	}
	for _, s := range l.all {
		if l.wanted(s.First, s.Last) {
			l.chosen = append(l.chosen, s)
		}
	}
	return nil
}

func (l *logCheck) wanted(first, last object.Revision) bool {
	return slices.ContainsFunc(l.want, func(w span) bool { return w.meets(first, last) })
}

// nextSnapshot returns the revision of the next snapshot above r. From there on, restore points begin with
// that one.
func (l *logCheck) nextSnapshot(r object.Revision) object.Revision {
	for _, s := range l.snaps {
		if s.Revision > r {
			return s.Revision
		}
	}
	return endless
}

// unverified returns the revisions that no verification has found good at the level of this one.
func (l *logCheck) unverified(ctx context.Context) ([]span, error) {
	marked, err := l.o.Repo.Marks().VerifiedRanges(ctx, l.timeline)
	if err != nil {
		return nil, err
	}
	level := coord.LevelContent
	switch {
	case l.o.Boot != nil:
		level = coord.LevelRebuilt
	case len(l.o.Identities) == 0 &&
		slices.ContainsFunc(l.all, func(s object.Segment) bool { return s.Encrypted }):
		level = coord.LevelBytes
	}
	var out []span
	next := object.Revision(1)
	for _, m := range marked {
		if !m.OK || !coord.LevelAtLeast(m.Level, level) {
			continue
		}
		if m.First > next {
			out = append(out, span{next, m.First - 1})
		}
		next = m.Last + 1
	}
	return append(out, span{next, endless}), nil
}

// run reads, compares and, in a deep verification, rebuilds.
func (l *logCheck) run(ctx context.Context) error {
	v := &l.verdict
	v.Segments = repo.CountSegments(l.chosen...)
	v.First, v.Last = l.chosen[0].First, l.chosen[0].Last
	for _, s := range l.chosen {
		v.Bytes += s.Size
		v.Last = max(v.Last, s.Last)
	}
	if err := l.readSegments(ctx); err != nil {
		return err
	}
	if v.Level != coord.LevelBytes {
		if err := l.compareOverlaps(ctx); err != nil {
			return err
		}
	}
	if err := l.findHoles(ctx); err != nil {
		return err
	}
	for _, r := range RunsOf(l.withoutBad(l.chosen)) {
		l.addRange(r.first, r.last, v.Level)
	}
	l.reportJoins()
	if l.o.Boot != nil && v.Level != coord.LevelBytes {
		if err := l.proveHashes(ctx); err != nil {
			return err
		}
	}
	err := cmp.Or(l.noteOlderUsers(ctx), l.excuseAccepted(ctx))
	v.OK = len(v.Findings) == 0
	v.Result = v.result()
	return err
}

// noteOlderUsers says so if no snapshot has the last change of users yet.
func (l *logCheck) noteOlderUsers(ctx context.Context) error {
	all, err := timeline.UsersChanges(ctx, l.o.Repo, l.timeline)
	if len(all) == 0 {
		return err
	}
	last := all[len(all)-1]
	hasIt := func(s changelog.Snapshot) bool { return !last.Follows(timeline.UsersOf(l.manifests[s.ID])) }
	if !slices.ContainsFunc(l.snaps, hasIt) {
		l.notef("no snapshot has the change of users, roles or passwords that was seen at %s", term.Time(last.By.At))
	}
	return nil
}

func (l *logCheck) report(f ChangesFinding) {
	l.verdict.Findings = append(l.verdict.Findings, f)
	if f.Key != "" {
		l.bad[f.Key] = true
	}
}

func (l *logCheck) notef(format string, a ...any) {
	l.verdict.Notes = append(l.verdict.Notes, fmt.Sprintf(format, a...))
}

// addRange records that a range is good at a level.
func (l *logCheck) addRange(first, last object.Revision, level string) {
	if first <= last {
		l.verdict.Ranges = append(l.verdict.Ranges, coord.VerifiedRange{
			First: first, Last: last, Level: level, OK: true, At: l.o.Now(), Host: l.o.Host,
		})
	}
}

// recordRanges stores the results, and leaves one result for each revision in the verdict. A failure to store
// them does not change them.
func (l *logCheck) recordRanges(ctx context.Context) {
	checks := slices.Clone(l.verdict.Ranges)
	for _, f := range l.verdict.Findings {
		if f.level != "" && !f.Unreadable {
			checks = append(checks, coord.VerifiedRange{
				First: f.First, Last: f.Last, Level: f.level, Problem: f.Problem, At: l.o.Now(),
				Host: l.o.Host,
			})
		}
	}
	if len(checks) == 0 && l.verdict.Result == ResultUnreadable {
		return // earlier results may be unreadable too, and would be replaced
	}
	from := l.all[0].First
	for _, s := range l.snaps {
		from = min(from, s.Revision)
	}
	if err := l.o.Repo.Marks().PutVerifiedRanges(ctx, l.timeline, from, checks); err != nil {
		l.notef("the marks of verified ranges could not be written: %v", err)
	}
	l.setReach(checks)
	l.verdict.Ranges = coord.StrongestRanges(l.verdict.Ranges)
}

// listIndexes returns the indexes that this verification compares with their segments.
func (l *logCheck) listIndexes(ctx context.Context) ([]object.Segment, error) {
	if l.o.Boot == nil {
		return nil, nil
	}
	return changelog.ListIndexes(ctx, l.o.Repo, l.timeline)
}

// checkIndexes compares indexes with segments that were read. A search passes over an index that it cannot
// read, so only one with wrong content is damage. Neither refutes a restore point.
func (l *logCheck) checkIndexes(ctx context.Context, indexes, segs []object.Segment, reads []segmentRead) {
	digests := map[string]uint64{}
	for i, r := range reads {
		if r.problem == "" && !r.removed && !r.blind {
			digests[segs[i].Key] = r.digest
		}
	}
	if len(digests) == 0 {
		return
	}
	for _, p := range changelog.CheckIndexes(ctx, l.o.Repo, indexes, segs, l.o.Identities, digests) {
		x := p.Index
		wasNamed := l.bad[x.Key] // an index can have segments in two batches
		switch l.bad[x.Key] = true; {
		case wasNamed:
		case p.Unread != nil:
			l.notef("the index of revisions %d to %d cannot be read, so searches there are slower: %v",
				x.First, x.Last, p.Unread)
		default:
			l.o.falseIndexes = append(l.o.falseIndexes, Damage{x.Key, fmt.Sprintf(
				"the index differs from revisions %d to %d, so searches can miss changes",
				p.Differs.First, p.Differs.Last)})
		}
	}
}
