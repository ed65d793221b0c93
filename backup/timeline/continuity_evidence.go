package timeline

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// sampleNote has FactSampled facts of a timeline's newest snapshot.
type sampleNote struct {
	Revisions []object.Revision `json:"revisions"`
	Sums      []byte            `json:"sums"`
}

// endNote has the newest records of that snapshot.
type endNote struct {
	Sample   sampleNote      `json:"sample"`
	Revision object.Revision `json:"revision"`
	Record   uint16          `json:"record"`
	Empty    bool            `json:"empty,omitempty"`
}

func sampleOf(facts []Fact) (s sampleNote) {
	for _, f := range facts {
		s.Revisions, s.Sums = append(s.Revisions, f.Revision), append(s.Sums, byte(f.Value))
	}
	return s
}

func (s *sampleNote) facts() (all []Fact) {
	if s == nil || len(s.Sums) != len(s.Revisions) {
		return nil
	}
	for i, rev := range s.Revisions {
		all = append(all, FactSampled.Of(rev, uint64(s.Sums[i])))
	}
	return all
}

func (e *endNote) facts() []Fact {
	switch {
	case e == nil:
		return nil
	case e.Revision == 0:
		return e.Sample.facts()
	case e.Empty:
		return append(e.Sample.facts(), FactEmpty.Of(e.Revision, 0))
	}
	return append(e.Sample.facts(), FactRecord.Of(e.Revision, uint64(e.Record)))
}

// NoteReading stores the facts of a timeline's next snapshot. Call it before the manifest is written: a
// recorder that finds a snapshot without them may have to leave a gap.
func (h *History) NoteReading(ctx context.Context, t object.Timeline, r SnapshotReading) error {
	end := endNote{
		Sample: sampleOf(r.Newest), Revision: r.End.Revision, Record: uint16(r.End.Value),
		Empty: r.End.Kind == FactEmpty,
	}
	return errors.Join(putNote(ctx, h.repo, noteKey(t, endKind), endKind, end),
		putNote(ctx, h.repo, noteKey(t, sampleKind), sampleKind, sampleOf(r.Oldest)))
}

// Publish writes a snapshot's facts and its manifest. A backup does not fail for want of the facts, but a
// store that has just accepted the manifest is asked once more.
func (h *History) Publish(ctx context.Context, m *object.Manifest, r SnapshotReading) error {
	unnoted := h.NoteReading(ctx, m.Timeline, r)
	err := h.repo.PutManifest(ctx, m)
	if err == nil && unnoted != nil {
		_ = h.NoteReading(ctx, m.Timeline, r)
	}
	return err
}

// LastSnapshot returns the manifest of a timeline's newest snapshot that counts; nil if it has none.
func (h *History) LastSnapshot(t object.Timeline) *object.Manifest {
	if l := find(slices.Concat(h.lines, h.imports), t); l != nil {
		return l.last
	}
	return nil
}

// SnapshotPast returns what is known of a timeline from its newest snapshot, which may be nil.
func (h *History) SnapshotPast(ctx context.Context, m *object.Manifest) (Past, error) {
	if m == nil {
		return Past{}, nil
	}
	db := m.Database
	past := Past{Reach: db.Revision, Term: m.Source.RaftTerm, Facts: []Fact{
		FactKeys.Of(db.Revision, uint64(db.Keys)),
		HashFact(db.Revision, db.CompactRevision, db.HashKV),
	}}
	oldest, err := getNote[sampleNote](ctx, h, noteKey(m.Timeline, sampleKind), sampleKind)
	if err != nil {
		return past, err
	}
	end, err := getNote[endNote](ctx, h, noteKey(m.Timeline, endKind), endKind)
	past.Facts = slices.Concat(past.Facts, oldest.facts(), end.facts())
	return past, err
}

// MarkPast returns what is known of a timeline from its recorder's mark.
func MarkPast(mark coord.Recorded) Past {
	past := Past{Reach: mark.Check, Highest: mark.Highest, Term: mark.RaftTerm}
	if mark.Check > 0 {
		past.Facts = []Fact{EventsFact(mark.Check, mark.CheckSHA256)}
	}
	return past
}

