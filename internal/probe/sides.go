package probe

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// A Side has members that share their data, in the order of the survey.
type Side []*Answer

// Has reports whether a member is on the side.
func (s Side) Has(id uint64) bool {
	return slices.ContainsFunc(s, func(a *Answer) bool { return a.MemberID == id })
}

// HasQuorum reports whether a member of the side has answered a linearizable read.
func (s Side) HasQuorum() bool {
	return slices.ContainsFunc(s, func(a *Answer) bool { return a.Quorum })
}

func (s Side) count(is func(*Answer) bool) (n int) {
	for _, a := range s {
		if is(a) {
			n++
		}
	}
	return n
}

// outweighs is positive if numbers speak for s, and negative if they speak for the other side.
func (s Side) outweighs(other Side) int {
	votes := func(a *Answer) bool { return !a.Learner }
	reads := func(a *Answer) bool { return a.Quorum }
	return cmp.Or(min(1, s.count(reads))-min(1, other.count(reads)), s.count(votes)-other.count(votes))
}

// Grouping is how the members of one cluster stand to each other.
type Grouping struct {
	// Sides begin with the one that numbers speak for. There is one side unless a difference is certain.
	Sides []Side
	// Differences include those that are not certain.
	Differences []Difference

	answers Side
}

// SidesOf returns the sides of the cluster that most members of a survey belong to.
func SidesOf(v *View) Grouping {
	id := v.Agreed().ClusterID
	return SidesAmong(slices.DeleteFunc(v.Answering(), func(a *Answer) bool { return a.ClusterID != id }))
}

// SidesAmong returns the sides of some members of one cluster.
func SidesAmong(answers []*Answer) Grouping {
	c := Grouping{answers: answers, Differences: differences(answers)}
	var contested, rest Side
	for _, a := range answers {
		if c.opposes(a, answers) {
			contested = append(contested, a)
		} else {
			rest = append(rest, a)
		}
	}
	if len(contested) == 0 {
		c.Sides = []Side{rest}
		return c
	}
	for _, a := range contested {
		i := slices.IndexFunc(c.Sides, func(s Side) bool { return c.fits(a, s) })
		if i < 0 {
			c.Sides = append(c.Sides, Side{a})
		} else {
			c.Sides[i] = append(c.Sides[i], a)
		}
	}
	// All masters must break a tie alike. A new member would get the leader's data.
	leads := func(a *Answer) bool { return a.Leader == a.MemberID }
	byID := func(a, b *Answer) int { return cmp.Compare(a.MemberID, b.MemberID) }
	slices.SortFunc(c.Sides, func(a, b Side) int {
		return cmp.Or(b.outweighs(a), b.count(leads)-a.count(leads),
			byID(slices.MinFunc(a, byID), slices.MinFunc(b, byID)))
	})
	return c
}

// opposes reports whether a member certainly differs from one of some others.
func (g Grouping) opposes(a *Answer, others Side) bool {
	return slices.ContainsFunc(g.Differences, func(d Difference) bool {
		return d.Certain && (d.A == a && slices.Contains(others, d.B) ||
			d.B == a && slices.Contains(others, d.A))
	})
}

// fits wants a common opponent too: members that could not be compared need not be alike.
func (g Grouping) fits(a *Answer, s Side) bool {
	isCommon := func(other *Answer) bool { return g.opposes(other, Side{a}) && g.opposes(other, s) }
	return !g.opposes(a, s) && slices.ContainsFunc(g.answers, isCommon)
}

// IsSplit reports whether members certainly differ.
func (g Grouping) IsSplit() bool { return len(g.Sides) > 1 }

// IsTied reports whether numbers speak for no side.
func (g Grouping) IsTied() bool { return g.IsSplit() && g.Sides[0].outweighs(g.Sides[1]) == 0 }

// Speaker returns the side that backups follow: the first that does not contradict the stored history, or
// else the first of all. The majority can be the side that has lost its data. contradicts may be slow, so it
// is called only as far as needed.
func (g Grouping) Speaker(contradicts func(Side) bool) Side {
	if !g.IsSplit() {
		return g.Sides[0]
	}
	return g.Sides[max(0, slices.IndexFunc(g.Sides, func(s Side) bool { return !contradicts(s) }))]
}

// A MemberState is what a member is to its cluster. The lower it is, the better the member can speak for it.
type MemberState int

// The states.
const (
	MemberSound    MemberState = iota
	MemberUnknown              // it does not answer, or may be on any side
	MemberCutOff               // others have a quorum, and it has none
	MemberStuck                // likewise, and it still believes in a leader while it applies nothing
	MemberDiverged             // it is not on the first side
)

