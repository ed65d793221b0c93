package apply

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/helm"
)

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
