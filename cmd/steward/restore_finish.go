package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/restore"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
)

// runRestore runs a party of a restore. The first one's machine then says what is left for people.
func (a *plans) runRestore(ctx context.Context, r *plan.Runner, p *plan.Plan, party string) error {
	r.Invitation = func(*plan.Plan, string) string { return a.restoreCommand("run") }
	r.Without = func(party string) string { return a.restoreCommand("run") + " --without " + party }
	err := a.runPart(ctx, r, p, party)
	run, back := a.restoreCommand("run"), a.restoreCommand("rollback")
	if ctx.Err() != nil {
		a.note("interrupted; resume: %s; bring the old state back: %s", run, back)
	}
	if err != nil {
		return adviseOffline(a.session, "run", hintCommands(err, p, run, back))
	}
	state, err := r.State(ctx, p)
	if err != nil {
		return err
	}
	st, first := p.Status(state), party == p.Parties()[0]
	last := (first || slices.Contains(state.Late, party)) && st.Finished && len(st.Behind()) == 0
	if err := forgetKeys(ctx, r, p, last); err != nil || !first {
		return err
	}
	a.note("the cluster is restored")
	b, err := cluster.BasisOf(p)
	if err != nil {
		return err
	}
	if err := a.preview(func(page *term.Page) { checklist(page, a.call, st, b) }); err != nil {
		return err
	}
	if len(st.Behind()) > 0 { // another plan would keep the late masters from joining
		for _, m := range b.Grow {
			a.note("once all masters of this plan are back: %s", addCommand(m))
		}
		return nil
	}
	return grow(ctx, a.session, b.Grow)
}

// checklist prints what is left for people after a restore.
func checklist(page *term.Page, c *call, st *plan.Status, b cluster.Basis) {
	item := func(text string, commands ...string) {
		page.Line("[ ] %s", text)
		for _, command := range commands {
			page.Line("      %s", command)
		}
	}
	page.Line("")
	page.Line("Left for you:")
	for _, party := range st.Behind() {
		item("On "+party+", when it is back (until then, one failure less is tolerated):",
			c.restoreCommand("run"))
	}
	if others := otherClients(host.Detect("/"), b); others != "" {
		item("Start or restart " + others + ".")
		item("Then restart their controller managers and schedulers.")
	}
	item("On every node, restart the kubelet:", "systemctl restart kubelet")
	item("Restart kube-proxy, the CNI, CSI drivers and CoreDNS:",
		"kubectl -n kube-system rollout restart daemonset,deployment")
	item("Restart every operator and ingress controller:",
		"kubectl -n NAMESPACE rollout restart deployment")
	item("Check for missing nodes, pending CSRs, lost volumes and unknown pods:",
		"kubectl get nodes,csr,pv,volumeattachments", "kubectl get pods -A")
	item("Check that only running API servers are listed, and that webhooks answer:",
		"kubectl -n default get endpointslice kubernetes",
		"kubectl run test --image=test --dry-run=server")
	item("Check that old service account tokens work (401: the keys have changed):",
		"kubectl -n kube-system logs -l k8s-app=kube-dns")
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
func grow(ctx context.Context, s *session, members []cluster.Member) error {
	for i, m := range members {
		s.note("adding %s; if it still has old data, add --set-aside to the command that you type there",
			m.Name)
		c, err := s.newChange(ctx, host.Add)
		var draft plan.Plan
		if err == nil {
			draft, err = c.origin.Add(membership.Newcomer{Name: m.Name, PeerURL: m.PeerURLs[0]})
		}
		if err == nil {
			err = c.carryOut(ctx, draft)
		}
		if err != nil {
			var commands []string
			for _, left := range members[i:] {
				commands = append(commands, addCommand(left))
			}
			s.note("members that are left to add: %s", strings.Join(commands, "; "))
			return fail.Hint(fmt.Errorf("the cluster is restored, but %s was not added: %w", m.Name, err),
				cmp.Or(fail.HintOf(err), commands[0]))
		}
	}
	return nil
}

func addCommand(m cluster.Member) string {
	return restore.Command{Args: []string{"steward", "member", "add", m.Name, m.PeerURLs[0]}}.String()
}
