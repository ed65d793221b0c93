package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
)

// needsKit reports whether this machine is an empty master.
func (n *Node) needsKit() bool {
	m := n.Machine()
	return m.Owner == nil && len(m.Missed) == 0 && install.CheckNoData(m) == nil &&
		(!m.HasMember() || n.isKitUnfinished())
}

// restoreOwnKit restores the kit of an empty machine on which a restore is planned, after a question. If the
// map was corrected, it does so again. What it leaves undone, CheckConfigured refuses.
func (n *Node) restoreOwnKit(ctx context.Context, clone bool) error {
	switch remapped := n.waitingKit().hasOtherMap(n.Kit.mapEntries()); {
	case n.DryRun && n.needsKit():
		_, _ = n.hasKit(ctx) // only for the advice
		return nil
	case n.DryRun, n.AllowUnsigned, remapped && len(n.Kit.Map) == 0:
		return nil
	case remapped:
		n.Note("this master's node kit was restored with another map: it is restored again")
	case !n.needsKit():
		return nil
	default:
		has, err := n.hasKit(ctx)
		if !has {
			return err
		}
		n.Note("this master is empty: it needs its node kit first")
	}
	out, content, err := n.openOwnKit(ctx, clone)
	unmapped, lacks := errors.AsType[*install.UnmappedHostsError](err)
	if lacks && n.ExpectsNewMachines && !n.Yes && n.Interactive() {
		out, content, err = n.completeMap(ctx, unmapped, clone)
	}
	if err == nil {
		n.KeepIdentities(out.identities)
		err = n.planWholeKit(out, content)
	}
	if err == nil && !n.Brief {
		err = n.Preview(out.PrintPlan)
	}
	if err == nil {
		err = n.Confirm(ctx, "Restore it to this machine?")
	}
	if err != nil {
		return err
	}
	return n.becomeMaster(ctx, out, content)
}

// completeMap asks for the addresses of no member, such as a load balancer's, and opens the kit again.
func (n *Node) completeMap(ctx context.Context, unmapped *install.UnmappedHostsError, clone bool,
) (*RestoredKit, *kit.Kit, error) {
	for _, host := range unmapped.Hosts() {
		n.Note("%s also names %s, which is no master's address", unmapped.Files[host], host)
		typed, err := n.Ask(ctx, fmt.Sprintf("Its address at the new site [%s]", term.Clean(host)))
		if err != nil {
			return nil, nil, err
		}
		n.Kit.Map = append(slices.Clone(n.Kit.Map), host+"="+cmp.Or(typed, host))
	}
	return n.openOwnKit(ctx, clone)
}

// hasKit reports whether this machine has a kit, by its name or through a map. If not, it notes who has one.
func (n *Node) hasKit(ctx context.Context) (bool, error) {
	r, err := n.Repository(ctx)
	if err != nil {
		return false, err
	}
	hosts, err := kit.StoreOf(r.Documents()).Hosts(ctx)
	if err != nil {
		return false, err
	}
	if len(n.Kit.Map) == 0 && !slices.Contains(hosts, n.Hostname) {
		n.kitsOfOthers = hosts
		return false, nil
	}
	return true, nil
}

// openOwnKit reads this machine's kit: the version that was chosen before, or else the newest. A clone's map
// is checked first, as the kit's API server starts at once and would use the original's etcd.
func (n *Node) openOwnKit(ctx context.Context, clone bool) (*RestoredKit, *kit.Kit, error) {
	if clone && len(n.Kit.Map) == 0 {
		return nil, nil, n.Usage(cloneNeedsMap)
	}
	out, from, err := n.locateKit(ctx)
	if err == nil && clone {
		err = out.Map.CheckClone()
	}
	if err != nil {
		return nil, nil, err
	}
	before := n.waitingKit()
	if before.Host != from {
		before.ID = ""
	}
	content, err := out.loadKit(ctx, n, from, before.ID)
	return out, content, err
}

// planWholeKit is PlanKit for a restore that continues at once, and so cannot wait for signing requests.
func (n *Node) planWholeKit(out *RestoredKit, content *kit.Kit) (err error) {
	if err = out.CheckSigned(); err == nil {
		out.Plan, err = n.PlanKit(content)
	}
	return err
}

