package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/kits"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/act"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
	"etcd-steward/restore/move"
)

// unfinishedKit, in the state directory, exists while a plan restores a kit. After a crash, the machine can
// have a configured etcd and still lack its control plane.
const unfinishedKit = "kit-unfinished"

// needsKit reports whether this machine is an empty master.
func needsKit(s *session) bool {
	m := host.Detect("/")
	configured := slices.ContainsFunc(m.Etcds, func(e host.Workload) bool { return !e.Bare() })
	return m.Owner == nil && len(m.Missed) == 0 && install.CheckNoData(m) == nil &&
		(!configured || isKitUnfinished(s))
}

func isKitUnfinished(s *session) bool { return disk.Exists(filepath.Join(s.stateDir(), unfinishedKit)) }

// restoreOwnKit restores the kit of an empty machine on which a restore is planned, after a question.
func restoreOwnKit(ctx context.Context, s *session) error {
	if s.Bool("dry-run") || s.IsSet("allow-unsigned") || !needsKit(s) {
		return nil
	}
	r, err := s.repository(ctx)
	if err != nil {
		return err
	}
	hosts, err := kits.Of(r.Documents()).Hosts(ctx)
	if err != nil || !s.IsSet("map") && !slices.Contains(hosts, hostname()) {
		if err == nil && isKitUnfinished(s) {
			err = fail.Refused(errors.New("the restore of this machine's node kit was interrupted"),
				"run the same command again, with its --map")
		}
		return err
	}
	s.note("this master is empty: it needs its node kit first")
	out, content, err := openKit(ctx, s, "")
	if err == nil {
		s.typedIdentities = out.identities // a pipe cannot be read again
		err = planWholeKit(s, out, content)
	}
	if err == nil {
		err = s.preview(out.printPlan)
	}
	if err == nil {
		err = s.confirm(ctx, "Restore it to this machine?")
	}
	if err != nil {
		return err
	}
	return becomeMaster(ctx, s, out, content)
}

// planWholeKit is planKit for a restore that continues at once, and so cannot wait for signing requests.
func planWholeKit(s *session, out *restoredKit, content *kit.Kit) (err error) {
	if open := out.requests(); len(open) > 0 {
		return fail.Refused(
			fmt.Errorf("%s needs a new certificate, and the kit lacks its authority's key", open[0].Path),
			"add --ca-key FILE; or, to sign it elsewhere, first: "+kitCommand(out.args))
	}
	out.Plan, err = planKit(s, content)
	return err
}

// becomeMaster writes a kit, and reads the configuration again, which depends on the machine's etcd.
func becomeMaster(ctx context.Context, s *session, out *restoredKit, content *kit.Kit) (err error) {
	if err := writeState(s, unfinishedKit, nil); err != nil {
		return err
	}
	if err := executeKit(ctx, s, out, content); err != nil {
		return err
	}
	if s.cfg, err = s.resolveConfig(); err != nil {
		return err
	}
	return errors.Join(inferEtcd(s), s.preview(out.printResult))
}

// offerKits adds the kits of the other members to the plan, if this machine is new: then they may be, too.
func (r *restoration) offerKits(ctx context.Context) error {
	if len(r.ids) == 0 || r.IsSet("allow-unsigned") || install.CheckNoData(r.site.Machine) != nil {
		return nil //nolint:nilerr // a machine with data is not new
	}
	all := kits.Of(r.site.Repo.Documents())
	if hosts, err := all.Hosts(ctx); err != nil || len(hosts) == 0 {
		return err
	}
	r.basis.Kits, r.basis.Map = map[string]cluster.Kit{}, r.siteMap
	for _, m := range r.basis.Members[1:] {
		if err := r.offerKit(ctx, all, m); err != nil {
			r.warn("if %s is empty, it needs steward restore kit first: %.300v", m.Name, err)
		}
	}
	return ctx.Err()
}

func (r *restoration) offerKit(ctx context.Context, all kits.Kits, m cluster.Member) error {
	name := m.Name
	owns := func(k *kit.Kit) bool { return address.In(k.Peers, m.PeerURLs[0]) }
	if r.siteMap != nil {
		name = r.siteMap.OldName(name)
		owns = ownedBy(r.siteMap, name)
	}
	from, err := hostOfMember(ctx, all, r.ids, name, owns)
	if err != nil {
		return err
	}
	found, content, err := readKit(ctx, all, from, "", []age.Identity{r.keys})
	if err == nil && !owns(content) {
		err = fmt.Errorf("the newest node kit of %s is for another address", from)
	}
	if err == nil && r.siteMap != nil {
		_, err = move.Machine{Map: r.siteMap}.Rewrite(content)
	}
	if err != nil {
		return err
	}
	r.basis.Kits[r.basis.Party(m)] = cluster.Kit{Host: found.Host, ID: found.ID}
	r.secondaryObjects = append(r.secondaryObjects, r.site.Repo.Cluster()+"/"+found.Object.Key)
	return nil
}

// checkJoinable wants this machine to have a configured etcd, or the plan to have its kit.
func checkJoinable(j *joined, party string) error {
	b, err := cluster.BasisOf(j.plan)
	if _, offered := b.Kits[party]; err != nil || offered && needsKit(j.session) {
		return err
	}
	return checkConfigured(host.Detect("/"), j.String("etcd"))
}

// installOffered restores the kit that a plan names if this machine is empty, and updates the site.
func installOffered(ctx context.Context, j *joined, site *act.Site, k cluster.Kit, m *move.Map) error {
	s := j.session
	if !needsKit(s) {
		return nil
	}
	ids, err := site.Identities(ctx, j.plan)
	if err != nil {
		return err
	}
	out := &restoredKit{Map: m, repo: site.Repo, identities: ids}
	content, err := out.loadKit(ctx, s, k.Host, k.ID)
	if err == nil {
		err = planWholeKit(s, out, content)
	}
	if err == nil {
		err = becomeMaster(ctx, s, out, content)
	}
	if err != nil {
		return err
	}
	site.Machine, site.Etcd = host.Detect("/"), s.String("etcd")
	site.Access, err = s.access()
	return err
}
