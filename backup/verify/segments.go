package verify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

const (
	// segmentWorkers is how many segments are decoded at once; each takes some 20 MiB.
	segmentWorkers = 4
	// RequestsAhead is how many segments of at most aheadMax bytes are requested before they are decoded.
	// Their bytes wait in the connections.
	RequestsAhead = 128
	aheadMax      = 64 << 10
	// segmentProofsMax bounds the proofs that are kept of one segment.
	segmentProofsMax = 256
)

// segmentRead is the outcome of reading one segment.
type segmentRead struct {
	problem string
	removed bool  // since it was listed
	blind   bool  // encrypted, and there is no identity
	locked  error // no identity decrypts it
	proofs  []changelog.Proof
	digest  uint64 // for the comparison with an index, in a deep verification

	unreadable bool // the problem is no damage
}

// readSegments reads every chosen segment to its end.
func (l *logCheck) readSegments(ctx context.Context) error {
	var done atomic.Int64
	var locked error
	opened, removed := l.opened, 0
	indexes, err := l.listIndexes(ctx)
	if err != nil {
		return err
	}
	for group := range repo.GroupSegments(l.chosen, repo.FoldBatchSize) {
		segs, err := repo.UnfoldRemaining(ctx, l.o.Repo, group, repo.EveryFold)
		if err != nil {
			return err
		}
		reads, err := l.o.readBatch(ctx, segs, &done, l.verdict.Bytes)
		if err != nil {
			return err
		}
		removed += max(0, repo.CountSegments(group...)-len(segs))
		for i, r := range reads {
			locked, opened = cmp.Or(locked, r.locked), opened || r.locked == nil
			if l.addRead(segs[i], r); r.removed {
				removed++
			}
		}
		l.splitFolds(group, segs)
		l.checkIndexes(ctx, indexes, segs, reads)
	}
	if locked != nil && !opened { // then the identities are wrong, not the segments damaged
		return fail.Hint(locked, "--identity FILE with one of the keys that it is encrypted to")
	}
	if removed > 0 {
		l.notef("%s removed while the log was verified",
			term.Counted(removed, "segment was", "segments were"))
	}
	if l.verdict.Level == coord.LevelBytes {
		l.notef("bytes only: without an identity segments cannot be decrypted")
	}
	return nil
}

func (l *logCheck) addRead(s object.Segment, r segmentRead) {
	switch {
	case r.removed:
		l.bad[s.Key] = true
	case r.problem != "":
		l.report(ChangesFinding{
			Key: s.Key, First: s.First, Last: s.Last, Problem: r.problem, level: l.verdict.Level,
			Unreadable: r.unreadable,
		})
	}
	if r.blind {
		l.verdict.Level = coord.LevelBytes
	}
	l.proofs = append(l.proofs, r.proofs...)
}

// readBatch reads single segments, and adds their bytes to done.
func (o *Options) readBatch(ctx context.Context, segs []object.Segment, done *atomic.Int64, total int64) (
	[]segmentRead, error,
) {
	reads := make([]segmentRead, len(segs))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(RequestsAhead)
	decoders, large := make(slots, segmentWorkers), make(slots, segmentWorkers)
	for i, s := range segs {
		g.Go(func() (err error) {
			if s.Size > aheadMax {
				defer large.occupy()()
			}
			reads[i], err = o.readSegment(gctx, s, decoders)
			o.Progress.Report("changes", done.Add(s.Size), total)
			return err
		})
	}
	return reads, g.Wait()
}

// slots bound how many goroutines do something at once.
type slots chan struct{}

func (s slots) occupy() (release func()) {
	s <- struct{}{}
	return func() { <-s }
}

// readSegment reads one segment as thoroughly as possible. Its error is about the connection to it.
func (o *Options) readSegment(ctx context.Context, s object.Segment, decoders slots,
) (out segmentRead, err error) {
	out.blind = s.Encrypted && len(o.Identities) == 0
	if out.blind {
		err = o.checkStored(ctx, s)
	} else {
		var digest *changelog.OutlineDigest
		if o.Boot != nil {
			digest = new(changelog.OutlineDigest)
			defer func() { out.digest = digest.Sum() }()
		}
		out.proofs, err = decodeSegment(ctx, o.Repo, s, o.Identities, decoders, digest)
	}
	var none *age.NoIdentityMatchError
	switch problem, about := damage.Of(ctx, err); {
	case errors.As(err, &none):
		out.locked = err
		out.problem = "the identities decrypt other segments, but not this one: its header is damaged, or " +
			"it is encrypted to another key (repeat --identity for more keys)"
	case errors.Is(err, store.NotFound):
		out.removed = true // by a prune: a lost one is a hole in the next listing
	case about:
		out.problem, out.unreadable = problem, errors.Is(err, store.Unreadable)
	case err != nil:
		return out, err
	}
	return out, nil
}