// CheckSigned refuses a kit that would leave signing requests in place of certificates.
func (k *RestoredKit) CheckSigned() error {
	var files []string
	for _, r := range k.requests() {
		files = append(files, r.Path)
	}
	if len(files) == 0 {
		return nil
	}
	return fail.Refused(
		fmt.Errorf("the kit lacks the authority's key for a new certificate in %s", strings.Join(files, ", ")),
		hint.F("add --ca-key FILE; or, to sign it elsewhere, first: {steward restore kit %s}", k.args))
}

// becomeMaster writes a kit, and reads the configuration again, which depends on the machine's etcd.
func (n *Node) becomeMaster(ctx context.Context, out *RestoredKit, content *kit.Kit) error {
	if err := n.ExecuteKit(ctx, out, content); err != nil {
		return err
	}
	out.brief = n.Brief
	return errors.Join(n.Reload(), n.Preview(out.PrintResult))
}

// CheckJoinable wants this machine to have a configured etcd, or the plan to have its kit.
func (n *Node) CheckJoinable(p *plan.Plan, party string) error {
	b, err := cluster.BasisOf(p)
	if err != nil {
		return err
	}
	if k, offered := b.Kits[party]; offered && n.takesOffer(b.Map) {
		return n.checkOffered(k, b.Map)
	}
	m := n.Machine()
	if err := n.CheckConfigured(m, b.Map.Entries()); err != nil || len(b.Members) == 1 {
		return err
	}
	return n.refuseBare(m, b.Map.Entries())
}

// takesOffer reports whether this machine has no whole kit, or one with another map than the plan's.
func (n *Node) takesOffer(m *install.AddressMap) bool {
	return n.needsKit() || n.waitingKit().hasOtherMap(m.Entries())
}

// checkOffered refuses the kit of another host: any master can claim this machine's address in its own.
func (n *Node) checkOffered(k cluster.Kit, m *install.AddressMap) error {
	if m != nil || k.Host == n.Hostname {
		return nil
	}
	return fail.Refused(
		fmt.Errorf("the plan offers the node kit of %s, but this machine is %s", k.Host, n.Hostname),
		hint.F("%s may be compromised; only if this machine replaces it: %s", k.Host, n.kitHint(k, "")))
}

// installOffered restores the kit that a plan names if this machine is empty, and updates the site. It also
// replaces another version that waits for data, if that has other encryption keys.
func (n *Node) installOffered(ctx context.Context, p *plan.Plan, site *cluster.Site, k cluster.Kit,
	m *install.AddressMap,
) error {
	needed := n.takesOffer(m)
	if has := n.waitingKit(); !needed && (has.Host != k.Host || has.ID == k.ID) {
		return nil
	}
	if err := n.checkOffered(k, m); needed && err != nil {
		return err
	}
	ids, err := site.Identities(ctx, p)
	if err != nil {
		return err
	}
	out := &RestoredKit{Map: m, repo: site.Repo, identities: ids}
	content, err := out.loadKit(ctx, n, k.Host, k.ID)
	if err == nil && !needed && content.EncryptsLike(n.Machine()) {
		return nil
	}
	if err == nil {
		err = n.planWholeKit(out, content)
	}
	if err == nil {
		err = n.becomeMaster(ctx, out, content)
	}
	if err != nil {
		return err
	}
	site.Machine, site.Etcd = n.Machine(), n.EtcdName()
	site.Access, err = n.Access()
	return err
}

// adviseEmpty says how a machine without a configured etcd gets one.
func (n *Node) adviseEmpty(entries string) hint.Text {
	if len(n.kitsOfOthers) == 0 {
		return hint.F("if this master is new and empty: %s", n.kitHint(cluster.Kit{}, entries))
	}
	return hint.F("the store has no node kit of %s, only of %s; give this machine such a name and its address, "+
		"or map the old members to the new ones: {steward restore plan --map %s %s}",
		n.Hostname, strings.Join(n.kitsOfOthers, ", "), "OLD="+n.Hostname+"@IP", n.Hints.Reading)
}
