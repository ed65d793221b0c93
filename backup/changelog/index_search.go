package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

const (
	loadsAtOnce = 4
	// keptIndexesMax bounds the memory of the indexes whose events one reading keeps.
	keptIndexesMax = 64 << 20
)

// An IndexQuestion says what a reader needs of the log. The zero value needs all of it.
type IndexQuestion struct {
	// Wants selects keys. It must be safe for concurrent use.
	Wants func(key []byte) bool
	// At, if set, asks only for the values at this revision, and for all other events without their values.
	// Otherwise the reader needs each change of its keys with its time, and no other event.
	At object.Revision
	// OnlyWanted, with At, does without the other events.
	OnlyWanted bool
}

// indexListings are the indexes that one command knows.
type indexListings struct {
	mu sync.Mutex
	of map[timelineIn][]object.Segment
}

type timelineIn struct {
	store    string
	timeline object.Timeline
}

type indexListingsKey struct{}

// AllowIndexes returns a context in which questions use indexes. Restores and verifications must not get it.
func AllowIndexes(ctx context.Context) context.Context {
	return context.WithValue(ctx, indexListingsKey{}, &indexListings{of: map[timelineIn][]object.Segment{}})
}

type narrowKey struct{}

// NarrowToKeys returns a context whose histories can lack the changes of keys that the caller does not need.
func NarrowToKeys(ctx context.Context, needs func(key []byte) bool) context.Context {
	return context.WithValue(ctx, narrowKey{}, needs)
}

// list lists each timeline once. After a failure, the timeline has no indexes.
func (l *indexListings) list(ctx context.Context, r *repo.Repo, t object.Timeline) []object.Segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := timelineIn{r.Store().String(), t}
	if _, known := l.of[key]; !known {
		l.of[key], _ = ListIndexes(ctx, r, t)
	}
	return l.of[key]
}

// An IndexSearch finds the outlines that suffice for one reading of the log.
type IndexSearch struct {
	IndexQuestion
	repo       *repo.Repo
	identities []age.Identity
	indexes    []object.Segment
	overlapped func(object.Segment) bool

	mu   sync.Mutex
	kept int
}

// Search prepares a reading of sorted segments of one timeline, which can include folds. It returns nil if
// no index can help.
func (q IndexQuestion) Search(ctx context.Context, r *repo.Repo, ids []age.Identity, segs []object.Segment,
) *IndexSearch {
	known, isAllowed := ctx.Value(indexListingsKey{}).(*indexListings)
	if !isAllowed || q.Wants == nil || repo.CountSegments(segs...) < indexMinSegments {
		return nil
	}
	indexes := known.list(ctx, r, segs[0].Timeline)
	if len(indexes) == 0 {
		return nil
	}
	if needs, isNarrow := ctx.Value(narrowKey{}).(func([]byte) bool); isNarrow && q.At == 0 {
		inRange := q.Wants
		q.Wants = func(key []byte) bool { return inRange(key) && needs(key) }
	}
	return &IndexSearch{
		IndexQuestion: q, repo: r, identities: ids, indexes: indexes, overlapped: repo.OverlappedAmong(segs),
	}
}

// Outlines returns an item for each of the next segments, which have no folds. It is nil if the segment must
// be read. An index that cannot be read has no effect.
func (s *IndexSearch) Outlines(ctx context.Context, segs []object.Segment) []*Outline {
	all := make([]*Outline, len(segs))
	var g errgroup.Group
	g.SetLimit(loadsAtOnce)
	for _, name := range usableFor(s.repo, s.indexes, segs) {
		g.Go(func() error {
			x, err := loadIndex(ctx, s.repo, name, s.identities)
			if err == nil {
				s.choose(x, name, segs, all)
			}
			return err
		})
	}
	_ = g.Wait() // the segments of such an index are read
	return all
}

