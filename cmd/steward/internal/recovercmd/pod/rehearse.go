package pod

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// show says what a start would do now. Beside a running etcd, it says what one on an empty volume would do.
func (m *member) show(ctx context.Context) error {
	err := m.readDisk(ctx)
	isRunning := m.disk.State == recovery.InUse
	if err != nil && !isRunning {
		return err
	}
	if m.disk.State != recovery.Sound {
		err = m.etcd.checkFlags(ctx)
	}
	if err != nil {
		return err
	}
	lead, refused := "", errors.New("etcd would not start yet")
	var c recovery.Choice
	if isRunning {
		c = m.rehearseLoss(ctx)
		lead = "If this member lost its volume now: "
		refused = fmt.Errorf("an etcd runs on %s, and could not heal", m.etcd.dir)
	} else {
		c = recovery.AtStart(m.lookTwice(ctx, false).Pod)
	}
	err = m.Answer(c, func(p *term.Page) {
		p.Line("%s%s", lead, c.Found)
		if c.Does != "" {
			p.Line("Would do: %s", c.Does)
		}
		switch {
		case m.etcd.wrapper != "" && c.Action != recovery.Start: // a script may change things, so it is not run
			p.Line("Not checked: whether %s passes steward's settings on to etcd. If not, it cannot heal.", m.etcd.wrapper)
		case isRunning && c.Action != recovery.Refuse:
			p.Line("It could heal.")
		}
	})
	switch {
	case err != nil || c.Action != recovery.Refuse:
		return err
	case isRunning:
		return fail.Refused(refused, c.Next)
	}
	return fail.Refused(command.Answered(refused), c.Next)
}

// rehearseLoss returns the choice of this member if its etcd were down, and its volume empty.
func (m *member) rehearseLoss(ctx context.Context) recovery.Choice {
	m.disk, m.memory = recovery.Disk{State: recovery.NoData, Dir: m.etcd.dir}, memory{}
	s := m.look(ctx, true)
	c := recovery.AtStart(s.Without())
	session, err := m.session()
	refusal := recovery.Choice{Order: recovery.Order{Action: recovery.Refuse}}
	if c.Wait == recovery.WaitQuorum {
		refusal.Found, refusal.Next = "The others would have no quorum.", hint.Plain("run at least three voters")
		return refusal
	}
	if c.Action == recovery.Refuse || err != nil {
		return c
	}
	cluster, err := session.Cluster()
	isOwn := func(listed recovery.Member) bool { return m.etcd.isOwn(listed.PeerURL) }
	switch {
	case c.Action == recovery.Rejoin && (err != nil || !cluster.Heal.Promote):
		refusal.Found = "It would join, and stay a learner."
		refusal.Next = hint.Plain("run stewardd with heal: {promote: true}, and give this member the same configuration")
	case c.Action == recovery.Rejoin && !slices.ContainsFunc(s.Store.Members, isOwn):
		refusal.Found = "The store does not list this member, so stewardd does not back this cluster up there."
		refusal.Next = hint.F("start stewardd; in its pod: {steward health}")
	case c.Action == recovery.Found, c.Action == recovery.Clone:
		refusal.Found = "The store has no backup of it."
		refusal.Next = hint.F("start stewardd; in its pod: {steward health}")
	case c.Action == recovery.Restore && s.unopened != nil:
		refusal.Found = "Its backups could not be opened: " + s.unopened.Error() + "."
		refusal.Next = hint.Plain("give this member the age identity")
	default:
		return c
	}
	return refusal
}
