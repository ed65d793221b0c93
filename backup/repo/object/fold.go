package object

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
)

// A Fold makes one Segment stand for many, so that a long change log needs little memory. Its members follow
// each other in one directory without a gap or an overlap, their IDs ascend, and they agree in encryption and
// signer. The Segment has their revisions, their total size, the ID of the last one and the latest Modified.
// Its Key names no object.
type Fold struct {
	Count   int
	FirstID SnapshotID
	// The members are the segments with keys between After and Before, both excluded.
	After, Before string

	sum [sha256.Size]byte
}

// FoldMin is the fewest members of a fold.
const FoldMin = 16

// Count returns how many objects the segments stand for.
func Count(segs ...Segment) (n int) {
	for _, s := range segs {
		if s.Fold == nil {
			n++
		} else {
			n += s.Fold.Count
		}
	}
	return n
}

// Folded replaces sequences of segments with folds. The segments are in the order of a listing, and none is
// left out. The first and the last one of each sequence remain, as do all that may does not accept. The
// result shares no array with listed.
func Folded(listed []Segment, may func(Segment) bool) (out []Segment) {
	for len(listed) > 0 {
		n := 1
		for n < len(listed) && may(listed[n-1]) && may(listed[n]) && follows(listed[n-1], listed[n]) {
			n++
		}
		if n < FoldMin+2 {
			out = append(out, listed[:n]...)
		} else {
			out = append(out, listed[0], foldInner(listed[:n]), listed[n-1])
		}
		listed = listed[n:]
	}
	return out
}

func follows(a, b Segment) bool {
	sameSigner := a.Judged == b.Judged || a.Judged != nil && b.Judged != nil && *a.Judged == *b.Judged
	return b.First == a.Last+1 && b.ID > a.ID && path.Dir(a.Key) == path.Dir(b.Key) &&
		a.Encrypted == b.Encrypted && sameSigner
}

// foldInner returns the fold of all segments but the first and the last.
func foldInner(segs []Segment) Segment {
	members := segs[1 : len(segs)-1]
	s := members[len(members)-1]
	s.First, s.Size, s.Proof = members[0].First, 0, ""
	s.Key = fmt.Sprintf("%s/%s..%s", path.Dir(s.Key), s.First.Hex(), s.Last.Hex())
	for _, m := range members {
		s.Size += m.Size
		if m.Modified.After(s.Modified) {
			s.Modified = m.Modified
		}
	}
	s.Fold = &Fold{
		Count: len(members), FirstID: members[0].ID, After: segs[0].Key, Before: segs[len(segs)-1].Key,
		sum: sumNames(members),
	}
	return s
}

// Members returns the members of a folded segment from a later listing of their keys; false if one is missing
// or has changed. It ignores what the store has received since.
func (s Segment) Members(listed []Segment) ([]Segment, bool) {
	members := slices.DeleteFunc(listed, func(m Segment) bool { return m.Modified.After(s.Modified) })
	if sumNames(members) != s.Fold.sum {
		return nil, false
	}
	for i := range members {
		members[i].Judged = s.Judged
	}
	return members, true
}

func sumNames(segs []Segment) (sum [sha256.Size]byte) {
	h := sha256.New()
	for _, s := range segs {
		_, _ = fmt.Fprintf(h, "%s %d\n", s.Key, s.Size) // a hash's Write does not fail
	}
	h.Sum(sum[:0])
	return sum
}
