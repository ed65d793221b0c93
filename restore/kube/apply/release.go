package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/helm"
)

// recordsByRelease returns Helm's readable records in the plan.
func (p *Plan) recordsByRelease() map[kube.Release][]*Item {
	all := map[kube.Release][]*Item{}
	for _, it := range p.Items {
		if helm.IsRecord(it.Object) && it.stored != nil && p.Into == "" {
			release := helm.ReleaseOf(it.Object, it.stored)
			all[release] = append(all[release], it)
		}
	}
	return all
}

// checkUninstalls refuses a selected release that Helm had begun to uninstall at the restore point, and warns
// of any other. Helm can neither upgrade it nor roll it back.
func (p *planner) checkUninstalls(context.Context) error {
	for _, it := range p.With(undecided) {
		status := helm.StatusOf(it.Object, it.stored)
		if status.IsPending() {
			p.warnAbout(it, "Helm was at work at the restore point; it will upgrade again after a `helm rollback`")
		}
		if status != helm.Uninstalling {
			continue
		}
		release := helm.ReleaseOf(it.source, it.stored)
		err := fmt.Errorf("release %s was already being uninstalled at the restore point", release)
		advice := "choose a revision before that: " + p.Command("history", it.source)
		if it.release != nil && !p.Partial {
			return fail.Refused(err, advice)
		}
		p.Warnings = append(p.Warnings, err.Error()+"\n"+advice)
	}
	return nil
}

// restoresRelease reports whether the user expects a release that Helm can use, not only some of its objects.
func (p *Plan) restoresRelease(records []*Item) bool { return p.Undo || records[0].release != nil }

// unmarkRecords writes back the records that `helm uninstall` has changed and kept, as with --keep-history.
func (p *planner) unmarkRecords(context.Context) error {
	isMarked := func(it *Item) bool {
		return it.live != nil && helm.StatusOf(it.Object, it.live).IsRemoval() &&
			!helm.StatusOf(it.Object, it.stored).IsRemoval()
	}
	for _, records := range p.recordsByRelease() {
		if !p.restoresRelease(records) || !slices.ContainsFunc(records, isMarked) {
			continue
		}
		for _, it := range records {
			if it.live != nil && it.live.GetUID() == it.uid {
				it.ifMissing, it.overwrites = false, true
			}
		}
	}
	return nil
}

// checkInstalled blocks the records of a release that Helm has installed or upgraded since. Helm would take
// the two histories for one.
func (p *planner) checkInstalled(ctx context.Context) error {
	for release, records := range p.recordsByRelease() {
		writes := slices.DeleteFunc(slices.Clone(records),
			func(it *Item) bool { return !it.hasAction(Created, Changed) })
		superseded := slices.IndexFunc(records, isSuperseded)
		if superseded >= 0 {
			writes = append(writes, p.leaveToHelm(records[superseded])...)
		}
		if len(writes) == 0 || !p.restoresRelease(records) {
			continue
		}
		newer, err := p.hasNewerRecord(ctx, release, records[0].of)
		if err != nil {
			return err
		}
		if !newer {
			continue
		}
		for _, it := range writes {
			it.decide(Blocked, "Helm has installed or upgraded the release since the restore point", "")
		}
		writes[0].addNotes("after an upgrade, use `helm rollback`; after a new installation, uninstall that first")
		writes[0].Next = helmAdvice(records[max(superseded, 0)])
	}
	return nil
}

// isSuperseded reports whether a record was the deployed one, and Helm has gone on from it.
func isSuperseded(it *Item) bool {
	return it.live != nil && helm.StatusOf(it.Object, it.stored) == helm.Deployed &&
		helm.StatusOf(it.Object, it.live) == helm.Superseded
}

// leaveToHelm handles a selected release whose record is superseded. It returns the objects that an upgrade
// has dropped: once they exist, Helm 3 cannot roll back.
func (p *Plan) leaveToHelm(record *Item) (dropped []*Item) {
	for _, it := range p.Items {
		switch {
		case it.release == nil, it.release != record.release, helm.IsRecord(it.Object):
		case it.Action == Created:
			dropped = append(dropped, it)
		case it.Outcome == Differs:
			it.Next = helmAdvice(record)
		}
	}
	return dropped
}

// helmAdvice returns Helm's command for a record that must not be written among newer ones.
func helmAdvice(record *Item) string {
	release, version := helm.ParseRecord(record.Object)
	inPlace := record.release != nil && record.release.marks == release
	if inPlace && isSuperseded(record) && record.live.GetUID() == record.uid {
		return hint.F("{%s}", release.Rollback(record.Object, version)).String()
	}
	return "helm history " + release.String()
}

