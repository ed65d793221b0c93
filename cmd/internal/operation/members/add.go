package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/change"
	"etcd-steward/restore/install"
)

// Add adds a member, or resumes its addition.
func Add(ctx context.Context, s *session.Session, o Options, n membership.Newcomer) error {
	name, peerURL := n.Name, n.PeerURL
	return o.changeMembers(ctx, s, request{
		kind: membership.KindAdd, op: host.Add, member: name, peerURL: peerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Add(n)
		},
		goal: goal{member: name, text: "is a voter at that URL already", holds: func(m membership.Member) bool {
			return m.Name == name && !m.Learner && address.In(m.PeerURLs, peerURL)
		}},
		matches: func(b membership.Basis) bool {
			return b.Adds != nil && b.Adds.Name == name && address.Same(b.Adds.PeerURL, peerURL) &&
				b.Adds.Voter == n.Voter
		},
	})
}

// Join makes this machine the member that a plan adds.
func Join(ctx context.Context, s *session.Session, id string, join plans.JoinOptions, k Kind) error {
	j, err := plans.Join(ctx, s, id, join, k)
	if err != nil {
		return err
	}
	p := j.Plan
	if p.Kind != membership.KindAdd && p.Kind != membership.KindReplace {
		return fail.New(fail.Usage, fmt.Errorf("plan %s adds no member: it is to %s", p.ID, p.Title),
			hint.F("{steward plan list}"))
	}
	b, err := membership.BasisOf(*p)
	if err != nil {
		return err
	}
	if b.Adds == nil {
		return fail.New(fail.Usage, fmt.Errorf("plan %s names no new member", p.ID), "make a new plan")
	}
	// This machine must not claim another one's party.
	if err := address.CheckHere(b.Adds.PeerURL); err != nil {
		return err
	}
	if err := restoreIfEmpty(ctx, j, k, b); err != nil {
		return err
	}
	if err := k.Run(ctx, j, b.Adds.Name); err != nil {
		return offerRollback(ctx, j, b.Adds.Name, err)
	}
	s.Note("the operator's machine promotes it once it has caught up: %s",
		hint.F("{steward plan status %s}", p.ID))
	return finishMachine(ctx, s, b, Options{IsRepair: s.IsStep()})
}

// offerRollback offers to undo this machine's part if the plan is being rolled back elsewhere. --yes was not
// meant for that question.
func offerRollback(ctx context.Context, j *plans.Joined, party string, cause error) error {
	if ctx.Err() != nil || !change.RollsBack(ctx, j.Runner, j.Plan, party) {
		return cause
	}
	typed := hint.F("{steward plan rollback %s --party %s}", j.Plan.ID, party)
	if !j.Interactive() {
		return fail.Hint(cause, typed)
	}
	j.Note("%v", cause)
	ok, err := session.Typed(ctx, j.Session, func() (bool, error) {
		return term.Confirm(j.Stdin, j.Stderr,
			"The plan is being rolled back. Undo the changes to this machine?")
	})
	if err != nil || !ok {
		return fail.Hint(errors.Join(cause, err), typed)
	}
	if _, err := j.Runner.Rollback(ctx, j.Plan, party); err != nil {
		return err
	}
	return fail.Hint(cause, "the changes to this machine were undone")
}

// Promote makes a learner a voter once it has caught up.
func Promote(ctx context.Context, s *session.Session, o Options, who string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindPromote, op: host.Other,
		draft: func(from membership.Origin) (plan.Plan, error) { return from.Promote(who) },
		goal: goal{member: who, text: "is a voter already", holds: func(m membership.Member) bool {
			return !m.Learner
		}},
		matches: func(b membership.Basis) bool { return means(b, who, b.Promotes) },
	})
}

// Remove removes a member, which an ID, a name or a URL names.
func Remove(ctx context.Context, s *session.Session, o Options, who string) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindRemove, op: host.Remove,
		draft:   func(from membership.Origin) (plan.Plan, error) { return from.Remove(who) },
		matches: func(b membership.Basis) bool { return means(b, who, b.Removes) },
	})
}

// Replace removes a dead member and adds its successor, or resumes that.
func Replace(ctx context.Context, s *session.Session, o Options, r membership.Replacement) error {
	return o.changeMembers(ctx, s, request{
		kind: membership.KindReplace, op: host.Replace, member: r.Who, peerURL: r.PeerURL,
		draft: func(from membership.Origin) (plan.Plan, error) {
			return from.Replace(r)
		},
		matches: func(b membership.Basis) bool {
			old := b.Removed()
			return b.Adds != nil && means(b, r.Who, old.ID) && b.Adds.Name == cmp.Or(r.Name, old.Name) &&
				address.Same(b.Adds.PeerURL, cmp.Or(r.PeerURL, cmp.Or(old.PeerURLs...)))
		},
	})
}

