package repo

import (
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"iter"
	"path"
	"slices"

	"etcd-steward/backup/repo/object"
)

// printSeed is secret, so that nobody can construct a name with the fingerprint of a member.
var printSeed = maphash.MakeSeed()

func fingerprint(s object.Segment) uint32 { return uint32(maphash.String(printSeed, s.Key) >> 32) }

// MinFoldMembers is the fewest members of a fold.
const MinFoldMembers = 16

// FoldBatchSize is how many segments are folded or unfolded at a time: one page of a listing in S3.
const FoldBatchSize = 1000

// CountSegments returns how many objects the segments stand for.
func CountSegments(segs ...object.Segment) (n int) {
	for _, s := range segs {
		if s.Fold == nil {
			n++
		} else {
			n += len(s.Fold.Prints) + s.Fold.Summarized
		}
	}
	return n
}

// FirstSegmentID returns the ID of a segment, or of the first member of a fold.
func FirstSegmentID(s object.Segment) object.SnapshotID {
	if s.Fold == nil {
		return s.ID
	}
	return s.Fold.FirstID
}

// EveryFold selects all folds for unfolding.
func EveryFold(object.Segment) bool { return true }

// GroupSegments divides segments into parts that stand for at most size objects, or are a single fold.
func GroupSegments(segs []object.Segment, size int) iter.Seq[[]object.Segment] {
	return func(yield func([]object.Segment) bool) {
		for from, to := 0, 1; from < len(segs); from, to = to, to+1 {
			for n := CountSegments(segs[from]); to < len(segs) && n+CountSegments(segs[to]) <= size; to++ {
				n += CountSegments(segs[to])
			}
			if !yield(segs[from:to]) {
				return
			}
		}
	}
}

// FoldSequences replaces sequences of segments with folds. They are in the order of a listing, and none is
// left out. The first and the last one of each sequence remain, as do those that are not foldable. The
// result shares no array with listed.
func FoldSequences(listed []object.Segment, foldable func(object.Segment) bool) (out []object.Segment) {
	for len(listed) > 0 {
		n := 1
		for n < len(listed) && followsInFold(listed[n-1], listed[n]) &&
			foldable(listed[0]) && foldable(listed[n]) {
			n++
		}
		if n < MinFoldMembers+2 {
			out = append(out, listed[:n]...)
		} else {
			out = append(out, listed[0], foldInner(listed[:n]), listed[n-1])
		}
		listed = listed[n:]
	}
	return out
}

func followsInFold(a, b object.Segment) bool {
	sameSigner := a.Judged == b.Judged || a.Judged != nil && b.Judged != nil && *a.Judged == *b.Judged
	return b.First == a.Last+1 && b.ID > a.ID && path.Dir(a.Key) == path.Dir(b.Key) &&
		a.Encrypted == b.Encrypted && sameSigner && a.Copied == b.Copied && b.Time().Equal(b.ID.Time())
}

// FoldKey returns the key of a fold in the directory of a segment's key. It sorts like its members.
func FoldKey(beside string, first, last object.Revision) string {
	return fmt.Sprintf("%s/%s..%s", path.Dir(beside), first.Hex(), last.Hex())
}

// OverlappedAmong returns whether one of the sorted segments shares a revision with another of them.
func OverlappedAmong(sorted []object.Segment) func(object.Segment) bool {
	found := map[string]bool{}
	var furthest object.Segment
	for _, s := range sorted {
		same := s.Timeline == furthest.Timeline
		if same && s.First <= furthest.Last {
			found[s.Key], found[furthest.Key] = true, true
		}
		if !same || s.Last > furthest.Last {
			furthest = s
		}
	}
	return func(s object.Segment) bool { return found[s.Key] }
}

// foldInner returns the fold of all segments but the first and the last.
func foldInner(segs []object.Segment) object.Segment {
	members := segs[1 : len(segs)-1]
	s := members[len(members)-1]
	s.First, s.Size, s.Proof = members[0].First, 0, ""
	s.Key = FoldKey(s.Key, s.First, s.Last)
	s.Fold = &object.Fold{
		FirstID: members[0].ID, After: segs[0].Key, Before: segs[len(segs)-1].Key,
		Prints: make([]uint32, len(members)), Sum: sumNames(members),
	}
	for i, m := range members {
		s.Fold.Prints[i] = fingerprint(m)
		s.Size += m.Size
		if m.Modified.After(s.Modified) {
			s.Modified = m.Modified
		}
	}
	return s
}

// AppendFoldMember appends a segment of a later listing to the members of the fold s, if it is the next one.
func AppendFoldMember(s object.Segment, members []object.Segment, listed object.Segment) []object.Segment {
	if len(members) < s.Fold.Summarized && listed.Key > s.Fold.After {
		return append(members, listed) // a summary vouches for no signature
	}
	if n := len(members); n >= len(s.Fold.Prints) || fingerprint(listed) != s.Fold.Prints[n] {
		return members
	}
	listed.Judged = s.Judged
	return append(members, listed)
}

// AppendRemainingMember is AppendFoldMember for a listing in which members may be missing. Nothing proves its
// choice, so the segment does not get the fold's verdict. Its revisions and its ID are within those of the
// fold. One in four million other names there is accepted too, but never in place of a member.
func AppendRemainingMember(s object.Segment, members []object.Segment, listed object.Segment,
) []object.Segment {
	if listed.First < s.First || listed.Last > s.Last || listed.ID < s.Fold.FirstID || listed.ID > s.ID ||
		!slices.Contains(s.Fold.Prints, fingerprint(listed)) {
		return members
	}
	return append(members, listed)
}

// FoldMembersIn returns the members of the fold s among unfolded segments. No other segment may overlap the
// fold.
func FoldMembersIn(s object.Segment, unfolded []object.Segment) []object.Segment {
	return slices.DeleteFunc(slices.Clone(unfolded),
		func(m object.Segment) bool { return m.Timeline != s.Timeline || !s.Holds(m.First) })
}

// IsFoldComplete reports whether the segments have the keys and sizes of all members of the fold s.
func IsFoldComplete(s object.Segment, members []object.Segment) bool {
	return sumNames(members) == s.Fold.Sum
}

func sumNames(segs []object.Segment) (sum [sha256.Size]byte) {
	h := sha256.New()
	for _, s := range segs {
		_, _ = fmt.Fprintf(h, "%s %d\n", s.Key, s.Size) // a hash's Write does not fail
	}
	h.Sum(sum[:0])
	return sum
}
