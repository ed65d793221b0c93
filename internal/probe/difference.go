package probe

import (
	"fmt"
	"slices"
)

// A Sign is how a difference shows. etcd itself notices none of them by default.
type Sign int

// The signs.
const (
	SignHashes    Sign = iota // A and B have different hashes of the same revisions
	SignRevisions             // A is at a revision that B's entries cannot explain
	SignEntries               // A has applied entries that B, the leader, does not have
	SignLeaders               // A and B each have a quorum, under leaders that exclude each other
	SignSnapshots             // the snapshots of A and B have different hashes of the same revisions
)

// A Difference is the evidence that two members do not share their data.
type Difference struct {
	Sign    Sign
	A, B    *Answer
	Certain bool
}

// Evidence returns what the members have said.
func (d Difference) Evidence(name func(id uint64) string) string {
	a, b := name(d.A.MemberID), name(d.B.MemberID)
	switch d.Sign {
	case SignHashes:
		return fmt.Sprintf("%s has hash %08x at revision %d, %s has %08x", a, d.A.Hash.Sum, d.A.Hash.Revision,
			b, d.B.Hash.Sum)
	case SignSnapshots:
		return fmt.Sprintf("the snapshots of %s and %s differ at revision %d", a, b, d.A.SnapshotHash.Revision)
	case SignRevisions:
		return fmt.Sprintf("%s at revision %d after entry %d, %s at %d after %d", a, d.A.Revision, d.A.Applied,
			b, d.B.After.Revision, d.B.Applied)
	case SignEntries:
		return fmt.Sprintf("%s has applied entry %d; the leader, %s, has %d", a, d.A.Applied, b, d.B.After.Index)
	default:
		return fmt.Sprintf("%s follows %s, and %s follows %s", a, name(d.A.Leader), b, name(d.B.Leader))
	}
}

func differences(answers []*Answer) (all []Difference) {
	for i, a := range answers {
		for k, b := range answers {
			if i == k {
				continue
			}
			if i < k && hashesDiffer(a.Hash, b.Hash) {
				all = append(all, Difference{SignHashes, a, b, true})
			}
			if i < k && hashesDiffer(a.SnapshotHash, b.SnapshotHash) {
				all = append(all, Difference{SignSnapshots, a, b, true})
			}
			odd, certain := Ahead(a, b)
			if odd {
				all = append(all, Difference{SignRevisions, a, b, certain})
			}
			if exceedsLeader(a, b) {
				all = append(all, Difference{SignEntries, a, b, true})
			}
			if i < k && areRivals(a, b) {
				all = append(all, Difference{SignLeaders, a, b, true})
			}
		}
	}
	return all
}

func hashesDiffer(a, b *Hash) bool {
	if a == nil || b == nil {
		return false
	}
	_, differ := a.Compare(*b)
	return differ
}

// exceedsLeader relies on a leader with a quorum having every committed entry. Its second answer came after
// the first answers of all.
func exceedsLeader(a, leader *Answer) bool {
	leads := leader.Quorum && leader.Leader == leader.MemberID && leader.After.Leader == leader.MemberID
	deposed := a.Leader != leader.MemberID && a.Leader != 0 && a.Term > leader.After.Term
	return leads && !deposed && a.Applied > leader.After.Index
}

// areRivals reports whether two members follow different leaders that cannot have followed each other: they
// lead in one term, or one is no member for the other's followers, as after force-new-cluster.
//
// One answer is not enough. etcd reports the term of the last entry that it has applied, so a new leader
// still reports the old term. A member that has answered a linearizable read between its two answers has
// applied its leader's first entry.
func areRivals(a, b *Answer) bool {
	insists := func(m *Answer) bool {
		return m.Quorum && m.Leader != 0 && m.After.Leader == m.Leader && m.After.Term == m.Term
	}
	disowns := func(m, other *Answer) bool {
		isTheirs := func(listed Member) bool {
			return listed.ID == other.MemberID || listed.ID == other.Leader
		}
		return m.Members != nil && !slices.ContainsFunc(m.Members, isTheirs)
	}
	return a.Leader != b.Leader && insists(a) && insists(b) &&
		(a.Term == b.Term || disowns(a, b) || disowns(b, a))
}
