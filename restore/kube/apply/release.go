package apply

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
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
		advice := hint.F("choose a revision before that: %s", p.Command("history", it.source))
		if it.release != nil && !p.Partial {
			return fail.Refused(err, advice)
		}
		p.Warnings = append(p.Warnings, err.Error()+"\n"+advice.String())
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
			it.decide(Blocked, "Helm has installed or upgraded the release since the restore point", hint.Text{})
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
func helmAdvice(record *Item) hint.Text {
	release, version := helm.ParseRecord(record.Object)
	inPlace := record.release != nil && record.release.marks == release
	if inPlace && isSuperseded(record) && record.live.GetUID() == record.uid {
		return hint.F("{%s}", release.Rollback(record.Object, version))
	}
	return hint.Plain("helm history " + release.String())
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
		p.Warnings[len(p.Warnings)-1] += "\nbring back the release first: " + p.releaseCommand(r.name, r.record.Ref).String()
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
func (p *Plan) releaseCommand(release kube.Release, ref kube.Ref) hint.Text {
	if p.ReleaseCommand == nil {
		return p.Command("apply", ref)
	}
	return p.ReleaseCommand(release)
}

// A storedRelease is a release as its records in the backup describe it.
type storedRelease struct {
	// name has the namespace of the records, and marks the one that the objects are annotated with.
	name, marks kube.Release
	// record is the deployed one, or else the newest. It is nil if the backup has none.
	record   *kube.Object
	version  int
	deployed bool
	// manifest is nil for the reason in unread, or for want of a record.
	manifest helm.Manifest
	unread   error
}

// outranks reports whether a record says more about what is installed than another, which may be nil.
func (r *storedRelease) outranks(other *storedRelease) bool {
	if other != nil && r.deployed != other.deployed {
		return r.deployed
	}
	return other == nil || r.version > other.version
}

// readReleases returns the releases that have one of the names, in any namespace.
func readReleases(ctx context.Context, backup *kube.Reader, named []kube.Release,
) (map[kube.Release]*storedRelease, error) {
	all := map[kube.Release]*storedRelease{}
	q := kube.Query{Types: []kube.Type{kube.Builtin("secrets"), kube.Builtin("configmaps")}}
	for o, err := range backup.Objects(ctx, q) {
		if err != nil {
			return nil, err
		}
		name, version := helm.ParseRecord(o.Ref)
		wanted := slices.ContainsFunc(named, func(r kube.Release) bool { return r.Name == name.Name })
		if version == 0 || !wanted {
			continue
		}
		meta, err := o.Meta()
		r := &storedRelease{name: name, marks: name, version: version}
		r.deployed = err == nil && helm.StatusOf(o.Ref, meta) == helm.Deployed
		if r.outranks(all[name]) {
			r.record = o.Clone()
			all[name] = r
		}
	}
	for _, r := range all {
		record, err := helm.ReadRecord(r.record)
		if err == nil {
			r.marks.Namespace = record.Namespace
			r.manifest, err = record.Objects()
		}
		r.unread = err
	}
	return all, nil
}

// chooseRelease finds a release by the namespace of its records, or else by that of its objects.
func chooseRelease(all map[kube.Release]*storedRelease, name kube.Release) (*storedRelease, error) {
	if all[name] != nil {
		return all[name], nil
	}
	found := slices.Collect(maps.Values(all))
	found = slices.DeleteFunc(found, func(r *storedRelease) bool { return r.marks != name })
	switch len(found) {
	case 0:
		return &storedRelease{name: name, marks: name}, nil
	case 1:
		return found[0], nil
	}
	return nil, fail.New(fail.Usage, fmt.Errorf("release %s is ambiguous: %s or %s", name, found[0].name, found[1].name),
		"pass the namespace of its records")
}

// FindRelease returns a release with the namespace of its records, given that or the one of its objects.
func FindRelease(ctx context.Context, backup *kube.Reader, name kube.Release) (kube.Release, error) {
	all, err := readReleases(ctx, backup, []kube.Release{name})
	if err != nil {
		return name, err
	}
	r, err := chooseRelease(all, name)
	if err != nil {
		return name, err
	}
	return r.name, nil
}

// selectReleases returns what the backup says about each of the releases.
func (p *planner) selectReleases(ctx context.Context, names []kube.Release) ([]*storedRelease, error) {
	if len(names) == 0 {
		return nil, nil
	}
	all, err := readReleases(ctx, p.Backup, names)
	if err != nil {
		return nil, err
	}
	var selected []*storedRelease
	for _, name := range names {
		r, err := chooseRelease(all, name)
		if err != nil {
			return nil, err
		}
		selected = append(selected, r)
	}
	return selected, nil
}

// releaseOf returns the release that an object of the backup belongs to, or nil. Marks add the objects that
// earlier versions have left behind. Controllers copy marks to their own objects, so those need the manifest.
func (p *planner) releaseOf(o *kube.Object, among []*storedRelease) *storedRelease {
	if len(among) == 0 {
		return nil
	}
	recordOf, _ := helm.ParseRecord(o.Ref)
	for _, r := range among {
		if r.name == recordOf || r.manifest.Has(p.Backup, o.Ref) {
			return r
		}
	}
	plain, err := o.Plain()
	if err != nil || helm.IsRecord(o.Ref) || !bytes.Contains(plain, []byte(helm.Domain)) { // spares decoding
		return nil
	}
	meta, err := o.Meta()
	if err != nil {
		return nil
	}
	controlled := metav1.GetControllerOfNoCopy(meta) != nil
	for _, r := range among {
		own := !controlled || r.manifest == nil && converge.FateOf(o.Ref, meta) == converge.OperatorData
		if own && r.marks == helm.ReleaseOf(o.Ref, meta) {
			return r
		}
	}
	return nil
}

// checkManifests names what the records of the selected releases promise and the restore point lacks.
func (p *planner) checkManifests(ctx context.Context) error {
	for _, r := range p.releases {
		switch {
		case r.record == nil:
			p.Warnings = append(p.Warnings, fmt.Sprintf("release %s had no records at the restore point", r.name))
			continue
		case r.unread != nil:
			p.Warnings = append(p.Warnings,
				printable(fmt.Sprintf("release %s: %v; only objects with its marks are selected", r.name, r.unread)))
		}
		absent := p.findAbsent(ctx, r.manifest)
		for _, ref := range absent {
			p.Warnings = append(p.Warnings,
				printable(ref.String()+": is in the release's manifest, but did not exist at the restore point"))
		}
		hasObjects := slices.ContainsFunc(p.Items,
			func(it *Item) bool { return it.release == r && !helm.IsRecord(it.Object) })
		if !hasObjects && (r.unread != nil || len(absent) > 0) {
			p.EmptyReleases = append(p.EmptyReleases, r.name)
		}
	}
	return ctx.Err()
}

// findAbsent returns the objects of a manifest that neither the plan nor the cluster has.
func (p *planner) findAbsent(ctx context.Context, m helm.Manifest) (absent []kube.Ref) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		for _, e := range m[name] {
			ref := p.locateEntry(e)
			if p.index[ref] == nil && p.Lacks(ctx, ref) {
				absent = append(absent, ref)
			}
		}
	}
	return absent
}

func (p *planner) locateEntry(e helm.Entry) kube.Ref {
	t, err := p.Backup.Resolve(e.String())
	switch {
	case err != nil: // its CRD is gone too
		return kube.Ref{Group: e.Group, Resource: e.Kind, Namespace: e.Namespace, Name: e.Name}
	case t.Namespaced:
		return t.Ref(e.Namespace, e.Name)
	}
	return t.Ref("", e.Name)
}
