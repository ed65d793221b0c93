package membership

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// Gate is a precondition that is not met.
type Gate struct {
	Rule     string    // what must hold
	Evidence string    // what was seen instead
	Safe     hint.Text // what makes it hold
	Force    bool      // an operator may override it with a reason
	Member   uint64    // that it is about; 0: the cluster
	Fix      Fix       // the change of members that makes it hold; 0: Safe says it all
}

// Fix is a change of members. Package membership knows its command.
type Fix int

// The changes that make a precondition hold.
const (
	FixRestoreQuorum Fix = iota + 1
	FixRemoveMember
	FixReplaceMember
	FixSettleLearner // promote or remove it
	FixAddMember
)

// String returns the rule and the evidence.
func (g Gate) String() string { return g.Rule + ": " + g.Evidence }

// PassGates refuses with exit code 4, unless all gates can be overridden and force gives the reason. It
// returns those that were overridden, as warnings. advise explains what makes a gate hold; nil: its Safe
// does.
func PassGates(gates []Gate, force string, advise func(Gate) hint.Text) (overridden []string, err error) {
	var hard, soft []Gate
	for _, g := range gates {
		switch {
		case !g.Force:
			hard = append(hard, g)
		case force == "":
			soft = append(soft, g)
		default:
			overridden = append(overridden, fmt.Sprintf("forced (%s): %s", force, g))
		}
	}
	closed := append(hard, soft...)
	if len(closed) == 0 {
		return overridden, nil
	}
	text := closed[0].Safe
	if advise != nil {
		text = advise(closed[0])
	}
	if len(hard) == 0 {
		text = hint.F(`%s; to override it, add --force "REASON"`, text)
	}
	return overridden, Refuse(text, closed...)
}

// Refuse returns the refusal of a change, with exit code 4.
func Refuse(advice hint.Text, gates ...Gate) error {
	texts := make([]string, len(gates))
	for i, g := range gates {
		texts[i] = g.String()
	}
	return fail.Refused(errors.New("refused: precondition not met: "+strings.Join(texts, "; ")), advice)
}

// KnownGates limits a reason to the gates that were closed when it was given: its author did not know of
// those that closed since.
func KnownGates(now, then []Gate) []Gate {
	for i, g := range now {
		now[i].Force = g.Force && slices.ContainsFunc(then,
			func(k Gate) bool { return k.Rule == g.Rule && k.Member == g.Member })
	}
	return now
}

// Below these differences, in raft entries, two answers say nothing: they are never of the same moment.
const (
	MaxLag    = 100  // committed entries that a member has not applied
	MaxBehind = 5000 // entries behind the leader; beyond, a member may receive the whole database
)

// GateCluster is what the shared rules judge: the members that stay.
type GateCluster struct {
	Members []GateMember
	Leader  *probe.Answer // nil: unknown
	Dissent []probe.Dissent
	Leaves  uint64 // who leaves: its alarms do not count
}

// GateMember is a member and its own answer.
type GateMember struct {
	ID      uint64
	Name    string // as errors name it
	Learner bool
	Answer  *probe.Answer // nil: it does not answer
}

// GateClusterOf returns the cluster that a view shows.
func GateClusterOf(v *probe.View) GateCluster {
	agreed := v.Agreed()
	c := GateCluster{Dissent: agreed.Dissent, Leader: v.ByID(agreed.Leader)}
	for _, m := range agreed.Members {
		c.Members = append(c.Members, GateMember{m.ID, agreed.NameOf(m.ID), m.Learner, v.ByID(m.ID)})
	}
	return c
}

func (c GateCluster) index(id uint64) int {
	return slices.IndexFunc(c.Members, func(m GateMember) bool { return m.ID == id })
}

// voters returns the voters, or only those that answer.
func (c GateCluster) voters(answering bool) (all []GateMember) {
	for _, m := range c.Members {
		if !m.Learner && (m.Answer != nil || !answering) {
			all = append(all, m)
		}
	}
	return all
}

// Agreement wants one list of members and one leader.
func (c GateCluster) Agreement() (all []Gate) {
	for _, d := range c.Dissent {
		who := d.Endpoint
		if i := c.index(d.Member); i >= 0 {
			who = c.Members[i].Name
		}
		all = append(all, Gate{
			Rule:     "all members agree on the members and the leader",
			Evidence: who + ": " + d.Text,
			Safe:     hint.F("wait until the election is over; if it persists: {steward health}"),
		})
	}
	return all
}

// Answering wants an answer from every voter.
func (c GateCluster) Answering() (all []Gate) {
	for _, m := range c.voters(false) {
		if m.Answer == nil {
			all = append(all, Gate{
				Rule: "every voter answers", Evidence: m.Name + " does not", Member: m.ID, Force: true,
				Safe: hint.F("bring it back: {steward health}"), Fix: FixRemoveMember,
			})
		}
	}
	return all
}