// StateOf returns the state of a member.
func (g Grouping) StateOf(id uint64) MemberState {
	i := slices.IndexFunc(g.answers, func(a *Answer) bool { return a.MemberID == id })
	if i < 0 {
		return MemberUnknown
	}
	a := g.answers[i]
	side := slices.IndexFunc(g.Sides, func(s Side) bool { return s.Has(id) })
	switch {
	case side > 0:
		return MemberDiverged
	case a.Quorum, a.Learner, a.AuthRefused, !g.answers.HasQuorum():
	case g.standsStill(a):
		return MemberStuck
	default:
		return MemberCutOff
	}
	if side < 0 || g.isOutvoted(a) {
		return MemberUnknown
	}
	return MemberSound
}

// standsStill tells a hung disk from a partition, in which a member soon forgets its leader. The two answers
// are as far apart as the read has waited in vain.
func (g Grouping) standsStill(a *Answer) bool {
	isFurther := func(b *Answer) bool { return b.Quorum && b.Applied > a.Applied }
	return a.Leader != 0 && a.After.Leader == a.Leader && a.After.Applied == a.Applied &&
		slices.ContainsFunc(g.answers, isFurther)
}

// isOutvoted reports whether a member seems to differ from most others, though that is not certain.
func (g Grouping) isOutvoted(a *Answer) bool {
	seemsOpposed := func(b *Answer) bool {
		return slices.ContainsFunc(g.Differences, func(d Difference) bool {
			return !d.Certain && (d.A == a && d.B == b || d.A == b && d.B == a)
		})
	}
	return 2*g.answers.count(seemsOpposed) > len(g.answers)
}

// Suspects returns the members that numbers speak against. In a tie, those are all that differ.
func (g Grouping) Suspects() (all Side) {
	for _, a := range g.answers {
		if g.StateOf(a.MemberID) == MemberDiverged || g.isOutvoted(a) {
			all = append(all, a)
		}
	}
	if len(all) > 0 && !g.IsTied() {
		return all
	}
	return slices.DeleteFunc(slices.Clone(g.answers), func(a *Answer) bool {
		return !slices.ContainsFunc(g.Differences, func(d Difference) bool { return d.A == a || d.B == a })
	})
}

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

const (
	// hashWithin bounds how long a backup waits for hashes.
	hashWithin = 5 * time.Second
	// tinyDatabase is the size up to which a hash takes about as long as a write's own fsync.
	tinyDatabase = 2 << 20
)

// AddHashes adds the hashes that cost writers nothing to a survey: those of tiny databases, or else those
// that members have kept of a compaction. If the survey suggests a difference, it asks as health does. A
// member without a hash is no error.
func AddHashes(ctx context.Context, access Access, v *View) {
	addHashes(ctx, access, v, tinyDatabase)
}

// AddQuickHashes is AddHashes for a rare occasion. It always asks as health does.
func AddQuickHashes(ctx context.Context, access Access, v *View) {
	addHashes(ctx, access, v, math.MaxInt64)
}

func addHashes(ctx context.Context, access Access, v *View, keptAbove int64) {
	c := SidesOf(v)
	o := Options{GivenOnly: true, Hash: true, Harmless: true, HashTimeout: hashWithin}
	suspect := c.MayDiffer()
	access.Endpoints = nil
	for _, a := range c.answers {
		if a.Quorum { // any other would be waited for again
			access.Endpoints = append(access.Endpoints, a.Endpoint)
			o.KeptOnly = o.KeptOnly || !suspect && a.DBInUse > keptAbove
		}
	}
	if len(access.Endpoints) < 2 {
		return
	}
	hashed, err := Look(ctx, access, o)
	if err == nil {
		CopyHashes(v, hashed)
	}
}

// MayDiffer reports whether the members have shown a difference, or etcd has raised an alarm about one.
func (g Grouping) MayDiffer() bool {
	return len(g.Differences) > 0 || slices.ContainsFunc(g.answers, isAlarmed)
}

func isAlarmed(a *Answer) bool {
	return slices.ContainsFunc(a.Alarms, func(alarm Alarm) bool { return alarm.Kind == "CORRUPT" })
}

// WholeView returns a survey of all members, given one of the local member alone. A master may be unable to
// reach the others, so they get little time. If they say nothing of that member, it returns the given survey.
func WholeView(ctx context.Context, access Access, local *View) *View {
	own := local.Answering()
	if len(own) != 1 || len(own[0].Members) < 2 {
		return local
	}
	access.Timeout = time.Second
	v, err := Look(ctx, access, Options{})
	if err != nil {
		return local
	}
	again := v.ByID(own[0].MemberID)
	if again == nil || v.Agreed().ClusterID != own[0].ClusterID || again.Quorum != own[0].Quorum {
		return local
	}
	return v
}
