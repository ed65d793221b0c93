// Package fold replaces sequences of segments in a listing with one entry each (object.Fold), and recognizes
// their members in a later listing. It does no I/O. See docs/develop/change-log.md.
package fold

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

// MinMembers is the fewest members of a fold.
const MinMembers = 16

// BatchSize is how many segments are folded or unfolded at a time: one page of a listing in S3.
const BatchSize = 1000

// Count returns how many objects the segments stand for.
func Count(segs ...object.Segment) (n int) {
	for _, s := range segs {
		if s.Fold == nil {
			n++
		} else {
			n += len(s.Fold.Prints) + s.Fold.Summarized
		}
	}
	return n
}

// FirstID returns the ID of a segment, or of the first member of a fold.
func FirstID(s object.Segment) object.SnapshotID {
	if s.Fold == nil {
		return s.ID
	}
	return s.Fold.FirstID
}

// Every selects all folds for unfolding.
func Every(object.Segment) bool { return true }

// Groups divides segments into parts that stand for at most size objects, or are a single fold.
func Groups(segs []object.Segment, size int) iter.Seq[[]object.Segment] {
	return func(yield func([]object.Segment) bool) {
		for from, to := 0, 1; from < len(segs); from, to = to, to+1 {
			for n := Count(segs[from]); to < len(segs) && n+Count(segs[to]) <= size; to++ {
				n += Count(segs[to])
			}
			if !yield(segs[from:to]) {
				return
			}
		}
	}
}

// Sequences replaces sequences of segments with folds. They are in the order of a listing, and none is
// left out. The first and the last one of each sequence remain, as do those that are not foldable. The
// result shares no array with listed.
func Sequences(listed []object.Segment, foldable func(object.Segment) bool) (out []object.Segment) {
	for len(listed) > 0 {
		n := 1
		for n < len(listed) && follows(listed[n-1], listed[n]) && foldable(listed[0]) && foldable(listed[n]) {
			n++
		}
		if n < MinMembers+2 {
			out = append(out, listed[:n]...)
		} else {
			out = append(out, listed[0], foldInner(listed[:n]), listed[n-1])
		}
		listed = listed[n:]
	}
	return out
}

func follows(a, b object.Segment) bool {
	sameSigner := a.Judged == b.Judged || a.Judged != nil && b.Judged != nil && *a.Judged == *b.Judged
	return b.First == a.Last+1 && b.ID > a.ID && path.Dir(a.Key) == path.Dir(b.Key) &&
		a.Encrypted == b.Encrypted && sameSigner && a.Copied == b.Copied && b.Time().Equal(b.ID.Time())
}

// Key returns the key of a fold in the directory of a segment's key. It sorts like its members.
func Key(beside string, first, last object.Revision) string {
	return fmt.Sprintf("%s/%s..%s", path.Dir(beside), first.Hex(), last.Hex())
}

// Overlapped returns whether one of the sorted segments shares a revision with another of them.
func Overlapped(sorted []object.Segment) func(object.Segment) bool {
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
	s.Key = Key(s.Key, s.First, s.Last)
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

// AppendMember appends a segment of a later listing to the members of the fold s, if it is the next one.
func AppendMember(s object.Segment, members []object.Segment, listed object.Segment) []object.Segment {
	if len(members) < s.Fold.Summarized && listed.Key > s.Fold.After {
		return append(members, listed) // a summary vouches for no signature
	}
	if n := len(members); n >= len(s.Fold.Prints) || fingerprint(listed) != s.Fold.Prints[n] {
		return members
	}
	listed.Judged = s.Judged
	return append(members, listed)
}

// AppendRemaining is AppendMember for a listing in which members may be missing. Nothing proves its choice,
// so the segment does not get the fold's verdict. Its revisions and its ID are within those of the fold.
// One in four million other names there is accepted too, but never in place of a member.
func AppendRemaining(s object.Segment, members []object.Segment, listed object.Segment) []object.Segment {
	if listed.First < s.First || listed.Last > s.Last || listed.ID < s.Fold.FirstID || listed.ID > s.ID ||
		!slices.Contains(s.Fold.Prints, fingerprint(listed)) {
		return members
	}
	return append(members, listed)
}

// MembersIn returns the members of the fold s among unfolded segments. No other segment may overlap the fold.
func MembersIn(s object.Segment, unfolded []object.Segment) []object.Segment {
	return slices.DeleteFunc(slices.Clone(unfolded),
		func(m object.Segment) bool { return m.Timeline != s.Timeline || !s.Holds(m.First) })
}

// Complete reports whether the segments have the keys and sizes of all members of the fold s.
func Complete(s object.Segment, members []object.Segment) bool {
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