// Applied wants every voter to have applied what it has committed.
func (c GateCluster) Applied() (all []Gate) {
	for _, m := range c.voters(true) {
		if n := m.Answer.Unapplied(); n >= MaxLag {
			all = append(all, Gate{
				Rule:     fmt.Sprintf("every voter has applied all but %d committed entries", MaxLag),
				Evidence: fmt.Sprintf("%s lacks %d", m.Name, n), Member: m.ID, Force: true,
				Safe: hint.Plain("wait until it has caught up"),
			})
		}
	}
	return all
}

// Behind returns how many entries a member is behind the leader, or 0 below [MaxBehind].
func (c GateCluster) Behind(a *probe.Answer) uint64 {
	if c.Leader == nil || a == nil || a.Behind(c.Leader) < MaxBehind {
		return 0
	}
	return a.Behind(c.Leader)
}

// Alarms wants no alarm raised, of these kinds or of any.
func (c GateCluster) Alarms(kinds ...string) (all []Gate) {
	var raised []probe.Alarm
	for _, m := range c.Members {
		if m.Answer == nil {
			continue
		}
		for _, a := range m.Answer.Alarms {
			wanted := len(kinds) == 0 || slices.Contains(kinds, a.Kind)
			if !wanted || slices.Contains(raised, a) || a.Member == c.Leaves && c.Leaves != 0 {
				continue
			}
			raised = append(raised, a)
			all = append(all, c.alarm(a))
		}
	}
	return all
}

func (c GateCluster) alarm(a probe.Alarm) Gate {
	i, of := c.index(a.Member), fmt.Sprintf("member %016x", a.Member)
	if i >= 0 {
		of = c.Members[i].Name
	}
	g := Gate{
		Rule: "no alarm is raised", Evidence: a.Kind + " of " + of, Member: a.Member,
		Force: true, Safe: hint.F("{steward health}"),
	}
	switch {
	case a.Kind == "CORRUPT":
		g.Force, g.Fix = false, FixReplaceMember
		g.Safe = hint.F("find the member whose data differs, and replace it: {steward health}")
	case i < 0 && a.Member != 0:
		g.Safe = hint.F("{steward alarm disarm}")
	case a.Kind == "NOSPACE":
		g.Safe = hint.F("{steward nospace}")
	}
	return g
}

// SameData wants no difference between the voters. certain also wants hashes from all that prove it.
func (c GateCluster) SameData(certain bool) (all []Gate) {
	var answers []*probe.Answer
	names := map[uint64]string{}
	for _, m := range c.voters(true) {
		answers = append(answers, m.Answer)
		names[m.Answer.MemberID] = m.Name
	}
	name := func(id uint64) string { return cmp.Or(names[id], fmt.Sprintf("%016x", id)) }
	for _, d := range probe.SidesAmong(answers).Differences {
		if d.Certain || certain {
			return []Gate{{
				Rule: "all members hold the same data", Evidence: d.Evidence(name),
				Safe: hint.F("find the member whose data differs, and replace it: {steward health}"),
			}}
		}
	}
	if !certain {
		return nil
	}
	for _, m := range uncompared(c.voters(false)) {
		g := Gate{
			Rule: "all members' data are known to be equal", Evidence: m.Name + " gave no hash",
			Member: m.ID, Safe: hint.F("bring it back, or replace it: {steward health}"), Fix: FixRemoveMember,
		}
		if m.Answer != nil && m.Answer.Hash != nil {
			g.Evidence += " of the same revisions"
			g.Safe = hint.Plain("wait until the compaction has ended")
		}
		all = append(all, g)
	}
	return all
}

// uncompared returns the members without a hash that can be compared with the first.
func uncompared(members []GateMember) (all []GateMember) {
	var first *probe.Hash
	for _, m := range members {
		if m.Answer != nil && m.Answer.Hash != nil {
			first = cmp.Or(first, m.Answer.Hash)
			equal, differ := first.Compare(*m.Answer.Hash)
			if equal || differ {
				continue
			}
		}
		all = append(all, m)
	}
	return all
}

// Unchecked returns, as warnings, what the rules could not check although the members answer. It refuses
// nothing: a dead member must be replaceable in a cluster that is too large to compare.
func (c GateCluster) Unchecked(v *probe.View) []string {
	voters := c.voters(true)
	if !v.Hashed || len(voters) < 2 {
		return nil
	}
	var names []string
	for _, m := range uncompared(voters) {
		names = append(names, m.Name)
	}
	if len(names) == 0 {
		return nil
	}
	why := "no comparable hash of " + strings.Join(names, ", ")
	if v.Kept { // only a dry run makes do with those
		why = "large ones are compared just before the change"
	}
	return []string{"not checked: whether all members hold the same data (" + why + ")"}
}
