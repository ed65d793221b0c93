package restorecmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/cmd/steward/internal/recovery"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
)

// A finishedRestore is a restore plan that is done, on its first master.
type finishedRestore struct {
	*command.Session
	options *reconcileOptions
	basis   cluster.Basis
	// behind is the number of masters that the plan has finished without.
	behind int
	// fenced is a time at which no API server of the plan ran, by this machine's clock.
	fenced time.Time
}

// conclude checks Kubernetes, says what is left for people, and adds the members of --then-grow.
func (f finishedRestore) conclude(ctx context.Context, st *plan.Status) error {
	reconciled, unverified := f.verifyKubernetes(ctx, f.Machine())
	if err := f.showChecklist(ctx, st, reconciled); err != nil {
		return err
	}
	if f.behind > 0 { // another plan would keep the late masters from joining
		for _, m := range f.basis.Grow {
			f.Note("once all masters of this plan are back: %s", recovery.AddCommand(m))
		}
		return unverified
	}
	return cmp.Or(grow(ctx, f.Session, f.basis.Grow), unverified)
}

// showChecklist begins with the daemon, which a program that reads JSON must not miss either.
func (f finishedRestore) showChecklist(ctx context.Context, st *plan.Status, reconciled bool) error {
	var daemon membercmd.DaemonTask
	switch {
	case f.basis.Clone: // it must not write to the original's repository
	case f.JSON():
		membercmd.NoteDaemonTask(ctx, f.Session, false)
	default:
		daemon = membercmd.FindDaemonTask(ctx, f.Session)
	}
	return f.Preview(func(page *term.Page) {
		page.Line("")
		page.Line("Left for you:")
		daemon.PrintItem(page)
		f.printChecklist(page, st, reconciled)
	})
}

// printChecklist prints what is left for people after a restore.
func (f finishedRestore) printChecklist(page *term.Page, st *plan.Status, reconciled bool) {
	item := func(text string, commands ...hint.Text) {
		page.Line("[ ] %s", text)
		for _, command := range commands {
			page.Line("      %s", command)
		}
	}
	for _, party := range st.Behind() {
		item("On "+party+", when it is back (until then, one failure less is tolerated):",
			onAnyMaster(f.Session, forward.command))
	}
	if f.Config.Stores().CopyInUse() != "" {
		item("Once the first store answers, on one master (until then, stewardd stores no backup):",
			adoptAfterCopy)
	}
	if others := recovery.OtherClients(f.Machine(), f.basis); others != "" {
		item("Start or restart " + others + ".")
		item("Then restart their controller managers and schedulers.")
	}
	item("On every node, restart the kubelet:", hint.F("{systemctl restart kubelet}"))
	item("Restart kube-proxy, the CNI, CSI drivers and CoreDNS:",
		hint.F("{kubectl -n kube-system rollout restart daemonset,deployment}"))
	item("Restart every operator and ingress controller:",
		hint.F("{kubectl -n NAMESPACE rollout restart deployment}"))
	if !reconciled && !f.isSecondary(f.Machine()) {
		item("Check that Kubernetes has reconciled:", f.verifyCommand())
	}
	for _, party := range st.Parties {
		var commands []hint.Text
		for _, dir := range act.SetAside(party) {
			commands = append(commands, hint.F("{rm -r %s}", dir))
		}
		if commands != nil {
			item("In a week, remove the old data on "+party.Machine.Host+":", commands...)
		}
	}
}

// grow adds members to the restored cluster, each by a plan of its own.
func grow(ctx context.Context, s *command.Session, members []cluster.Member) error {
	for i, m := range members {
		s.Note("adding %s; if it still has old data, add --set-aside to the command that you type there",
			m.Name)
		if err := membercmd.Add(ctx, s, m.Name, m.PeerURLs[0]); err != nil {
			var commands []hint.Text
			for _, left := range members[i:] {
				commands = append(commands, recovery.AddCommand(left))
			}
			s.Note("members that are left to add: %s", hint.Join("; ", commands...))
			return fail.Hint(fmt.Errorf("the cluster is restored, but %s was not added: %w", m.Name, err),
				fail.AdviceOf(err).Or(commands[0]))
		}
	}
	return nil
}
