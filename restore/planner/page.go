package planner

import (
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
)

// Print shows the restore point, the result of the trial, and what follows the plan.
func (r *Restoration) Print(page *term.Page) {
	if f := r.options.File; f != nil {
		page.Line("Imported from %s.", f)
	}
	restore.PrintCluster(r.point, page)
	for _, line := range r.drills {
		page.Line("%s", line)
	}
	if t := r.basis.Trial; t != nil {
		page.Line("")
		page.Line("Trial: rebuilt in %s with HashKV %08x; a temporary etcd (%s, for the trial only) started in %s.",
			term.Seconds(t.RebuildSeconds), t.Built.HashKV, t.Etcd, term.Seconds(t.BootSeconds))
		if len(t.MasterLeases) > 0 {
			page.Line("Leases of API servers that will be deleted: %s", strings.Join(t.MasterLeases, ", "))
		}
	}
	for _, m := range r.basis.Grow {
		page.Line("Afterwards: %s", AddCommand(m))
	}
}

// AddCommand returns the command that adds a member which the restore has left out.
func AddCommand(m cluster.Member) hint.Text {
	return hint.F("{steward member add %s %s}", m.Name, m.PeerURLs[0])
}

// PrintOfferedKits shows whose files a restore writes as root to each empty machine.
func PrintOfferedKits(page *term.Page, p *plan.Plan) {
	b, err := cluster.BasisOf(p)
	if err != nil || len(b.Kits) == 0 {
		return
	}
	t := term.NewTable("party", "host", "id", "taken")
	for _, party := range b.Parties() {
		if k, offered := b.Kits[party]; offered {
			t.Row(party, k.Host, k.ID, term.Time(k.ID.Time()))
		}
	}
	page.Line("")
	page.Line("Node kits for empty masters:")
	page.Table(t)
}
