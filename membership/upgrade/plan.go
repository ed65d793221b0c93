package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/rollout"
)

// Kind is the kind of the plans, also of those that go back.
const Kind = "member-upgrade"

// The actions of the plans.
const (
	ActionCheck     = "check"
	ActionAdvance   = "advance"
	ActionBackup    = "backup"
	ActionDowngrade = "downgrade"
	ActionRestart   = "restart"
	ActionCompare   = "compare"
	ActionVerify    = "verify"
)

// A Member is a member as it was when the plan was made.
type Member struct {
	rollout.Member
	Version Version `json:"version"`
}

// Basis is what a plan was made from. It has no commands, paths or images: each machine has its own.
type Basis struct {
	Hop
	ClusterID membership.ID `json:"cluster_id"`
	// Members are in the order of their restarts.
	Members []Member `json:"members"`
	// NoHold moves the leadership without delaying the packets of clients.
	NoHold bool `json:"no_hold,omitempty"`
}

// Options are the operator's choices.
type Options struct {
	To Version
	// Local is the member of the machine that makes the plan, which then takes the backup. If it is 0, the
	// machine of the first member does.
	Local  membership.ID
	NoHold bool
}

// New plans one hop. It refuses a cluster that is not healthy, and returns ErrReached if nothing is to do.
func New(o membership.Origin, opts Options) (*plan.Plan, error) {
	c, warnings, err := o.Healthy()
	if err != nil {
		return nil, err
	}
	b := &Basis{ClusterID: c.ID, NoHold: opts.NoHold}
	var running []Version
	downgrade := ""
	for _, m := range rollout.MembersOf(c, o.View) {
		now, _ := c.Member(m.ID) // every member of a healthy cluster answers
		v, err := ParseVersion(now.Answer.Version)
		if err != nil {
			return nil, fail.Refused(fmt.Errorf("member %s: %w", m.Short(), err),
				hint.F("{steward member list}"))
		}
		b.Members, running = append(b.Members, Member{m, v}), append(running, v)
		downgrade = max(downgrade, now.Answer.Downgrade)
	}
	b.Hop, err = Route(running, opts.To)
	// With a downgrade in progress, the cluster has not reached the version that its members run.
	reached := errors.Is(err, ErrReached) && !opts.To.Series().Matches(downgrade)
	if downgrade != "" && (reached || err == nil && !b.Down()) {
		advice := hint.F("run: {etcdctl downgrade cancel}")
		if v, err := ParseVersion(downgrade); err == nil {
			advice = hint.F("finish it: {steward member upgrade plan --to %s}; or %s", v.Series(), advice)
		}
		return nil, fail.Refused(fmt.Errorf("a downgrade to %.20q is in progress", downgrade), advice)
	} else if err != nil {
		return nil, err
	}
	basis, err := json.Marshal(b)
	if err != nil {
		return nil, err
	}
	verb := "upgrade"
	if b.Down() || b.To.Patch >= 0 && b.To.compare(b.From) < 0 {
		verb = "downgrade"
	}
	return plan.New(plan.Plan{
		Kind: Kind, Cluster: c.ID.String(), Made: o.View.At, MadeBy: o.Host, Basis: basis,
		Title: fmt.Sprintf("%s %s from etcd %s to %s", verb,
			term.Counted(len(b.Members), "member", "members"), b.From, b.To),
		Steps: b.steps(opts.Local), Warnings: append(warnings, b.warnings()...),
	})
}

// steps returns groups of steps, each of which waits for the whole group before it.
func (b *Basis) steps(local membership.ID) (all []plan.Step) {
	var last []string
	add := func(s plan.Step, members ...Member) {
		s.After, last = last, nil
		for _, m := range members {
			s.Name, s.Party = rollout.StepName(s.Action, m.Party()), m.Party()
			all, last = append(all, s), append(last, s.Name)
		}
	}
	lead := b.Members[max(0, slices.IndexFunc(b.Members, func(m Member) bool { return m.ID == local }))]
	add(plan.Step{Action: ActionCheck, Text: "check the settings, and the new program or image"}, b.Members...)
	if b.Up() && b.To.Minor == 7 && b.To.Patch < 4 { // these cannot replay log entries of 3.5
		add(plan.Step{Action: ActionAdvance, Text: "send empty requests until etcd takes a raft snapshot"},
			b.membersWithout(b.To.Series())...)
	}
	add(plan.Step{Action: ActionBackup, Text: "take a backup and verify it"}, lead)
	if b.Down() {
		text := "lower the cluster version to " + b.To.Series().String()
		add(plan.Step{Action: ActionDowngrade, Text: text}, lead)
	}
	due := b.membersWithout(b.To)
	// With the last member that leaves a minor version, etcd changes the version of the cluster.
	final := -1
	for i, m := range due {
		if m.Version.Minor != b.To.Minor {
			final = i
		}
	}
	for i, m := range due {
		add(plan.Step{
			Action: ActionRestart, Text: fmt.Sprintf("restart %s with etcd %s", m.Short(), b.To), Final: i == final,
		}, m)
	}
	add(plan.Step{Action: ActionCompare, Text: "compare the data of all members"}, lead)
	add(plan.Step{Action: ActionVerify, Text: "verify the versions of the member and the cluster"}, b.Members...)
	return all
}

func (b *Basis) membersWithout(v Version) []Member {
	return slices.DeleteFunc(slices.Clone(b.Members), func(m Member) bool { return v.Includes(m.Version) })
}

func (b *Basis) warnings() (all []string) {
	switch {
	case len(b.Members) == 1:
		all = append(all, "the only member restarts; writes stall for seconds")
	case len(b.Members) == 2:
		all = append(all, "2 members lose the quorum at each restart; writes stall or fail")
	}
	if len(b.Members) > 1 && !b.NoHold {
		all = append(all, "nftables rules delay requests while the leadership moves (--no-hold)")
	}
	if b.Up() {
		all = append(all, "after the last restart, the way back is a new plan: --to "+b.From.String())
	}
	return all
}

// BasisOf returns the basis of a plan. It applies this program's own rules to the versions again.
func BasisOf(p *plan.Plan) (*Basis, error) {
	b := &Basis{}
	err := json.Unmarshal(p.Basis, b)
	if err == nil {
		var running []Version
		for _, m := range b.Members {
			running = append(running, m.Version)
		}
		var hop Hop
		if hop, err = Route(running, b.To); err == nil && hop != b.Hop {
			err = errors.New("its versions contradict each other")
		}
	}
	if err != nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("plan %s has no valid basis: %w", p.ID, err),
			hint.F("{steward plan close %s --force REASON}", p.ID))
	}
	return b, nil
}

// Outdated returns an error if the cluster is another one, or if its members have changed. A rollback accepts
// that members were removed, since a lost one would block it.
func (b *Basis) Outdated(c *membership.Cluster, rollback bool) error {
	expected := membership.Basis{ClusterID: b.ClusterID}
	for _, m := range b.Members {
		if _, ok := c.Member(m.ID); ok || !rollback {
			expected.Members = append(expected.Members, m.Spec)
		}
	}
	return expected.Outdated(c.ID, c.Specs())
}

// Successor returns the member to which the leader hands over. That is the first one to restart, which need
// not hand over again.
func (b *Basis) Successor(c *membership.Cluster, rollback bool) (membership.Member, bool) {
	order := slices.Clone(b.Members)
	if rollback {
		slices.Reverse(order)
	}
	for _, planned := range order {
		if m, ok := c.Member(planned.ID); ok && m.ID != c.Leader && c.Up(m) {
			return m, true
		}
	}
	return membership.Member{}, false
}