// finishMachine follows a change that has made this machine a member. A replaced machine has lost the members
// of its other etcds too, so they are replaced in turn, unless a flag has selected one etcd. first has the
// options of that change.
func finishMachine(ctx context.Context, s *session.Session, b membership.Basis, first Options) error {
	var err error
	if b.Removes != 0 && !s.IsSet(session.Etcd, session.Endpoints) {
		err = replaceOthers(ctx, s, b, first)
	}
	noteControlPlane(s, b)
	awaitControlPlane(ctx, s, b)
	tasks := plans.FindMachineTasks(s)
	tasks.WithoutData = etcdsWithoutData(s)
	if b.Removes != 0 {
		tasks.IsCorrupt = isCorrupt(ctx, s, b)
		tasks.Absent, tasks.OldHost = absentSecondaries(s), cmp.Or(install.HostsOf(b.Removed().PeerURLs)...)
	}
	plans.NoteTasks(s, tasks, plans.FindDaemonTask(ctx, s))
	return err
}

// replaceOthers leaves an etcd alone that is set up for another address than the new member's. It fails only
// for a configured cluster: another etcd may have had no member on the old machine.
func replaceOthers(ctx context.Context, s *session.Session, b membership.Basis, first Options) error {
	for _, e := range etcdsWithoutData(s) {
		target := session.Target{Cluster: secondaryOf(s.Config, e), Etcd: e.Name}
		peerURL := cmp.Or(e.URLs("initial-advertise-peer-urls")...)
		hosts := install.HostsOf([]string{peerURL})
		sameHost := slices.Equal(hosts, install.HostsOf([]string{b.Adds.PeerURL}))
		if !address.IsHere(peerURL) || target.Cluster == "" && !sameHost {
			continue
		}
		next := Options{Force: first.Force, IsRepair: first.IsRepair, again: plans.ReplaceHint(e)}
		err := next.replaceInTurn(ctx, s, target, membership.Replacement{Who: e.Member(), PeerURL: peerURL})
		switch {
		case err == nil:
		case target.Cluster != "" || ctx.Err() != nil:
			return fmt.Errorf("%s is a member again, but not %s: %w", b.Adds.Name, e.Member(), err)
		default:
			s.Warn("%s is not replaced: %v", e.Member(), err)
		}
	}
	return nil
}

// secondaryOf returns the name of the configured cluster of a further etcd, or "".
func secondaryOf(cfg *config.Config, e *host.Workload) string {
	for _, cl := range cfg.Clusters {
		if cl.Secondary == e.Name {
			return cl.Name
		}
	}
	return ""
}

func (o Options) replaceInTurn(ctx context.Context, s *session.Session, t session.Target,
	r membership.Replacement,
) error {
	one, err := s.For(t)
	if err == nil {
		err = session.AskStoreForEtcd(ctx, one)
	}
	if err != nil {
		return err
	}
	if s.JSON() { // a program reads one document
		one.Stdout = s.Stderr
	}
	s.Note("this machine has also lost its member of %s, which is next: %s", t.Etcd, o.again)
	return Replace(ctx, one, o, r)
}

// absentSecondaries returns the secondary clusters whose etcd is not set up here, for lack of a node kit.
func absentSecondaries(s *session.Session) []config.Cluster {
	m := s.Machine()
	return slices.DeleteFunc(slices.Clone(s.Config.Clusters), func(cl config.Cluster) bool {
		return cl.Secondary == "" || s.Config.EtcdOf(&cl, m) != nil
	})
}

// etcdsWithoutData returns the etcds of other clusters that are set up on this machine, and have no data.
func etcdsWithoutData(s *session.Session) []*host.Workload {
	m := s.Machine()
	own, err := m.Named(s.EtcdName())
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(m.Beside(own), func(e *host.Workload) bool {
		_, err := m.Whose(e)
		return !errors.Is(err, host.ErrNoIdentity)
	})
}

// isCorrupt reports whether the members that a plan keeps have the alarm CORRUPT.
func isCorrupt(ctx context.Context, s *session.Session, b membership.Basis) bool {
	access, err := s.Access()
	if err != nil {
		return false
	}
	access.Endpoints = b.Endpoints()
	v, err := probe.Look(ctx, access, probe.Options{})
	return err == nil && len(membership.GateClusterOf(v).Alarms("CORRUPT")) > 0
}
