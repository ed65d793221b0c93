package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// Access says how to reach a cluster: its Endpoints, and TLS, Username and Password if it needs them.
type Access = probe.Access

// Cluster says how to reach a cluster, and which of its members may be backed up.
type Cluster struct {
	Access
	// Local restricts the choice to the first endpoint's member.
	Local bool
}

// Look asks the members that may be backed up.
func (c Cluster) Look(ctx context.Context) (*probe.View, error) {
	if c.Local {
		c.Endpoints = c.Endpoints[:min(1, len(c.Endpoints))]
	}
	return probe.Look(ctx, c.Access, probe.Options{GivenOnly: c.Local})
}

// Member is the member to take a snapshot from.
type Member struct {
	Endpoint  string
	ID        uint64
	Name      string
	ClusterID object.ClusterID
	Leader    bool
	// RaftIndex is the index of the last raft entry that the member has applied: its database holds no more.
	RaftTerm, RaftIndex uint64
	// Quorum reports whether the cluster could commit.
	Quorum bool
	// Members are the cluster's members as this one knows them; nil if it does not say.
	Members []object.ClusterMember
	// Note tells people in one line why this member was chosen.
	Note string
}

// maxLag is how many raft entries a member may be behind and still count as up to date. A member of etcd
// refuses writes when it has 5000 entries still to apply (server, etcdserver/v3_server.go
// maxGapBetweenApplyAndCommitIndex).
const maxLag = 5000

// grade says how suitable a member is as a source; lower is better.
type grade int

const (
	gradeFollower grade = iota
	gradeLeader
	gradeDoubtful
	gradeLagging
	gradeDiverged
	gradeLearner // from here on: never
	gradeCorrupt
	gradeRefused
)

// candidate is a member that answers.
type candidate struct {
	*probe.Answer
	grade grade
	note  string // what is wrong with it
}

// Choose returns the member of a view to take a snapshot from: a follower rather than the leader, which has
// more to do; one that lags or differs from most only if there is no other; never a learner, which may lack
// history, nor a member that etcd reports as corrupt and that no other can be compared with. Without a quorum
// it is the member with the newest data. If local is set, the view's first member is the only choice.
func Choose(v *probe.View, local bool) (Member, error) {
	all, err := rank(v, local)
	if err != nil {
		return Member{}, err
	}
	best, agreed := all[0], v.Agreed()
	if best.grade > gradeDiverged {
		return Member{}, unsuitable(all, agreed, local)
	}
	if local {
		agreed.Quorum = best.Quorum
	}
	known, _ := agreed.Member(best.MemberID)
	m := Member{
		Endpoint: best.Endpoint, ID: best.MemberID, Name: known.Name,
		ClusterID: object.ClusterID(best.ClusterID), Leader: best.Leader == best.MemberID,
		RaftTerm: best.Term, RaftIndex: best.Applied, Quorum: agreed.Quorum,
		Note: explain(v, agreed, all, local),
	}
	for _, o := range best.Members {
		m.Members = append(m.Members,
			object.ClusterMember{Name: o.Name, PeerURLs: o.PeerURLs, ClientURLs: o.ClientURLs})
	}
	return m, nil
}

// rank returns the members that answer, the most suitable first. Among equals, the given endpoints' order
// stays.
func rank(v *probe.View, local bool) ([]candidate, error) {
	answering, err := v.OneCluster()
	if err != nil {
		return nil, err
	}
	all := make([]candidate, len(answering))
	cluster := probe.SidesAmong(answering)
	for i, a := range answering {
		all[i] = assess(v, a, cluster)
	}
	if local {
		return all[:1], nil
	}
	quorum := v.Agreed().Quorum
	slices.SortStableFunc(all, func(a, b candidate) int {
		if !quorum && max(a.grade, b.grade) <= gradeLagging {
			return cmp.Compare(b.Applied, a.Applied)
		}
		return cmp.Compare(a.grade, b.grade)
	})
	return all, nil
}

