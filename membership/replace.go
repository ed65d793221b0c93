package membership

import (
	"cmp"
	"fmt"
	"regexp"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/quorum"
)

// Replacement is a new member in place of another one.
type Replacement struct {
	Who     string // the old one: ID, name or URL
	Name    string // of the new one; "": the old one's
	PeerURL string // of the new one; "": the old one's
}

// Replace plans to remove a member and to add another one, in this order: with one of three members dead,
// etcd refuses an addition.
func (o Origin) Replace(r Replacement) (p plan.Plan, err error) {
	c, m, err := o.find(r.Who)
	if err != nil {
		return p, err
	}
	n := Newcomer{Name: cmp.Or(r.Name, m.Name), PeerURL: cmp.Or(r.PeerURL, cmp.Or(m.PeerURLs...))}
	if n.Name == "" {
		return p, fail.New(fail.Usage, fmt.Errorf("%s has no name, as it never started", m.Spec),
			"name the new one with --name NAME")
	}
	if err := o.checkNewcomer(c, n, m.ID); err != nil {
		return p, err
	}
	d, err := o.draft(c, KindReplace, fmt.Sprintf("replace member %s by %s at %s", m.Spec, n.Name, n.PeerURL),
		scope{leaves: m.ID, promotes: true}, c.dead(m)...)
	if err != nil {
		return p, err
	}
	d.basis.Removes = m.ID
	if o.At.Boot != "" && c.silent(m) {
		d.basis.Silent = &o.At
	}
	same := address.In(m.PeerURLs, n.PeerURL)
	d.certify(n)
	d.leave(m, n, same)
	d.join(n, NewID)
	d.step(plan.Step{
		Action: ActionRepoint, Party: Operator,
		Text: "point this machine's API server to the new member, if it names the old one",
	})
	if !same {
		d.retire("old-" + PartyOf(m.Spec))
	}
	return d.finish()
}

// leave is the part of a replacement up to the removal. same: the new member comes to the old one's machine.
func (d *draft) leave(m Member, n Newcomer, same bool) {
	up := d.cluster.Up(m)
	leads := up && !m.Learner
	if leads {
		d.moveLeader(m.Spec)
	}
	if same {
		// Its etcd may still run, or be restarted again and again, and the new one must not start with its
		// data.
		stop := plan.Step{
			Action: ActionStopReplaced, Party: n.Name,
			Text: "stop etcd if it runs, and disable it for now",
		}
		if leads {
			stop.After = []string{ActionMoveLeader}
		}
		if up {
			d.step(stop, quorum.Step{Kind: quorum.Stop, ID: uint64(m.ID)})
		} else {
			d.step(stop)
		}
	}
	d.check(n)
	if m.Answer == nil {
		d.plan.Steps[len(d.plan.Steps)-1].Text += ", unless the change log is current"
		d.step(plan.Step{
			Action: ActionConfirmDead, Party: Operator,
			Text: "verify that " + m.Short() + " is dead: silent for 1m, or stopped here",
		})
	}
	d.remove(m, false)
}

// dead wants a member that is replaced not to answer.
func (c *Cluster) dead(m Member) []Gate {
	if m.Answer == nil {
		return nil
	}
	what := "answers at " + m.Answer.Endpoint
	if !c.Up(m) {
		what += ", though it does not follow the leader"
	}
	return []Gate{{
		Rule: "only a dead member is replaced", Evidence: m.String() + " " + what, Force: true,
		Safe: hint.Plain("add the new one first, and then remove this one"), Fix: FixAddMember,
	}}
}

// silent reports whether a member answers neither here nor, by their metrics, any other member.
func (c *Cluster) silent(m Member) bool {
	if m.Answer != nil {
		return false
	}
	for _, x := range c.Members {
		if x.Answer != nil && x.Answer.Metrics != nil && x.Answer.Metrics.Peers[uint64(m.ID)] {
			return false
		}
	}
	return true
}

// partyForm is what internal/plan accepts as the name of a party. Members choose their names freely.
var partyForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,57}$`)

// PartyOf returns the party of the machine on which a member runs.
func PartyOf(s Spec) string {
	if s.Name == Operator || !partyForm.MatchString(s.Name) {
		return "member-" + s.ID.String()
	}
	return s.Name
}

// Remove plans that a member leaves.
func (o Origin) Remove(who string) (p plan.Plan, err error) {
	c, m, err := o.find(who)
	if err != nil {
		return p, err
	}
	d, err := o.draft(c, KindRemove, "remove member "+m.String(),
		scope{leaves: m.ID, harmless: m.Learner || m.Answer == nil}, c.lastSpare(m)...)
	if err != nil {
		return p, err
	}
	d.basis.Removes = m.ID
	d.backup()
	if !m.Learner {
		d.moveLeader(m.Spec)
	}
	d.step(plan.Step{
		Action: ActionRepoint, Party: Operator,
		Text: "point this machine's API server to the other members, if it names that one",
	})
	d.remove(m, true)
	d.retire(PartyOf(m.Spec))
	return d.finish()
}

// lastSpare wants another voter to stay that may fail, if a healthy one is removed.
func (c *Cluster) lastSpare(m Member) []Gate {
	before := c.model.State()
	if m.Learner || !c.Up(m) || before.Tolerates() <= 0 {
		return nil
	}
	after := quorum.State{Voters: before.Voters - 1, Up: before.Up - 1, Quorum: quorum.Of(before.Voters - 1)}
	if after.Tolerates() > 0 || after.Voters < 2 {
		return nil
	}
	return []Gate{{
		Rule:     "the cluster keeps tolerating a failure",
		Evidence: fmt.Sprintf("without %s it would have %s, and tolerate no failure", m.Spec, after),
		Force:    true, Safe: hint.Plain("add another member first"), Fix: FixAddMember,
	}}
}