// choose adds the outlines of one index that suffice. It goes backwards, to see which values are replaced.
func (s *IndexSearch) choose(x *index, name object.Segment, segs []object.Segment, all []*Outline) {
	wanted := make([]bool, len(x.lives))
	for i, l := range x.lives {
		wanted[i] = s.Wants(l.key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.At > 0 {
		s.kept += x.memory
	}
	isWanted := func(e outlineEvent) bool { return wanted[e.life()] }
	for i, seg := range slices.Backward(segs) {
		o := x.outlineOf(name, seg)
		// Of overlapping segments, a reader can need the time marks in the middle.
		switch {
		case o == nil || s.kept > keptIndexesMax || s.overlapped(seg):
		case (s.At == 0 || s.OnlyWanted) && !slices.ContainsFunc(o.events, isWanted):
			all[i] = &Outline{marks: o.marks}
		case s.At > 0 && !o.hasLastValue(wanted, s.At):
			all[i] = o
		}
	}
}

// hasLastValue reports whether the outline has the last put of a wanted life, up to a revision. It unmarks
// the lives that it changes, since their earlier values are replaced.
func (o *Outline) hasLastValue(wanted []bool, upTo object.Revision) (has bool) {
	at := o.last
	for _, e := range slices.Backward(o.events) {
		if at <= upTo && wanted[e.life()] {
			has, wanted[e.life()] = has || e.code&bitDeleted == 0, false
		}
		if e.code&bitSameRevision == 0 {
			at--
		}
	}
	return has
}

// maxListedIndexes bounds the names that are read of one timeline: more than two years of indexes.
const maxListedIndexes = 20_000

// ListIndexes returns the indexes of a timeline, whoever has written them, in the order of their revisions.
func ListIndexes(ctx context.Context, r *repo.Repo, t object.Timeline) (all []object.Segment, _ error) {
	listed := 0
	for info, err := range r.Store().List(ctx, object.IndexPrefix(t), "") {
		if err != nil {
			return nil, fmt.Errorf("list the indexes of timeline %s: %w", t, err)
		}
		if listed++; listed > maxListedIndexes {
			break
		}
		if x, err := object.ParseIndexKey(info.Key); err == nil {
			x.Size, x.Modified = info.Size, info.Modified
			all = append(all, x)
		}
	}
	return all, nil
}

// usableFor returns those of the indexes that can cover some of the segments. An index can hide changes, so
// it needs a trusted signature even where --allow-unsigned accepts other segments.
func usableFor(r *repo.Repo, indexes, segs []object.Segment) []object.Segment {
	return slices.DeleteFunc(slices.Clone(indexes), func(x object.Segment) bool {
		isWithin := func(s object.Segment) bool { return x.First <= s.First && s.Last <= x.Last }
		return x.Size > indexMaxBytes || !slices.ContainsFunc(segs, isWithin) ||
			r.Trust() != nil && (x.Proof == "" || r.JudgeSegment(x).State != trust.Trusted)
	})
}

// ReadWhole returns the stored bytes of a segment or an index, once their signed hash is compared.
func ReadWhole(ctx context.Context, r *repo.Repo, s object.Segment) (data []byte, err error) {
	body, err := r.SegmentData(ctx, s)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, body.Close()) }()
	if data, err = io.ReadAll(io.LimitReader(body, s.Size+1)); err != nil {
		return nil, fmt.Errorf("read segment %s: %w", s.Key, err)
	}
	if int64(len(data)) > s.Size { // its signature is checked only at its end
		return nil, fmt.Errorf("read segment %s: %w: longer than listed", s.Key, ErrDamaged)
	}
	return data, nil
}

// loadIndex reads an index, and checks every byte of it.
func loadIndex(ctx context.Context, r *repo.Repo, name object.Segment, ids []age.Identity,
) (_ *index, err error) {
	stored, err := ReadWhole(ctx, r, name)
	if err != nil {
		return nil, err
	}
	plain, err := NewUnsealReader(bytes.NewReader(stored), name.Encrypted, ids)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	content, err := io.ReadAll(io.LimitReader(plain, 2*indexMaxBytes))
	if err != nil {
		return nil, err
	}
	if len(content) == 2*indexMaxBytes {
		return nil, fmt.Errorf("%w: the index is too large", ErrDamaged)
	}
	return parseIndex(content)
}

// outlineOf returns nil unless the index with that name covers exactly this segment. Only the host that has
// signed a segment can describe the segment, so one master cannot hide what another has recorded.
func (x *index) outlineOf(name, s object.Segment) *Outline {
	o := x.outlines[s.ID]
	if o == nil || o.first != s.First || o.last != s.Last || o.size != s.Size || name.Timeline != s.Timeline {
		return nil
	}
	own, _ := object.ProofOf(name)
	proof, isSigned := object.ProofOf(s)
	if proof.Signer != own.Signer || isSigned && !bytes.Equal(proof.Sum[:], o.sum) {
		return nil
	}
	return o
}

// An IndexProblem is why an index is of no use, or does harm.
type IndexProblem struct {
	Index object.Segment
	// Unread is why the index cannot be read. If it is nil, the index misdescribes the segment Differs.
	Unread  error
	Differs object.Segment
}

// CheckIndexes compares the usable ones of the indexes with segments. digests has the Sum of each segment
// that was read, by its key.
func CheckIndexes(ctx context.Context, r *repo.Repo, indexes, segs []object.Segment, ids []age.Identity,
	digests map[string]uint64,
) (all []IndexProblem) {
	for _, name := range usableFor(r, indexes, segs) {
		x, err := loadIndex(ctx, r, name, ids)
		if err != nil {
			all = append(all, IndexProblem{Index: name, Unread: err})
			continue
		}
		differs := slices.IndexFunc(segs, func(s object.Segment) bool {
			var d OutlineDigest
			o := x.outlineOf(name, s)
			want, wasRead := digests[s.Key]
			return o != nil && wasRead && (o.Replay(d.Add) != nil || d.Sum() != want)
		})
		if differs >= 0 {
			all = append(all, IndexProblem{Index: name, Differs: segs[differs]})
		}
	}
	return all
}
