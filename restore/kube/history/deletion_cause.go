package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/helm"
	"etcd-steward/restore/kube/prepare"
)

// maxOwners is how many later deletions an owner is remembered for, at least.
const maxOwners = 50_000

const definitionGroup, definitions = "apiextensions.k8s.io", "customresourcedefinitions"

func isDefinition(r kube.Ref) bool { return r.Is(definitionGroup, definitions) }

// A beginning is a deletion whose cause is not known yet.
type beginning struct {
	*version
	owners     []string // as in Tracker.owners
	release    *release // nil if it has none
	selectedBy []int
}

// beginDeletions finds the causes of the deletions that begin in one step.
func (t *Tracker) beginDeletions(keys []string) {
	if len(t.owners) > maxOwners {
		t.owners, t.olderOwners = map[string]*Deletion{}, t.owners
	}
	var all []beginning
	for _, key := range keys {
		if b := t.describeDeletion(key); b.deletion != nil {
			all = append(all, b)
		}
	}
	for _, b := range all {
		t.assignCause(b)
	}
	for _, b := range all {
		t.recordLoss(b)
		cause := b.deletion.cause()
		if cause != b.deletion && !cause.inherited {
			cause.With++
		}
		if cause == b.deletion && cause.Before > 0 && !cause.Routine && !cause.inherited &&
			!t.isUpgrading(b.release) {
			t.joinBurst(cause)
		}
		t.prolongBurst(cause)
		for _, i := range b.selectedBy {
			if t.selections[i].Release == (kube.Release{}) || b.deletion.Release != (kube.Release{}) {
				t.list.Matches[i] = Match{cause, b.written}
			}
			cause.selected = cause.selected || !cause.Routine || t.selections[i].Types != ""
		}
		if t.listCause(cause); !cause.selected && len(b.selectedBy) > 0 && t.inWindow() {
			t.list.Routine[b.deletion.Object.Type()]++
			b.deletion.counted = true
		}
	}
}

func (t *Tracker) assignCause(b beginning) {
	switch d, parent := b.deletion, t.parentOf(b); {
	case parent != nil && parent.cause() != d:
		d.parent, d.dropped = parent.cause(), parent.dropped
		if d.dropped != nil && !d.Routine {
			d.dropped.needsBackup = true
		}
	case b.release == nil, d.inherited:
	case helm.IsRecord(d.Object):
		t.joinPurge(b)
	default:
		t.joinUpgrade(b)
	}
}

func (t *Tracker) describeDeletion(key string) beginning {
	b := beginning{version: t.objects[key]}
	o, meta := b.read(t.part.Reader, key)
	if o == nil {
		return b
	}
	t.begun++
	d := &Deletion{
		Object: o.Ref, UID: string(meta.UID), Timeline: t.part.Timeline, Before: t.step.before,
		SeenAfter: t.step.seen.After, SeenBy: t.step.seen.By, Routine: isRoutine(o.Ref, meta), key: key,
		number: t.begun, created: b.created, contents: b.contents,
	}
	if t.described != nil && t.compared[key] {
		t.described[d.id()] = d
	}
	if e, edited := t.edits[key]; edited { // the undo brings back what it was before
		d.contents = &contents{last: e.before}
		delete(t.edits, key)
	}
	if due := meta.DeletionTimestamp; d.Before == 0 && due != nil {
		grace := *cmp.Or(meta.DeletionGracePeriodSeconds, new(int64))
		d.SeenBy = due.Add(time.Duration(1-grace) * time.Second) // the timestamp is rounded down
	}
	for _, owner := range meta.OwnerReferences {
		b.owners = append(b.owners, string(owner.UID))
	}
	switch {
	case o.Is("", "services"):
		t.owners[key] = d
	case o.Is("", "endpoints"): // the API server deletes them with their Service, whoever has written them
		b.owners = append(b.owners, t.part.Reader.Key(kube.Builtin("services").Ref(o.Namespace, o.Name)))
	}
	b.release = t.releaseOf(o.Ref, meta)
	if b.deletion = d; b.whole && !d.Routine {
		b.readContent(o)
	}
	if known := t.beforeRestore[d.UID]; known != nil && (d.Before == 0 || d.Before == known.Before) {
		b.deletion, known.inherited = known, true
	}
	if d.UID != "" {
		t.owners[d.UID] = b.deletion
	}
	t.beginUninstall(b, meta)
	for i := range t.selections {
		if t.selects(i, o.Ref, meta) {
			b.selectedBy = append(b.selectedBy, i)
		}
	}
	return b
}

