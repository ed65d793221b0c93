package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// Members of one cluster may have different histories. etcd itself notices nothing of it: all are healthy,
// and no alarm is raised.

// hashes names the members whose data could not be compared.
func (j *judge) hashes() {
	if !j.View.Hashed || len(j.ours()) < 2 {
		return
	}
	groups := map[[2]int64]bool{} // by revision and compaction
	var unknown []string
	var login hint.Text
	for _, a := range j.ours() {
		switch {
		case a.Hash != nil:
			groups[[2]int64{a.Hash.Revision, a.Hash.Compact}] = true
		case !a.Learner && a.HashErr != nil && a.AuthErr != nil:
			unknown = append(unknown, fmt.Sprintf("%s: %v", j.name(a.MemberID), a.AuthErr))
			login = fail.AdviceOf(a.AuthErr)
		case !a.Learner && a.HashErr != nil:
			unknown = append(unknown, fmt.Sprintf("%s: %v", j.name(a.MemberID), a.HashErr))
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
		f.Next = hint.F("each backup compares two members; to compare all now, stall each in turn for one to two seconds per GB: {steward health --fresh-hash}")
	}
	f.Next = login.Or(f.Next) // neither time nor a compaction helps a user who is refused
	j.add(Info, HashUnknown, 0, f)
}

// differences reports each sign that members do not share their data.
func (j *judge) differences() {
	if len(j.sides.Differences) == 0 && !j.View.Snapshots.Differs() {
		return
	}
	next := j.diverged(0)
	for _, d := range j.sides.Differences {
		f := draft{Evidence: d.Evidence(j.name), Next: next}
		if !d.Certain {
			f.Confidence = Likely
		}
		switch d.Sign {
		case probe.SignHashes:
			f.Text = differentData
			f.Evidence = j.listHashes(*d.A.Hash, j.liveHash)
			if j.View.Kept {
				f.Next = steps(hint.F("compare the present data: {steward health --fresh-hash}"), next)
			}
			j.add(Critical, Divergence, 0, f)
		case probe.SignRevisions:
			f.Text = "members that have applied the same entries are at different revisions"
			j.add(Critical, Divergence, 0, f)
		case probe.SignEntries:
			f.Text = "has applied entries that the leader does not have: its data has another history"
			j.add(Critical, Divergence, d.A.MemberID, f)
		case probe.SignLeaders: // the check of the leader reports it
		case probe.SignSnapshots: // it also holds while one of the members does not answer
		}
	}
	if c := j.View.Snapshots; c.Differs() {
		j.add(Critical, Divergence, 0, draft{
			Text: differentData, Next: next,
			Evidence: fmt.Sprintf("their snapshots of %s ago, %s", span(j.Now.Sub(c.At)),
				j.listHashes(probe.Hash{Revision: c.Revision, Compact: c.Compact}, c.Of)),
		})
	}
}

const differentData = "members hold different data at one revision"

func (j *judge) liveHash(id uint64) *probe.Hash {
	if a := j.View.ByID(id); a != nil && a.ClusterID == j.agreed.ClusterID {
		return a.Hash
	}
	return nil
}

// diverged returns what to do if members hold different data. No program can tell which history is right:
// most members may have the wrong one. Only if no member seems to differ, it follows etcd's alarm, which has
// blamed one or, with 0, none.
func (j *judge) diverged(blamed uint64) hint.Text {
	all := hint.F("find out whose data is right (docs/operate/health.md, divergence)")
	if j.Backup == nil || j.Backup.Configured { // otherwise, a replacement keeps both sides on its machine
		all = steps(hint.F("{steward backup create}"), all)
	}
	var odd []uint64
	for _, a := range j.sides.Suspects() {
		odd = append(odd, a.MemberID)
	}
	for _, m := range j.agreed.Members {
		suspect := !j.answers(m) || m.ID == blamed && len(j.ours()) == len(j.agreed.Members)
		if suspect && len(j.sides.Differences) == 0 {
			odd = append(odd, m.ID)
		}
	}
	for _, id := range odd {
		all = steps(all, when("if "+j.name(id)+" is wrong", j.advice.Differing(id, "its data differs")))
	}
	return all
}

// listHashes names who has which hash of some revisions, the most common one first.
func (j *judge) listHashes(of probe.Hash, hashOf func(id uint64) *probe.Hash) string {
	ids := map[uint64]bool{}
	for _, a := range j.ours() {
		ids[a.MemberID] = true
	}
	for _, m := range j.agreed.Members {
		ids[m.ID] = true
	}
	sums := map[uint32][]string{}
	for id := range ids {
		if h := hashOf(id); h != nil && h.Revision == of.Revision && h.Compact == of.Compact {
			sums[h.Sum] = append(sums[h.Sum], j.name(id))
		}
	}
	byCount := func(a, b uint32) int { return cmp.Or(len(sums[b])-len(sums[a]), cmp.Compare(a, b)) }
	var all []string
	for _, sum := range slices.SortedFunc(maps.Keys(sums), byCount) {
		slices.Sort(sums[sum])
		all = append(all, fmt.Sprintf("%s %08x", strings.Join(sums[sum], ", "), sum))
	}
	return fmt.Sprintf("at revision %d, compacted at %d: %s", of.Revision, of.Compact, strings.Join(all, ", "))
}

// surplus judges the directory of this machine's member.
func (j *judge) surplus() {
	if j.Surplus != nil {
		j.add(Critical, Divergence, 0, draft{
			Text: "the running cluster has lost data that this machine still has", Evidence: j.Surplus.Text,
			Cause: causeSurplus,
		})
	}
}

// beganEmpty judges the signs of earlier data on this machine.
func (j *judge) beganEmpty() {
	if doubt := j.Examined.Doubt; doubt != nil {
		j.add(Critical, "began-empty", 0, draft{
			Text: "the cluster began empty in place of other data", Evidence: doubt.Text, Next: doubt.Next(),
		})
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
			Recoverable: true,
		}
		if e.kind == ClusterChanged {
			f.Text = "the cluster ID changed"
			f.Next = hint.F("if another tool restored it on purpose: {steward backup create --adopt}; if its data were lost: {steward restore plan}; otherwise check the endpoints: {steward member list}")
		}
		if e.kind != ClusterChanged || !j.AwaitsBackups {
			j.add(Critical, e.kind, e.member, f)
		}
	}
}