// ageIntro is the beginning of every age file.
const ageIntro = "age-encryption.org/v1\n"

// checkStored reads an encrypted segment without an identity. Only the store's own hash can prove its bytes.
func (o *Options) checkStored(ctx context.Context, s object.Segment) error {
	var intro head
	if _, err := HashSegment(ctx, o.Repo, s, &intro); err != nil {
		return err
	}
	if !bytes.Equal(intro.b, []byte(ageIntro)) {
		return damage.Errorf("segment %s is not encrypted with age, contrary to its name", s.Key)
	}
	return nil
}

// HashSegment reads a segment, writes it to w, and returns its SHA-256. It compares the size with the listing
// and the hash with the one that the store reports, if any.
func HashSegment(ctx context.Context, r *repo.Repo, s object.Segment, w io.Writer) (sum [32]byte, err error) {
	body, err := r.SegmentData(ctx, s)
	if err != nil {
		return sum, err
	}
	h := sha256.New()
	n, err := io.Copy(io.MultiWriter(h, w), body)
	if err = errors.Join(err, body.Close()); err != nil {
		return sum, fmt.Errorf("read segment %s: %w", s.Key, err)
	}
	if h.Sum(sum[:0]); s.Proof != "" && n == s.Size {
		return sum, nil // SegmentData has compared the hash in the name
	}
	switch info, err := r.Store().Head(ctx, s.Key); {
	case n != s.Size:
		return sum, damage.Errorf("segment %s has %d bytes, but %d in the listing", s.Key, n, s.Size)
	case err != nil && !errors.Is(err, store.Denied):
		return sum, fmt.Errorf("stat segment %s: %w", s.Key, err)
	case err == nil && info.SHA256 != [32]byte{} && info.SHA256 != sum:
		return sum, damage.Errorf("segment %s does not match the SHA-256 that %s reports", s.Key, r.Store())
	}
	return sum, nil
}

// head keeps the first bytes that are written to it.
type head struct{ b []byte }

func (h *head) Write(p []byte) (int, error) {
	h.b = append(h.b, p[:min(len(p), len(ageIntro)-len(h.b))]...)
	return len(p), nil
}

// CheckSegment decodes a segment and returns its proofs. It checks the header against the name, the order of
// the events, and all hashes.
func CheckSegment(ctx context.Context, r *repo.Repo, s object.Segment, ids []age.Identity) (
	proofs []changelog.Proof, err error,
) {
	return decodeSegment(ctx, r, s, ids, make(slots, 1), nil)
}

// NewChecker returns CheckSegment without identities for many goroutines, of which a few decode at a time.
func NewChecker(r *repo.Repo) func(context.Context, object.Segment) error {
	decoders := make(slots, segmentWorkers)
	return func(ctx context.Context, s object.Segment) error {
		_, err := decodeSegment(ctx, r, s, nil, decoders, nil)
		return err
	}
}

// decodeSegment adds the records to digest, unless that is nil.
func decodeSegment(ctx context.Context, r *repo.Repo, s object.Segment, ids []age.Identity, decoders slots,
	digest *changelog.OutlineDigest,
) (proofs []changelog.Proof, err error) {
	body, err := r.SegmentData(ctx, s)
	if err != nil {
		return nil, err
	}
	defer decoders.occupy()()
	seg, err := changelog.NewSegment(body, s, ids)
	if err != nil {
		return nil, fmt.Errorf("open segment %s: %w", s.Key, errors.Join(err, body.Close()))
	}
	defer func() { err = errors.Join(err, seg.Close()) }()
	for {
		rec, err := seg.Next()
		if errors.Is(err, io.EOF) {
			return proofs, nil
		}
		if err == nil && digest != nil {
			err = digest.Add(rec)
		}
		if err != nil {
			return proofs, fmt.Errorf("segment %s: %w", s.Key, err)
		}
		if rec.Kind == changelog.KindProof && len(proofs) < segmentProofsMax {
			proofs = append(proofs, rec.Proof)
		}
	}
}

