package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

// adjustAll fits the objects to the present cluster, and decides which of them need a write.
func (p *planner) adjustAll(ctx context.Context) error {
	items := p.With(undecided)
	slices.SortFunc(items, func(a, b *Item) int { return prepare.Compare(a.Object, b.Object) })
	p.scaled = p.findScaled(p.Items)
	for _, it := range items {
		if err := p.adjustItem(ctx, it); err != nil {
			return err
		}
	}
	for _, it := range p.With(undecided) {
		switch {
		case it.live == nil:
			it.Action = Created
			it.addNotes(prepare.Remarks(it.stored)...)
			p.requireBeforeOwners(it)
		case p.sameContent(it.live, it.want):
			it.Action, it.Unvalidated = Unchanged, false
		case it.ifMissing:
			p.keepExisting(it)
		default:
			it.Action, it.Unvalidated = Changed, false
		}
	}
	for _, it := range p.With(Blocked) {
		p.requireBeforeOwners(it)
	}
	return nil
}

func (p *Plan) findScaled(items []*Item) map[kube.Ref]bool {
	scaled := map[kube.Ref]bool{}
	for _, it := range items {
		if it.Object.Is("autoscaling", "horizontalpodautoscalers") && it.live != nil {
			kind := schema.FromAPIVersionAndKind(prepare.Text(it.live, "spec.scaleTargetRef.apiVersion"),
				prepare.Text(it.live, "spec.scaleTargetRef.kind"))
			t, _ := p.served.FindKind(kind.Group, kind.Kind)
			scaled[t.Ref(it.Object.Namespace, prepare.Text(it.live, "spec.scaleTargetRef.name"))] = true
		}
	}
	return scaled
}

// fieldsOf returns the fields of an object, which may be nil.
func fieldsOf(u *object) kube.Map {
	if u == nil {
		return nil
	}
	return u.Object
}

func replicasOf(u *object) int64 { return fieldsOf(u).Int("spec.replicas") }

func (p *planner) adjustItem(ctx context.Context, it *Item) error {
	// An autoscaler does not act on a workload without replicas.
	if n := replicasOf(it.live); p.scaled[it.Object] && n > 0 && n != replicasOf(it.want) {
		prepare.Carry(it.want, it.live, "spec", "replicas")
		it.addNotes("spec.replicas is left to its autoscaler")
	}
	p.adjustStatus(it)
	p.adjustFinalizers(it)
	switch it.Object.Type() {
	case snapshots.String():
		return p.adjustSnapshot(ctx, it)
	case snapshotContents.String():
		p.adjustContent(it)
	case "secrets":
		return p.adjustToken(ctx, it)
	case "services":
		return p.adjustService(ctx, it)
	case "persistentvolumes":
		return p.adjustVolume(ctx, it)
	case "persistentvolumeclaims":
		return p.adjustClaim(ctx, it)
	case "statefulsets.apps":
		for _, other := range p.Items {
			if other.hasType(claims) && other.Object.Namespace == it.Object.Namespace &&
				prepare.GeneratesClaim(it.want, other.Object.Name) {
				it.needs = append(it.needs, other)
			}
		}
		if it.live == nil && kube.Map(it.want.Object).Get("spec.volumeClaimTemplates") != nil &&
			!p.WholeNamespace() &&
			!slices.ContainsFunc(it.needs, func(o *Item) bool { return o.hasType(claims) }) {
			p.warnAbout(it, "its claims are not selected; those that are missing start with empty volumes")
		}
	case "cronjobs.batch":
		// An undo has suspended only those that it created.
		held := it.live == nil || prepare.IsSuspended(it.live) && (!p.Undo || it.live.GetUID() != it.uid)
		if !p.ResumeCronJobs && held && prepare.IsDue(it.stored, time.Now()) {
			prepare.Suspend(it.want)
			it.addNotes("suspended, because a run is due; --resume-cronjobs keeps it active")
			it.Next = p.kubectl("patch", it.Object, "-p", `{"spec":{"suspend":false}}`)
		}
	case "leases.coordination.k8s.io":
		if it.live != nil {
			it.decide(LeftOut, "exists, and belongs to its present holder", hint.Text{})
		}
	}
	return nil
}

func (p *Plan) warnAbout(it *Item, text string) {
	p.Warnings = append(p.Warnings, printable(it.Object.String()+": "+text))
}