// Past returns what is known of a timeline from its newest snapshot, which may be nil, and the change log
// after that.
func (h *History) Past(ctx context.Context, t object.Timeline, last *object.Manifest, mark coord.Recorded,
) (Past, error) {
	past, err := h.SnapshotPast(ctx, last)
	if err != nil {
		return past, err
	}
	logged, err := h.segmentFacts(ctx, t, last)
	if err != nil {
		return past, fmt.Errorf("list the change log of timeline %s: %w", t, err)
	}
	past.Highest = max(past.Reach, mark.Through)
	for _, f := range slices.Concat(MarkPast(mark).Facts, logged) {
		past.Facts, past.Highest = append(past.Facts, f), max(past.Highest, f.Revision)
	}
	if last != nil {
		past.Reach = reachOf(last.Database.Revision, past.Highest, mark.Gaps)
	}
	return past, nil
}

// reachOf returns the last revision that a snapshot and a change log with this end and these gaps lead to.
func reachOf(snapshot, end object.Revision, gaps []coord.RecordedGap) object.Revision {
	for _, g := range gaps {
		if g.To > snapshot {
			end = min(end, g.From-1)
		}
	}
	return max(snapshot, end)
}

const (
	// listedMax bounds the segments that are listed for a snapshot: two days' worth at the default interval.
	listedMax = 20000
	// straddle is how many revisions before a snapshot the listing begins, to include the segment around it.
	straddle = 1000
)

// segmentFacts returns the facts in the names of the segments since a snapshot.
func (h *History) segmentFacts(ctx context.Context, t object.Timeline, since *object.Manifest,
) (facts []Fact, _ error) {
	var from object.Revision
	var id object.SnapshotID
	if since != nil {
		from, id = since.Database.Revision, since.ID
	}
	for s, err := range h.segmentsSince(ctx, t, from, id) {
		if err != nil {
			return facts, err
		}
		facts = append(facts, SegmentFacts(s)...)
	}
	return facts, nil
}

// segmentsSince lists the segments that are evidence, from the revision and the day of a snapshot on.
func (h *History) segmentsSince(ctx context.Context, t object.Timeline, from object.Revision,
	id object.SnapshotID,
) iter.Seq2[object.Segment, error] {
	return func(yield func(object.Segment, error) bool) {
		after, listed := object.SegmentKey(t, max(0, from-straddle), 0, id, false), 0
		for info, err := range h.repo.Store().List(ctx, path.Dir(path.Dir(after))+"/", after) {
			if err != nil {
				yield(object.Segment{}, err)
				return
			}
			s, err := object.ParseSegmentKey(info.Key)
			s.Modified = info.Modified
			counts := err == nil && s.Last >= from && s.Last <= object.RevisionMax &&
				h.IsEvidence(h.repo.JudgeSegment(s))
			if listed++; listed > listedMax || counts && !yield(s, nil) {
				return
			}
		}
	}
}

// IsEvidence reports whether an object with this signature can contradict a running cluster. Where masters
// sign, an unsigned one cannot: anybody may have written it.
func (h *History) IsEvidence(v trust.Verdict) bool {
	return h.repo.Trust() == nil || h.Hears(v) && v.State != trust.Unsigned
}

// sharesOldest reports whether a snapshot has some of the oldest records of a timeline, and contradicts none.
func (h *History) sharesOldest(ctx context.Context, r SnapshotReading, t object.Timeline) (bool, error) {
	stored, err := getNote[sampleNote](ctx, h, noteKey(t, sampleKind), sampleKind)
	past := Past{Facts: stored.facts()}
	isShared := func(f Fact) bool { return slices.Contains(r.Oldest, f) }
	v := Compare(past, Present{Facts: r.Oldest})
	return v.Answer != Different && slices.ContainsFunc(past.Facts, isShared), err
}

// Resumes reports whether a snapshot is of the established history, which has returned after another one was
// backed up in its place: its disk is mounted again, or its members have started later than a stray one.
func (h *History) Resumes(ctx context.Context, c Cluster, r SnapshotReading) (bool, error) {
	others := slices.DeleteFunc(h.openLines(), func(l *line) bool { return l.last == nil })
	if len(others) == 0 || h.main.contradictedBy(c) != "" {
		return false, nil
	}
	for _, l := range others {
		related, err := h.sharesOldest(ctx, r, l.side.Timeline)
		if err != nil || related {
			return false, err
		}
	}
	return h.sharesOldest(ctx, r, h.main.side.Timeline)
}