// readContent adds that an object is finished work, generated, or a volume that goes with its claim.
func (b *beginning) readContent(o *kube.Object) {
	u, err := o.Decode()
	if err != nil {
		return
	}
	reason, _ := prepare.Omit(u)
	b.deletion.Routine = reason != ""
	if o.Is("", "persistentvolumes") && prepare.Text(u, "spec.persistentVolumeReclaimPolicy") == "Delete" {
		b.owners = append(b.owners, prepare.Text(u, "spec.claimRef.uid"))
	}
}

// parentOf returns the deletion that has caused another; nil if none has.
func (t *Tracker) parentOf(b beginning) (parent *Deletion) {
	for _, uid := range b.owners {
		owner := cmp.Or(t.owners[uid], t.olderOwners[uid])
		if owner == nil {
			continue
		}
		// An owner's restore point must have the object. Of several owners, the last one takes it along.
		before := owner.cause().Before
		if (before == 0 || int64(before) >= b.created) && (parent == nil || owner.Before > parent.Before) {
			parent = owner
		}
	}
	if parent != nil && !parent.cause().Routine {
		return parent
	}
	var uninstall *Deletion
	if b.release != nil {
		uninstall = b.release.uninstall
	}
	if uninstall != b.deletion && t.isUninstalling(uninstall) &&
		(uninstall.Before == 0 || int64(uninstall.Before) >= b.created) {
		return uninstall
	}
	return cmp.Or(t.containerDeletion(b.deletion.Object), parent)
}

// containerDeletion returns the deletion of an object's namespace or CRD; nil if none is under way.
func (t *Tracker) containerDeletion(ref kube.Ref) *Deletion {
	for _, container := range []kube.Ref{
		{Resource: "namespaces", Name: ref.Namespace},
		{Group: definitionGroup, Resource: definitions, Name: ref.Resource + "." + ref.Group},
	} {
		if v := t.objects[t.part.Reader.Key(container)]; v != nil && v.deletion != nil {
			return v.deletion
		}
	}
	return nil
}

// isRoutine reports whether metadata show an object that comes and goes in normal operation.
func isRoutine(r kube.Ref, meta *metav1.ObjectMeta) bool {
	fate := converge.FateOf(r, meta)
	switch r.Type() {
	case "leases.coordination.k8s.io", "csistoragecapacities.storage.k8s.io", "ciliumidentities.cilium.io",
		"ipamhandles.crd.projectcalico.org":
		return true
	case definitions + "." + definitionGroup: // whoever owns it, its objects go with it
		return false
	case "apiservices.apiregistration.k8s.io": // the API server keeps one for each version of a CRD
		return meta.Labels["kube-aggregator.kubernetes.io/automanaged"] != ""
	case "endpointslices.discovery.k8s.io": // Kubernetes also replaces those that `--cascade orphan` has left
		if converge.IsGeneratedSlice(meta) {
			return true
		}
	case "secrets", "configmaps":
		oldRelease := meta.Labels["owner"] == "helm" && helm.Status(meta.Labels["status"]) == helm.Superseded
		if temporary := fate == converge.OperatorData && meta.GenerateName != ""; oldRelease || temporary {
			return true
		}
	}
	temporary := helm.IsTemporary(meta) || meta.Labels[converge.CanaryLabel] != ""
	return fate == converge.Recreated || fate == converge.Operated || prepare.OmitRef(r) != "" || temporary
}

