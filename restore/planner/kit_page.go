package planner

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
)

// PrintPlan shows what is planned. Files that are simply written are only counted, unless the page is wide.
func (k *RestoredKit) PrintPlan(p *term.Page) {
	p.Line("node kit %s of %s, taken %s", k.ID, k.Host, term.Time(k.Time()))
	t := term.NewTable("file", "action", "~note")
	for _, f := range k.Files {
		note := f.Why
		switch {
		case f.Kept != "":
			note = "the present one is kept as " + f.Kept
		case f.To != "":
			note = "as " + f.To
		}
		if note != "" || p.Wide {
			t.Row(f.Path, string(f.Action), note)
		}
	}
	p.Table(t)
	p.Line("%s to write, %d to replace, %d unchanged, %d left out",
		term.Counted(k.Count(install.Write), "file", "files"), k.Count(install.Replace),
		k.Count(install.Unchanged), k.Count(install.LeaveOut))
	k.printMap(p)
	if len(k.NewUsers) > 0 {
		p.Line("to create (u: user, g: group): %s", strings.Join(k.NewUsers, ", "))
	}
	k.printProblems(p)
}

func (k *RestoredKit) printMap(p *term.Page) {
	if k.Map == nil {
		return
	}
	for _, m := range k.Map.Members {
		p.Line("%s at %s becomes %s at %s", m.Old, strings.Join(m.OldHosts, ", "), m.New, m.IP)
	}
	if len(k.Map.LeftOut) > 0 {
		p.Line("not in the map, and left out: %s", strings.Join(k.Map.LeftOut, ", "))
	}
	for _, file := range k.Rewritten {
		p.Line("new names and addresses: %s", file)
	}
}

func (k *RestoredKit) printProblems(p *term.Page) {
	for _, x := range k.Problems {
		for _, text := range p.NewWarnings(x.Path + ": " + x.Problem) {
			p.Line("problem: %s", text)
			if len(x.Names) > 0 {
				p.Line("  issue a new one for %s", strings.Join(x.Names, ", "))
			}
		}
	}
	for _, m := range k.Missing {
		if m.CAKey {
			p.Line("not in the kit: %s, %s", m.Path, "the private key of a certificate authority")
		}
		if slices.Contains(k.NeededKeys, m.Path) {
			p.Line("  copy it there: the controller manager does not start without it")
		}
	}
	for _, r := range k.Renewals {
		if r.Request == "" && !k.brief {
			p.Line("new certificate: %s", r.Path)
			p.Line("  for %s", cmp.Or(strings.Join(r.Hosts, ", "), r.CommonName))
		}
	}
	if len(k.requests()) > 0 {
		p.Line("new certificates need the keys of their authorities: add --ca-key FILE,")
		p.Line("or sign the requests that a restore writes to %s", kit.RequestDir)
	}
}

func (k *RestoredKit) requests() []kit.Renewal {
	return slices.DeleteFunc(slices.Clone(k.Renewals), func(r kit.Renewal) bool { return r.Request == "" })
}

// printRequests prints the commands that sign the requests and install the certificates.
func (k *RestoredKit) printRequests(p *term.Page) {
	if len(k.requests()) == 0 {
		return
	}
	p.Line("first sign them where the keys are kept; CA_KEY is the key of each --ca:")
	var signed []string
	for _, r := range k.requests() {
		ca := "CA_CERT"
		if r.Authority != "" {
			ca = k.Dir + r.Authority
		}
		p.Line("  %s", hint.F("{steward tls issue --csr %s --ca %s --ca-key CA_KEY}", k.Dir+r.Request, ca).Elsewhere())
		signed = append(signed, k.Dir+strings.TrimSuffix(r.Request, ".csr")+".crt")
	}
	args := []string{"--signed", strings.Join(signed, ",")}
	if k.Dir != "" {
		args = append(args, "--to", k.Dir+"-signed")
	}
	p.Line("then, here: %s", hint.F("{steward restore kit %s %s}", args, k.args))
}

// PrintCheck shows whether the kit can restore an empty machine.
func (k *RestoredKit) PrintCheck(p *term.Page) {
	p.Line("node kit %s of %s, taken %s", k.ID, k.Host, term.Time(k.Time()))
	k.printProblems(p)
	switch {
	case len(k.Problems) > 0:
	case slices.ContainsFunc(k.Missing, func(m kit.Missing) bool { return m.CAKey }):
		p.Line("this kit is enough only if you keep those keys elsewhere")
		p.Line("to include them, on %s: %s", k.Host, hint.F("{steward setup --ca-keys}").Elsewhere())
	default:
		p.Line("no problem found")
	}
}

