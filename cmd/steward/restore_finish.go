package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
)

// runRestore runs a party of a restore. The first one's machine then concludes it.
func (a *plans) runRestore(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) error {
	r.Invitation = func(*plan.Plan, string) string { return restoreCommand(a.Call, "run") }
	r.Without = func(party string) string { return restoreCommand(a.Call, "run") + " --without " + party }
	err := a.runPart(ctx, r, p, party)
	run, back := restoreCommand(a.Call, "run"), restoreCommand(a.Call, "rollback")
	if ctx.Err() != nil {
		a.Note("interrupted; resume: %s; bring the old state back: %s", run, back)
	}
	if err != nil {
		return adviseOffline(a.Session, "run", hintCommands(err, p, run, back))
	}
	state, err := r.State(ctx, p)
	if err != nil {
		return err
	}
	st, first := p.Status(state), party == p.Parties()[0]
	last := (first || slices.Contains(state.Late, party)) && st.Finished && len(st.Behind()) == 0
	if first {
		keepFileKeys(ctx, a.Session, r, p)
	}
	if err := forgetKeys(ctx, r, p, last); err != nil {
		return err
	}
	if !first {
		if b, err := cluster.BasisOf(p); err == nil && !b.Clone {
			noteDaemonTask(ctx, a.Session, true)
		}
		return nil
	}
	a.Note("the cluster is restored")
	f := finishedRestore{Session: a.Session, behind: len(st.Behind())}
	if f.basis, err = cluster.BasisOf(p); err != nil {
		return err
	}
	if step := state.Steps[cluster.StepName(cluster.Replace, 0, party)]; step != nil {
		f.fenced = step.Began
	}
	return f.conclude(ctx, st)
}

// conclude checks Kubernetes, says what is left for people, and adds the members of --then-grow.
func (f finishedRestore) conclude(ctx context.Context, st *plan.Status) error {
	reconciled, unverified := f.verifyKubernetes(ctx, host.Detect("/"))
	if err := f.showChecklist(ctx, st, reconciled); err != nil {
		return err
	}
	if f.behind > 0 { // another plan would keep the late masters from joining
		for _, m := range f.basis.Grow {
			f.Note("once all masters of this plan are back: %s", addCommand(m))
		}
		return unverified
	}
	return cmp.Or(grow(ctx, f.Session, f.basis.Grow), unverified)
}

// showChecklist begins with the daemon, which a program that reads JSON must not miss either.
func (f finishedRestore) showChecklist(ctx context.Context, st *plan.Status, reconciled bool) error {
	var daemon daemonTask
	switch {
	case f.basis.Clone: // it must not write to the original's repository
	case f.JSON():
		noteDaemonTask(ctx, f.Session, false)
	default:
		daemon = findDaemonTask(ctx, f.Session)
	}
	return f.Preview(func(page *term.Page) {
		page.Line("")
		page.Line("Left for you:")
		daemon.printItem(page)
		f.printChecklist(page, st, reconciled)
	})
}

// printChecklist prints what is left for people after a restore.
func (f finishedRestore) printChecklist(page *term.Page, st *plan.Status, reconciled bool) {
	item := func(text string, commands ...string) {
		page.Line("[ ] %s", text)
		for _, command := range commands {
			page.Line("      %s", command)
		}
	}
	for _, party := range st.Behind() {
		item("On "+party+", when it is back (until then, one failure less is tolerated):",
			restoreCommand(f.Call, "run"))
	}
	if f.Config.Stores().CopyInUse() != "" {
		item("Once the first store answers, on one master (until then, stewardd stores no backup):",
			adoptAfterCopy)
	}
	if others := otherClients(host.Detect("/"), f.basis); others != "" {
		item("Start or restart " + others + ".")
		item("Then restart their controller managers and schedulers.")
	}
	item("On every node, restart the kubelet:", "systemctl restart kubelet")
	item("Restart kube-proxy, the CNI, CSI drivers and CoreDNS:",
		"kubectl -n kube-system rollout restart daemonset,deployment")
	item("Restart every operator and ingress controller:",
		"kubectl -n NAMESPACE rollout restart deployment")
	if !reconciled && !f.isSecondary(host.Detect("/")) {
		item("Check that Kubernetes has reconciled:", f.verifyCommand())
	}
	for _, party := range st.Parties {
		var commands []string
		for _, dir := range act.SetAside(party) {
			commands = append(commands, restore.Command{Args: []string{"rm", "-r", dir}}.String())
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
			var commands []string
			for _, left := range members[i:] {
				commands = append(commands, addCommand(left))
			}
			s.Note("members that are left to add: %s", strings.Join(commands, "; "))
			return fail.Hint(fmt.Errorf("the cluster is restored, but %s was not added: %w", m.Name, err),
				cmp.Or(fail.HintOf(err), commands[0]))
		}
	}
	return nil
}

func addCommand(m cluster.Member) string {
	return restore.Command{Args: []string{"steward", "member", "add", m.Name, m.PeerURLs[0]}}.String()
}
