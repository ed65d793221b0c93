package restorecmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/planner"
)

// A finishedRestore is a restore plan that is done, on its first master.
type finishedRestore struct {
	*command.Session
	options *reconcileOptions
	basis   cluster.Basis
	at      *point.Located // that of the kind
	// behind is the number of masters that the plan has finished without.
	behind int
	// fenced is a time at which no API server of the plan ran, by this machine's clock.
	fenced time.Time
}

// conclude checks Kubernetes, says what is left for people, and adds the members of --then-grow.
func (f finishedRestore) conclude(ctx context.Context, st *plan.Status) error {
	if f.Parent != nil { // it checks Kubernetes once the kubelets have been restarted
		return f.showChecklist(ctx, st, f.whyPostponed(f.Machine()) == "")
	}
	if !f.basis.Clone {
		defer noteAcceptance(ctx, f.Session)
	} else if err := setup.ForgetURLs(f.StateDir()); err != nil {
		return err
	}
	reconciled, unverified := f.verifyKubernetes(ctx, f.Machine())
	if err := f.showChecklist(ctx, st, reconciled); err != nil {
		return err
	}
	if f.behind > 0 { // another plan would keep the late masters from joining
		for _, m := range f.basis.Grow {
			f.Note("once all masters of this plan are back: %s", planner.AddCommand(m))
		}
		return unverified
	}
	return cmp.Or(grow(ctx, f.Session, f.basis.Grow), unverified)
}

// grow adds members to the restored cluster, each by a plan of its own.
func grow(ctx context.Context, s *command.Session, members []cluster.Member) error {
	for i, m := range members {
		s.Note("adding %s; if it still has old data, add --set-aside to the command that you type there",
			m.Name)
		if err := membercmd.Add(ctx, s, m.Name, m.PeerURLs[0]); err != nil {
			var commands []hint.Text
			for _, left := range members[i:] {
				commands = append(commands, planner.AddCommand(left))
			}
			s.Note("members that are left to add: %s", hint.Join("; ", commands...))
			return fail.Hint(fmt.Errorf("the cluster is restored, but %s was not added: %w", m.Name, err),
				fail.AdviceOf(err).Or(commands[0]))
		}
	}
	return nil
}
