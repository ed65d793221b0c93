package object

import (
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"path"
)

// A Fold makes one Segment stand for many, so that a long change log needs little memory. Its members follow
// each other in one directory without a gap or an overlap, their IDs ascend, and they agree in encryption and
// signer. The Segment has their revisions, their total size, the ID of the last one and the latest Modified.
// Its Key names no object.
type Fold struct {
	FirstID SnapshotID
	// The keys of the members are between After and Before, both excluded.
	After, Before string

	// prints tell each member from whatever is put beside it later, and sum proves the choice.
	prints []uint32
	sum    [sha256.Size]byte
}

// printSeed is secret, so that nobody can construct a name with the fingerprint of a member.
var printSeed = maphash.MakeSeed()

func fingerprint(s Segment) uint32 { return uint32(maphash.String(printSeed, s.Key)) } //nolint:gosec // a hash

// FoldMin is the fewest members of a fold.
const FoldMin = 16

// Count returns how many objects the segments stand for.
func Count(segs ...Segment) (n int) {
	for _, s := range segs {
		if s.Fold == nil {
			n++
		} else {
			n += len(s.Fold.prints)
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
	s.Fold = &Fold{
		FirstID: members[0].ID, After: segs[0].Key, Before: segs[len(segs)-1].Key,
		prints: make([]uint32, len(members)), sum: sumNames(members),
	}
	for i, m := range members {
		s.Fold.prints[i] = fingerprint(m)
		s.Size += m.Size
		if m.Modified.After(s.Modified) {
			s.Modified = m.Modified
		}
	}
	return s
}

// AppendMember appends a segment of a later listing to the members of a fold, if it is the next one.
func (s Segment) AppendMember(members []Segment, listed Segment) []Segment {
	if n := len(members); n == len(s.Fold.prints) || fingerprint(listed) != s.Fold.prints[n] {
		return members
	}
	listed.Judged = s.Judged
	return append(members, listed)
}

// Complete reports whether the segments have the keys and sizes of all members.
func (f *Fold) Complete(members []Segment) bool { return sumNames(members) == f.sum }

func sumNames(segs []Segment) (sum [sha256.Size]byte) {
	h := sha256.New()
	for _, s := range segs {
		_, _ = fmt.Fprintf(h, "%s %d\n", s.Key, s.Size) // a hash's Write does not fail
	}
	h.Sum(sum[:0])
	return sum
}