// adjustToken requires the service account of a token. Without it, Kubernetes silently deletes the Secret.
func (p *planner) adjustToken(ctx context.Context, it *Item) error {
	ref := accounts.Ref(it.Object.Namespace, prepare.TokenAccount(it.want))
	if ref.Name == "" || it.live != nil {
		return nil
	}
	if account := p.index[ref]; account != nil && account.Action != LeftOut {
		it.needs = append(it.needs, account)
		return nil
	}
	s, err := p.lookUp(ctx, accounts, ref)
	if s.live == nil && !s.denied {
		it.decide(Blocked, "Kubernetes would delete the token, because its service account does not exist",
			p.Command("apply", accounts.Ref(it.stored.GetNamespace(), ref.Name)))
	}
	return err
}

// adjustService reads all Services, because a dry run does not reliably notice that an address is taken.
// Without the permission to do so, the write itself finds out.
func (p *planner) adjustService(ctx context.Context, it *Item) error {
	if p.holders == nil {
		p.holders = map[string]string{}
		if _, err := p.Client.List(ctx, services, api.ListOptions{}, func(u *object) error {
			for _, a := range prepare.Addresses(u) {
				p.holders[a.Name] = services.Ref(u.GetNamespace(), u.GetName()).String()
			}
			return nil
		}); err != nil && !apierrors.IsForbidden(err) {
			return err
		}
	}
	it.addNotes(prepare.FitAddresses(it.want, it.live, p.holders)...)
	return nil
}

// adjustVolume handles a volume that the user has selected. One that exists keeps its claim.
func (p *planner) adjustVolume(ctx context.Context, it *Item) error {
	const policy = "spec.persistentVolumeReclaimPolicy"
	if it.live != nil {
		if prepare.Text(it.live, policy) == "Retain" && prepare.Text(it.want, policy) != "Retain" {
			prepare.Carry(it.want, it.live, "spec", "persistentVolumeReclaimPolicy")
			it.addNotes("keeps reclaim policy Retain; that of the backup could delete its data")
		}
		if prepare.Text(it.live, "spec.claimRef.uid") != prepare.Text(it.want, "spec.claimRef.uid") {
			it.addNotes("keeps its present spec.claimRef")
		}
		prepare.Carry(it.want, it.live, "spec", "claimRef")
		return nil
	}
	if err := p.readVolumes(ctx); err != nil {
		return err
	}
	if refusal := errors.Join(prepare.CheckRetained(it.stored), p.checkTwin(it.want)); refusal != nil {
		it.decide(Blocked, refusal.Error(), hint.Text{})
		p.warnAbout(it, it.Reason)
	}
	s, err := p.lookUp(ctx, claims, claims.Ref(prepare.Text(it.want, "spec.claimRef.namespace"),
		prepare.Text(it.want, "spec.claimRef.name")))
	if prepare.Text(s.live, "metadata.uid") != prepare.Text(it.want, "spec.claimRef.uid") {
		prepare.Carry(it.want, nil, "spec", "claimRef", "uid")
		prepare.Carry(it.want, nil, "spec", "claimRef", "resourceVersion")
	}
	return err
}

func (p *planner) readVolumes(ctx context.Context) error {
	if p.liveVolumes != nil {
		return nil
	}
	p.liveVolumes = []*object{}
	_, err := p.Client.List(ctx, volumes, api.ListOptions{}, func(u *object) error {
		p.liveVolumes = append(p.liveVolumes, prepare.Content(u))
		return nil
	})
	if apierrors.IsForbidden(err) {
		p.extra = append(p.extra, accessTo(volumes.Ref("", ""), "list")...)
		return nil
	}
	return err
}

// checkTwin fails if the disk of a deleted volume is in the cluster under another name.
func (p *planner) checkTwin(volume *object) error {
	for _, other := range p.liveVolumes {
		if prepare.SameStorage(volume, other) {
			return fmt.Errorf("the storage of volume %s now belongs to volume %s", volume.GetName(),
				other.GetName())
		}
	}
	return nil
}