// compareOverlaps reports segments that hold different changes for the same revisions.
func (l *logCheck) compareOverlaps(ctx context.Context) error {
	pairs := changelog.Overlaps(l.usable())
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(segmentWorkers / 2)
	found := make([]string, len(pairs))
	for i, p := range pairs {
		if !l.wanted(p[0].First, p[0].Last) && !l.wanted(p[1].First, p[1].Last) {
			continue
		}
		g.Go(func() (err error) {
			found[i], err = l.o.compareSegments(gctx, p[0], p[1])
			if errors.Is(err, store.Unreadable) {
				return nil // that one was not chosen, or it would have been reported
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, p := range pairs {
		if found[i] != "" { // only a proof can show which of the two is wrong
			l.report(ChangesFinding{
				Key: p[1].Key, First: max(p[0].First, p[1].First),
				Last: min(p[0].Last, p[1].Last), Problem: found[i] + "; the other segment is " + p[0].Key,
				level: coord.LevelContent,
			})
			l.bad[p[0].Key] = true
		}
	}
	return nil
}

// compareSegments returns the difference between two segments, or "".
func (o *Options) compareSegments(ctx context.Context, a, b object.Segment) (string, error) {
	x, err := changelog.OpenSegment(ctx, o.Repo, a, o.Identities)
	if err != nil {
		return "", err
	}
	y, err := changelog.OpenSegment(ctx, o.Repo, b, o.Identities)
	if err != nil {
		return "", errors.Join(err, x.Close())
	}
	err = changelog.Agree(x.Decoder, y.Decoder)
	problem := ""
	if text, about := damage.Of(ctx, err); about && !errors.Is(err, store.Unreadable) {
		problem, err = text, nil
	}
	return problem, errors.Join(err, x.Close(), y.Close())
}

// A segmentSet has the segments of a timeline as they were listed, and knows which of them cannot be used.
type segmentSet struct {
	all []object.Segment
	bad map[string]bool // segments with a finding, and snapshots that cannot be used as a base
	// split has the remaining members of the folds in which one is bad or was removed.
	split map[*object.Fold][]object.Segment
}

// usable returns the segments without findings, including those that were not read.
func (set *segmentSet) usable() []object.Segment { return set.withoutBad(set.all) }

func (set *segmentSet) withoutBad(segs []object.Segment) (out []object.Segment) {
	for _, s := range segs {
		if members, ok := set.split[s.Fold]; ok {
			out = append(out, members...)
		} else {
			out = append(out, s)
		}
	}
	return slices.DeleteFunc(out, set.isBad)
}

func (set *segmentSet) isBad(s object.Segment) bool { return set.bad[s.Key] }

// splitFolds keeps the members of a group's folds if some are bad or missing. singles is the unfolded group.
func (set *segmentSet) splitFolds(group, singles []object.Segment) {
	for _, f := range group {
		if f.Fold == nil {
			continue
		}
		members := repo.FoldMembersIn(f, singles)
		if !repo.IsFoldComplete(f, members) || slices.ContainsFunc(members, set.isBad) {
			set.split[f.Fold] = members
		}
	}
}

// listAgain splits the wanted folds among segs into their remaining members.
func (set *segmentSet) listAgain(ctx context.Context, r *repo.Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) (err error) {
	for i, f := range segs {
		if err == nil && f.Fold != nil && wanted(f) {
			set.split[f.Fold], err = repo.UnfoldRemaining(ctx, r, segs[i:i+1], repo.EveryFold)
		}
	}
	return err
}

// unfoldUsable is repo.Unfold. After ErrFoldChanged, the usable segments no longer have the wanted folds.
func (set *segmentSet) unfoldUsable(ctx context.Context, r *repo.Repo, segs []object.Segment,
	wanted func(object.Segment) bool,
) ([]object.Segment, error) {
	out, err := repo.Unfold(ctx, r, segs, wanted)
	if errors.Is(err, repo.ErrFoldChanged) {
		err = cmp.Or(set.listAgain(ctx, r, segs, wanted), err)
	}
	return out, err
}

// unfoldEdges unfolds where the wanted revisions begin and end, so that no others are read. It also unfolds
// where orphans end, which are counted.
func (l *logCheck) unfoldEdges(ctx context.Context) (err error) {
	windows := changelog.Windows(l.snaps, l.all)
	l.all, err = repo.TryUnfold(ctx, l.o.Repo, l.all, func(s object.Segment) bool {
		edge := slices.ContainsFunc(l.want, func(w span) bool {
			return s.Holds(w.first) && !l.wanted(w.first-1, w.first-1) ||
				s.Holds(w.last) && !l.wanted(w.last+1, w.last+1)
		})
		return edge || len(l.want) > 0 && changelog.BeginsWindow(windows, s)
	})
	return err
}