// hasNewerRecord reports whether the cluster has a record of a release that is not from the backup.
func (p *planner) hasNewerRecord(ctx context.Context, release kube.Release, t kube.Type,
) (newer bool, _ error) {
	o := api.ListOptions{Namespace: release.Namespace, Labels: helm.RecordSelector(release)}
	_, err := p.Client.ListMeta(ctx, t, o, func(m *metav1.PartialObjectMetadata) error {
		it := p.index[t.Ref(m.Namespace, m.Name)]
		newer = newer || it == nil || it.Outcome == Replaced
		return nil
	})
	if isRejection(err) { // the permission is reported with the others
		p.extra = append(p.extra, accessTo(t.Ref(release.Namespace, ""), "list")...)
		return false, nil
	}
	return newer, err
}

// checkOperators warns of the returning resources whose operator would install their release again.
func (p *planner) checkOperators(ctx context.Context) error {
	var named []kube.Release
	items := p.where(func(it *Item) bool { return it.Action == Created && it.of.Custom && p.Into == "" })
	for _, it := range items {
		named = append(named, helm.InstalledBy(it.stored)...)
	}
	if len(named) == 0 {
		return nil
	}
	stored, err := readReleases(ctx, p.Backup, named)
	for _, it := range items {
		names := helm.InstalledBy(it.stored)
		if i := slices.IndexFunc(names, func(name kube.Release) bool { return stored[name] != nil }); i >= 0 {
			p.checkOperator(ctx, it, stored[names[i]])
		}
	}
	return err
}

func (p *planner) checkOperator(ctx context.Context, it *Item, r *storedRelease) {
	o := api.ListOptions{Namespace: r.name.Namespace, Labels: helm.RecordSelector(r.name) + ",status!=uninstalled"}
	installed, state := false, "deleted"
	if record := p.index[r.record.Ref]; record != nil && record.hasAction(Created, Changed) {
		installed, it.needs = true, append(it.needs, record)
	} else if _, err := p.Client.ListMeta(ctx, p.Backup.TypeOf(r.record.Ref), o,
		func(*metav1.PartialObjectMetadata) error { installed = true; return nil }); err != nil {
		state = "possibly deleted"
	}
	if !installed {
		p.warnAbout(it, fmt.Sprintf("its operator would install the %s Helm release %s anew, and lose "+
			"the passwords that the chart has generated", state, r.name))
		p.Warnings[len(p.Warnings)-1] += "\nbring back the release first: " + p.releaseCommand(r.name, r.record.Ref)
	} else if it.statusDropped && fieldsOf(it.stored).Text("status.releaseName") != "" {
		p.warnAbout(it, "without its status, its operator may try to install the release again; pass --keep-status")
	}
}

// listReleaseObjects names the missing objects that the releases of the selected namespace have
// elsewhere. They are not applied with the namespace, because they affect the whole cluster.
func (p *planner) listReleaseObjects(ctx context.Context) error {
	releases := p.recordsByRelease()
	maps.DeleteFunc(releases, func(_ kube.Release, records []*Item) bool { // those that were never deleted
		return !slices.ContainsFunc(records, func(it *Item) bool { return it.replaced })
	})
	if !p.WholeNamespace() || len(releases) == 0 {
		return nil
	}
	stored, err := p.selectReleases(ctx, slices.Collect(maps.Keys(releases)))
	if err != nil {
		return err
	}
	for o, err := range p.Backup.Objects(ctx, kube.Query{}) {
		if err != nil {
			return err
		}
		if p.index[o.Ref] != nil {
			continue
		}
		release := p.releaseOf(o, stored)
		if release == nil || !p.Lacks(ctx, o.Ref) {
			continue
		}
		it := p.addItem(&Item{Object: o.Ref, of: p.Backup.TypeOf(o.Ref), Outcome: Missing})
		it.decide(LeftOut, "outside of the namespace; belongs to the Helm release "+release.name.Name,
			p.releaseCommand(release.name, o.Ref))
	}
	return nil
}

// releaseCommand returns the command that brings back an object of a release.
func (p *Plan) releaseCommand(release kube.Release, ref kube.Ref) string {
	if p.ReleaseCommand == nil {
		return p.Command("apply", ref)
	}
	return p.ReleaseCommand(release)
}