// PrintResult shows what was done, and what is left for a person.
func (k *RestoredKit) PrintResult(p *term.Page) {
	p.Line("restored the node kit of %s: %s written, %d replaced", k.Host,
		term.Counted(k.Count(install.Write), "file", "files"), k.Count(install.Replace))
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err == nil && k.Dir == "" {
		p.Line("SELinux is enabled: run restorecon -R /etc /var/lib/kubelet")
	}
	if len(k.Started) > 0 && !k.brief {
		p.Line("started %s", strings.Join(k.Started, ", "))
	}
	installed := k.Files
	if k.Dir != "" {
		installed = nil
	}
	for _, unit := range changedRuntimes(installed) {
		p.Line("restart the container runtime, whose configuration has changed: %s",
			hint.F("{systemctl restart %s}", unit))
	}
	if !k.brief {
		k.printMap(p)
	}
	k.printLeftOut(p)
	k.printProblems(p)
	k.printRequests(p)
	for _, line := range k.Next {
		p.Line("%s", line)
	}
}

// printLeftOut names the files that a person has to copy: a program of the machine may need them.
func (k *RestoredKit) printLeftOut(p *term.Page) {
	n := 0
	for _, f := range k.Files {
		if f.Action == install.LeaveOut && !slices.Contains(kit.Bundles, f.Path) {
			p.Line("not restored: %s, %s", f.Path, f.Why)
			n++
		}
	}
	if n > 0 && k.Dir == "" {
		p.Line("to copy what you need: %s", hint.F("{steward restore kit --to /root/kit %s}", k.args))
	}
}

// changedRuntimes returns the units of the container runtimes whose configuration was written.
func changedRuntimes(files []install.File) (units []string) {
	for _, unit := range []string{"containerd", "crio"} {
		if slices.ContainsFunc(files, func(f install.File) bool {
			return (f.Action == install.Write || f.Action == install.Replace) &&
				strings.HasPrefix(f.Path, "/etc/"+unit+"/")
		}) {
			units = append(units, unit)
		}
	}
	return units
}

// AfterKit returns what to type next. Which of the two ways is right depends on the other members.
func (n *Node) AfterKit(ctx context.Context, moved *install.AddressMap) (lines []string) {
	add := func(text string, command hint.Text) { lines = append(lines, text, "  "+command.String()) }
	m := n.Machine()
	if m.Controller() != nil || n.Kit.OthersStay {
		flags := n.Hints.Reading
		if n.Kit.OthersStay && moved != nil { // the map says whose place this machine takes
			flags = slices.Concat(flagWords("--map", n.Kit.Map...), flags)
		}
		add("next, unless you are following its steps already:", hint.F("{steward recover %s}", flags))
		return lines
	}
	if m.Owner != nil {
		export := n.Hints.Complete(hint.F("{steward restore plan %s}", n.Hints.Reading)).Commands()[0]
		add("next, if the cluster is lost, on one server; it prints the further steps:",
			hint.F("{%s}", export.Words))
		return lines
	}
	main := m.MainEtcd()
	for i := range m.Etcds {
		e := &m.Etcds[i]
		if e.Bare() {
			continue
		}
		if main != nil && e != main && len(e.Overrides(m)) > 0 { // the plan of the main one restores it
			if moved == nil {
				add(fmt.Sprintf("if the other members of %s are healthy, also:", e.Name),
					hint.F("{steward member replace %s --etcd %s}", e.Member(), e.Name))
			}
			continue
		}
		common := slices.Concat(n.Hints.Reading, n.Hints.State)
		if len(m.Etcds) > 1 && e != main {
			common = append([]string{"--etcd", e.Name}, common...)
		}
		run := hint.F("{steward restore run %s}", common)
		if moved != nil {
			var again []string
			if moved.ReusesHost() { // a machine that the backup lists ignores its saved map
				again = flagWords("--map", n.Kit.Map...)
			}
			add("next, once all kits are restored, on one master:", hint.F("{steward restore plan %s %s}", again, common))
			add("(add --clone if the old cluster continues), and on each of the others:", run)
			continue
		}
		add(fmt.Sprintf("next, if the other members of %s are healthy, here or on one of them:", e.Name),
			n.rejoinCommand(ctx, m, e))
		add("next, if the cluster is lost, once the kits are restored, on one master:",
			hint.F("{steward restore plan %s}", common))
		add("and on each of the others:", run)
	}
	return lines
}

// rejoinCommand returns the command that makes an etcd a member again. A restore may have left it out: then
// there is nobody to replace. The repository knows that only of the first etcd.
func (n *Node) rejoinCommand(ctx context.Context, m *host.Machine, e *host.Workload) hint.Text {
	if len(m.Etcds) > 1 && e != m.PrimaryEtcd() {
		return hint.F("{steward member replace %s --etcd %s}", e.Member(), e.Name)
	}
	replace := hint.F("{steward member replace %s}", e.Member())
	r, err := n.Repository(ctx)
	if err != nil {
		return replace
	}
	members := StoredMembers(ctx, r)
	peers := e.URLs("initial-advertise-peer-urls")
	isIt := func(x object.ClusterMember) bool { return x.Name == e.Member() || overlap(x.PeerURLs, peers) }
	if len(members) == 0 || len(peers) == 0 || slices.ContainsFunc(members, isIt) {
		return replace
	}
	return AddCommand(cluster.Member{Name: e.Member(), PeerURLs: peers})
}