// maxLosses is how many later deletions a removed object is remembered for, at least.
const maxLosses = 50_000

// A loss is the last deletion of an object that no controller brings back.
type loss struct {
	own, cause *Deletion
	selected   bool
	written    int64 // the revision of the object's last change
}

// IsContainer reports whether an object is a namespace or a CRD.
func IsContainer(r kube.Ref) bool { return r.Is("", "namespaces") || isDefinition(r) }

func (t *Tracker) recordLoss(b beginning) {
	d, cause := b.deletion, b.deletion.cause()
	if before := t.losses[d.key].own; before != nil {
		d.earlier = before.contents
	}
	delete(t.losses, d.key)
	delete(t.olderLosses, d.key)
	if cause.Routine || d.Routine && !helm.IsRecord(d.Object) { // old records are the history of a release
		return
	}
	if len(t.losses) > maxLosses {
		t.losses, t.olderLosses = map[string]loss{}, t.losses
	}
	selected := len(b.selectedBy) > 0
	d.whole = selected && d.hasContents()
	t.losses[d.key] = loss{d, cause, selected, b.written}
}

func (d *Deletion) hasContents() bool {
	return IsContainer(d.Object) || d.Release != kube.Release{} || d.Upgrade != nil
}

// assignLosses tells the listed deletions which of their objects are still gone, and which are replaced. It
// returns the keys whose content is needed for that.
func (t *Tracker) assignLosses(losses map[string]loss) (recreated []string) {
	for key, l := range losses {
		d, v := l.cause, t.objects[key]
		wanted := l.selected || d.whole
		if wanted && d.noteWrite(l.own.created, l.written, l.own.contents) {
			recreated = append(recreated, key)
		}
		switch {
		case !d.listed:
		case v == nil || v.deletion != nil:
			if d.State == Back && d.hasContents() {
				d.State = Partial
			}
			if wanted {
				d.Lost = append(d.Lost, l.own.Object)
			}
		case v.replaces(l.own):
			if d.State == Back || d.State == Partial {
				d.State = Replaced
			}
			if wanted {
				d.Replaced = append(d.Replaced, l.own.Object)
			}
		case v.created != l.own.created:
			recreated = append(recreated, key)
		}
	}
	return recreated
}

// warnOfVolumes names the volumes whose data the listed deletions have not destroyed yet, but may.
func (t *Tracker) warnOfVolumes(listed []*Deletion) (all []string) {
	isListed := func(ref kube.Ref) bool {
		v := t.objects[t.part.Reader.Key(ref)]
		return v != nil && v.deletion != nil && v.deletion.cause().listed
	}
	for key, v := range t.objects {
		if v.whole && strings.Contains(key, "/persistentvolumes/") {
			o, _ := v.read(t.part.Reader, key)
			all = append(all, converge.Env{}.VolumeWarning(converge.StoredBinding(o), isListed))
			all = append(all, warnOfReleased(o, listed))
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(all, func(w string) bool { return w == "" })
}

// warnOfReleased is about a volume that has outlived its claim only because its provisioner is slow or down.
func warnOfReleased(volume *kube.Object, listed []*Deletion) string {
	decoded, err := volume.Decode()
	if err != nil {
		return ""
	}
	u := kube.Map(decoded.Object)
	claim := kube.Builtin("persistentvolumeclaims").Ref(u.Text("spec.claimRef.namespace"), u.Text("spec.claimRef.name"))
	hasTakenClaim := func(d *Deletion) bool { return d.Object == claim || slices.Contains(d.Lost, claim) }
	if u.Text("status.phase") != "Released" || u.Text("spec.persistentVolumeReclaimPolicy") != "Delete" ||
		!slices.ContainsFunc(listed, hasTakenClaim) {
		return ""
	}
	return term.Clean(fmt.Sprintf("%s is gone. Kubernetes DELETES THE DATA of volume %s, or has done so. "+
		"To keep what is left: %s", claim, volume.Name, converge.Env{}.SetPolicy(volume.Ref, "Retain")))
}
