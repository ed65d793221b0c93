package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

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
func loadIndex(ctx context.Context, r *repo.Repo, name object.Segment, ids []age.Identity) (_ *index, err error) {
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

// A IndexProblem is why an index is of no use, or does harm.
type IndexProblem struct {
	Index object.Segment
	// Unread is why the index cannot be read. If it is nil, the index misdescribes the segment Differs.
	Unread  error
	Differs object.Segment
}

// CheckIndexes compares the usable ones of the indexes with segments. digests has the Sum of each segment that was
// read, by its key.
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
