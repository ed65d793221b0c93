package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// Members of one cluster may have different histories. etcd itself notices nothing of it: all are healthy,
// and no alarm is raised.

// hashes compares HashKV at one revision, and names the members that differ from most.
func (j *judge) hashes() {
	if !j.View.Hashed || len(j.ours()) < 2 {
		return
	}
	groups := map[[2]int64]map[uint32][]*probe.Answer{} // by revision and compaction, then by hash
	var unknown []string
	for _, a := range j.ours() {
		switch {
		case a.Hash != nil:
			at := [2]int64{a.Hash.Revision, a.Hash.Compact}
			if groups[at] == nil {
				groups[at] = map[uint32][]*probe.Answer{}
			}
			groups[at][a.Hash.Sum] = append(groups[at][a.Hash.Sum], a)
		case !a.Learner && a.HashErr != nil:
			unknown = append(unknown, fmt.Sprintf("%s: %v", j.name(a.MemberID), a.HashErr))
		}
	}
	for at, sums := range groups {
		if len(sums) > 1 {
			j.differentData(at[0], at[1], sums)
		}
	}
	if len(groups) > 1 {
		unknown = append(unknown, "members are compacted at different revisions")
	}
	if len(unknown) == 0 {
		return
	}
	f := draft{
		Text: "the data of some members could not be compared", Evidence: strings.Join(unknown, "; "),
		Next: hint.F("allow more time: {steward health --fresh-hash --timeout 10m}"),
	}
	if j.View.Kept {
		f.Text = "data not compared on all members: a new hash of this database would delay writes"
		f.Next = hint.F("wait for a compaction, or stall each member in turn for about a second per GB: {steward health --fresh-hash}")
	}
	j.add(Info, HashUnknown, 0, f)
}

// differentData names who has which hash, the most common one first. If none is the most common, all members
// may be wrong.
func (j *judge) differentData(revision, compact int64, sums map[uint32][]*probe.Answer) {
	keys := slices.SortedFunc(maps.Keys(sums),
		func(a, b uint32) int { return cmp.Or(len(sums[b])-len(sums[a]), cmp.Compare(a, b)) })
	majority := len(sums[keys[0]]) > len(sums[keys[1]])
	var evidence []string
	var odd []uint64
	for i, k := range keys {
		evidence = append(evidence, fmt.Sprintf("%s %08x", j.names(sums[k]), k))
		for _, a := range sums[k] {
			if i > 0 || !majority {
				odd = append(odd, a.MemberID)
			}
		}
	}
	next := j.diverged(odd...)
	if j.View.Kept {
		next = steps(hint.F("compare the present data: {steward health --fresh-hash}"), next)
	}
	j.add(Critical, Divergence, 0, draft{
		Text: "members hold different data at one revision",
		Evidence: fmt.Sprintf("at revision %d, compacted at %d: %s", revision, compact,
			strings.Join(evidence, ", ")),
		Next: next,
	})
}

// revisions finds members that have applied no more entries than another, and are at a higher revision: the
// same entries lead to the same revision. This shows a split even while the data at the lower revision is
// still equal.
func (j *judge) revisions() {
	seen := map[[2]uint64]bool{}
	for _, a := range j.ours() {
		for _, b := range j.ours() {
			pair := [2]uint64{min(a.MemberID, b.MemberID), max(a.MemberID, b.MemberID)}
			confidence, odd := ahead(a, b)
			if !odd || seen[pair] {
				continue
			}
			seen[pair] = true
			j.add(Critical, Divergence, 0, draft{
				Text: "members that have applied the same entries are at different revisions",
				Evidence: fmt.Sprintf("%s at revision %d after entry %d, %s at %d after %d",
					j.name(a.MemberID), a.Revision, a.Applied, j.name(b.MemberID), b.After.Revision,
					b.Applied),
				Next: j.diverged(a.MemberID, b.MemberID), Confidence: confidence,
			})
		}
	}
}

// ahead reports whether a is at a revision that contradicts b, and how sure that is.
func ahead(a, b *probe.Answer) (Confidence, bool) {
	odd, certain := probe.Ahead(a, b)
	if certain {
		return Certain, odd
	}
	return Likely, odd
}

// foreignEntries finds members that have applied more than the leader has. A leader with a quorum has every
// committed entry, and its second answer came after the first answers of all.
func (j *judge) foreignEntries() {
	leader := j.leading()
	if leader == nil || !j.agreed.Quorum || leader.After.Leader != leader.MemberID {
		return
	}
	for _, a := range j.ours() {
		if a.Leader != leader.MemberID && a.Leader != 0 && a.Term > leader.After.Term {
			continue // another leader was elected meanwhile, and the old one does not know yet
		}
		if a.Applied > leader.After.Index {
			j.add(Critical, Divergence, a.MemberID, draft{
				Text: "has applied entries that the leader does not have: its data has another history",
				Evidence: fmt.Sprintf("applied entry %d; the leader, %s, has %d", a.Applied,
					j.name(leader.MemberID), leader.After.Index),
				Next: steps(hint.F("{steward backup create}"),
					hint.Parse(j.advice.Differing(a.MemberID, "its data has another history"))),
			})
		}
	}
}

// eventAge is how long an event is reported.
const eventAge = time.Hour

// past judges what shows only in comparison with earlier views.
func (j *judge) past() {
	for _, e := range j.History.events(j.View, j.agreed, j.Now) {
		f := draft{
			Text: "its revision went backwards: acknowledged writes were lost", Evidence: e.text,
			Next: hint.F("if it was restored on purpose with the same cluster ID, restart everything that watches etcd; if the whole cluster lost its data: {steward restore plan}; otherwise: {steward backup create}; %s",
				onItsHost),
		}
		if e.kind == ClusterChanged {
			f.Text = "the cluster ID changed"
			f.Next = hint.F("if another tool restored it on purpose: {steward backup create --adopt}; if its data were lost: {steward restore plan}; otherwise check the endpoints: {steward member list}")
		}
		j.add(Critical, e.kind, e.member, f)
	}
}