// adjustClaim reserves the volume that a claim had, or explains why it cannot have it.
func (p *planner) adjustClaim(ctx context.Context, it *Item) error {
	ref, bound := volumeOf(it), prepare.Text(it.live, "spec.volumeName")
	switch {
	case ref.Name != "" && bound != "" && bound != ref.Name:
		return p.explainRebinding(ctx, it)
	case p.Undo && ref.Name != "" && it.live != nil && bound == "": // created again, and still without a volume
		it.ifMissing = false
	case it.ifMissing && it.live != nil && prepare.Text(it.live, "status.phase") != "Lost":
		return nil
	}
	if ref.Name == "" || prepare.Text(it.live, "status.phase") == "Bound" &&
		prepare.Text(it.live, "spec.volumeName") == ref.Name {
		prepare.Carry(it.want, it.live, "spec", "volumeName")
		return nil
	}
	s, err := p.lookUp(ctx, volumes, ref)
	if err == nil && s.live == nil && !s.denied {
		err = p.readVolumes(ctx)
	}
	if err != nil || s.denied {
		p.extra = append(p.extra, accessTo(ref, "get", "update")...)
		return err
	}
	claim := prepare.Claim{Want: it.want, Live: it.live, From: it.stored.GetNamespace(), LiveVolume: s.live}
	if spare := p.spare[ref]; spare != nil {
		claim.StoredVolume = spare.stored
	}
	p.reserveVolume(it, claim)
	return nil
}

func (p *planner) reserveVolume(it *Item, claim prepare.Claim) {
	ref := volumeOf(it)
	want, err := claim.Reserve()
	if want != nil && claim.LiveVolume == nil {
		err = p.checkTwin(want)
	}
	if err != nil {
		p.forgoVolume(it, err)
		return
	}
	if want == nil {
		return
	}
	volume := p.index[ref]
	switch {
	case volume == nil || volume.want == nil:
		volume = p.addItem(&Item{Object: ref, of: volumes, want: want, live: claim.LiveVolume})
	case p.reserved[ref]:
		p.forgoVolume(it, fmt.Errorf("volume %s belongs to another claim of the backup", ref.Name))
		return
	}
	if volume.live == nil {
		volume.stored = claim.StoredVolume
	} else if volume.ifMissing || p.sameContent(volume.live, volume.want) {
		volume.stored, volume.want, volume.ifMissing = nil, want, false
	}
	if p.Into != "" {
		p.warnAbout(it, "takes volume "+ref.Name+", which the original claim then cannot have back")
	}
	prepare.Carry(volume.want, want, "spec", "claimRef")
	volume.addNotes("reserved for claim " + it.Object.Name + " in namespace " + it.Object.Namespace)
	p.reserved[ref], it.needs = true, append(it.needs, volume)
}

// forgoVolume decides on a claim that cannot have its volume.
func (p *Plan) forgoVolume(it *Item, why error) {
	p.warnAbout(it, why.Error())
	switch {
	case p.NewVolumes:
		prepare.Carry(it.want, it.live, "spec", "volumeName")
		it.addNotes("uses a new volume, without its former data")
	case errors.Is(why, prepare.ErrReclaiming):
		it.decide(Blocked, why.Error(),
			p.kubectl("patch", volumeOf(it), "-p", retainPatch))
	default:
		it.decide(Blocked, why.Error(), hint.Text{})
		it.addNotes("--new-volumes accepts a volume without that data")
	}
}

// adjustFinalizers keeps those that were added later, unless the plan is forced: their controllers would skip
// a cleanup.
func (p *Plan) adjustFinalizers(it *Item) {
	if it.live == nil {
		return
	}
	if it.ifMissing && (it.live.GetUID() != it.uid || !p.mustMatch(it)) {
		it.want.SetFinalizers(it.live.GetFinalizers())
	}
	for _, name := range diff.DeclaredFinalizers(it.live) {
		if !p.Force && !slices.Contains(it.want.GetFinalizers(), name) {
			it.want.SetFinalizers(append(it.want.GetFinalizers(), name))
			it.addNotes("keeps the finalizer " + name + ", which --force-conflicts would remove")
		}
	}
}

// overLive is prepare.Over with the declared finalizers of want.
func overLive(want, live *object) *object {
	out, wanted := prepare.Over(want, live), diff.DeclaredFinalizers(want)
	names := slices.DeleteFunc(live.GetFinalizers(), func(name string) bool {
		return !diff.IsBuiltInFinalizer(name) && !slices.Contains(wanted, name)
	})
	for _, name := range wanted {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	out.SetFinalizers(names)
	return out
}