// assess grades a member.
func assess(v *probe.View, a *probe.Answer, cluster probe.Grouping) candidate {
	state := cluster.StateOf(a.MemberID)
	corrupt := func(al probe.Alarm) bool {
		return al.Kind == "CORRUPT" && (al.Member == a.MemberID || al.Member == 0)
	}
	c := candidate{Answer: a}
	switch lag := v.Lag(a); {
	case a.AuthErr != nil:
		c.grade, c.note = gradeRefused, a.AuthErr.Error()
	case slices.ContainsFunc(a.Alarms, corrupt) && len(v.Answering()) == 1:
		c.grade, c.note = gradeCorrupt, "its data is corrupt (alarm CORRUPT)"
	case a.Learner:
		c.grade, c.note = gradeLearner, "a learner, which may lack history"
	case state == probe.MemberDiverged:
		c.grade, c.note = gradeDiverged, "its data differs from that of the others"
	case lag > maxLag:
		c.grade, c.note = gradeLagging, fmt.Sprintf("%d raft entries behind", lag)
	case state == probe.MemberCutOff, state == probe.MemberStuck:
		c.grade, c.note = gradeLagging, "it does not keep up with the others"
	case state == probe.MemberUnknown, slices.ContainsFunc(a.Alarms, corrupt) && !cluster.IsSplit():
		c.grade, c.note = gradeDoubtful, "its data may differ from that of the others"
	case a.Leader == a.MemberID:
		c.grade, c.note = gradeLeader, "the leader"
	}
	return c
}

// explain says why the first member was chosen.
func explain(v *probe.View, agreed probe.Agreement, all []candidate, local bool) string {
	best := all[0]
	var why string
	switch {
	case local:
		why = "the local member, as configured"
		if best.note != "" {
			why += ": " + best.note
		}
	case best.grade >= gradeDoubtful:
		why = best.note + ", but no better member answers"
	case len(all) == 1 && len(best.Members) <= 1:
		why = "the only member"
	case !agreed.Quorum:
		why = "the newest data of the members that answer"
	case best.grade == gradeLeader:
		why = "the leader, since no follower is suitable"
	case probe.SidesOf(v).IsSplit():
		why = "a follower, whose data not all members share"
	default:
		why = "a follower with the newest data"
	}
	if !agreed.Quorum {
		turnout := "its members are unknown"
		if s := v.State(); s.Voters > 0 {
			turnout = fmt.Sprintf("%d of %d voters answer", s.Up, s.Voters)
		}
		why += fmt.Sprintf("; no quorum (%s): the last writes may be missing, or were never acknowledged",
			turnout)
	}
	if slices.ContainsFunc(best.Alarms, func(al probe.Alarm) bool { return al.Kind == "NOSPACE" }) {
		why += "; alarm NOSPACE is raised"
	}
	return why
}

// unsuitable returns the error for a view whose best member, and so every member, cannot be backed up.
func unsuitable(all []candidate, agreed probe.Agreement, local bool) error {
	best := all[0]
	if len(all) == 1 && best.grade == gradeRefused {
		return fmt.Errorf("%s: %w", best.Endpoint, best.AuthErr)
	}
	var notes []string
	for _, c := range all {
		notes = append(notes, fmt.Sprintf("%s (%s): %s", agreed.NameOf(c.MemberID), c.Endpoint, c.note))
	}
	advice := fail.AdviceOf(best.AuthErr)
	switch best.grade {
	case gradeCorrupt:
		advice = hint.F("list the alarms with {etcdctl alarm list}; restore an older backup, or replace the corrupt member")
	case gradeLearner:
		advice = hint.F("pass the endpoint of a voter: {etcdctl member list}")
	}
	what := "no member can be backed up: "
	if local {
		what = "the local member cannot be backed up: "
	}
	return fail.New(fail.Failed, errors.New(what+strings.Join(notes, "; ")), advice)
}
