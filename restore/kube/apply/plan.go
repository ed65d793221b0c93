package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"etcd-steward/internal/fail"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/prepare"
)

// undecided is the action of an item that has not been compared with the cluster yet.
const undecided Action = ""

// A planner holds what is needed only while a plan is made.
type planner struct {
	*Plan
	// notFound is reported late, because a deletion in progress may explain it.
	notFound error
	// relatives are the objects of the backup that have owners, selected or not.
	relatives map[types.UID]relative
	// deleting are the namespaces and CRDs that were being deleted at the restore point.
	deleting []kube.Ref
	// spare are cluster-scoped objects of the backup. They join the plan if the cluster lacks them.
	spare    map[kube.Ref]*Item
	pointing []kube.Ref
	// scaled are the targets of autoscalers, and holders the Services by their addresses.
	scaled      map[kube.Ref]bool
	holders     map[string]string
	liveVolumes []*object
	reserved    map[kube.Ref]bool
	// releases are those of the options.
	releases []*storedRelease
	// extra are permissions that no item stands for.
	extra []api.Access

	mu   sync.Mutex
	seen map[request]sighting
}

type request struct {
	kube.Ref
	version string
}

// A sighting is the answer to a request for one object.
type sighting struct {
	live   *object
	denied bool
}

// NewPlan compares the selected objects with the cluster, and has the server validate each write in a dry
// run. It refuses another cluster, a namespace that is being deleted, and a user who lacks permissions.
func NewPlan(ctx context.Context, o Options) (_ *Plan, err error) {
	if o.Into != "" && len(validation.IsDNS1123Label(o.Into)) > 0 {
		return nil, fail.New(fail.Usage, fmt.Errorf("--into %q is not a valid name of a namespace", o.Into),
			"use at most 63 lower-case letters, digits and dashes")
	}
	if err := o.Client.CheckCluster(ctx, o.Backup.ClusterUID()); err != nil {
		return nil, err
	}
	p := newPlanner(o)
	if p.served, err = o.Client.Types(ctx); err != nil {
		return nil, o.Client.Explain(err)
	}
	for _, step := range []func(context.Context) error{
		p.readSelection, p.readDependents, p.readClaims, p.rescueVolumes,
		p.planRollouts, p.omitPodRecords, p.readSurroundings,
		p.checkDeletions, p.checkUninstalls, p.omitDoomed, p.omitFinished, p.planNamespaces, p.settleExisting,
		p.planClasses, p.planTypes, p.readLive, p.unmarkRecords, p.adjustAll, p.confirmReplaced,
		p.checkInstalled, p.checkRights, p.dryRun, p.checkOperators, p.blockDependents, p.noteLostOwners,
		p.accountForOmitted, p.offerResources, p.checkManifests, p.listReleaseObjects, p.listPointing,
	} {
		if err := step(ctx); err != nil {
			return nil, o.Client.Explain(err)
		}
	}
	p.sortItems()
	return p.Plan, nil
}

func newPlanner(o Options) *planner {
	return &planner{
		Plan: &Plan{
			Options: o, index: map[kube.Ref]*Item{}, byUID: map[types.UID]*Item{}, owned: map[kube.Ref]bool{},
		},
		spare: map[kube.Ref]*Item{}, seen: map[request]sighting{}, reserved: map[kube.Ref]bool{},
		relatives: map[types.UID]relative{},
	}
}

func (p *Plan) sortItems() {
	slices.SortFunc(p.Items, func(a, b *Item) int {
		return cmp.Or(cmp.Compare(a.stage(), b.stage()), prepare.Compare(a.Object, b.Object))
	})
}

// blockDependents blocks the items that need a blocked one.
func (p *Plan) blockDependents(context.Context) error {
	p.sortItems()
	for _, it := range p.With(Created, Changed) {
		if reason := it.unmetNeed(); reason != "" {
			it.decide(Blocked, reason, "")
		}
	}
	return nil
}

// lookUp reads an object once. A denial is no error yet, so that all missing permissions are named together.
func (p *planner) lookUp(ctx context.Context, t kube.Type, ref kube.Ref) (s sighting, err error) {
	p.mu.Lock()
	s, known := p.seen[request{ref, t.Version}]
	p.mu.Unlock()
	if known {
		return s, nil
	}
	s.live, err = p.getLive(ctx, t, ref)
	if s.denied = apierrors.IsForbidden(err); err != nil && !s.denied {
		return s, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen[request{ref, t.Version}] = s
	return s, nil
}

// require adds an object that an item needs, and that the cluster lacks, to the plan.
func (p *planner) require(it *Item, ref kube.Ref) *Item {
	other := cmp.Or(p.index[ref], p.spare[ref])
	if other == nil || other.Action == LeftOut {
		it.decide(Blocked, "needs "+ref.String()+", which does not exist and cannot be applied", "")
		return nil
	}
	if p.index[ref] == nil {
		p.addItem(other)
	}
	it.needs, it.Unvalidated = append(it.needs, other), true
	return other
}

func (p *planner) planNamespaces(ctx context.Context) error {
	if p.WholeNamespace() {
		switch own := p.spare[namespaces.Ref("", cmp.Or(p.Into, p.Query.Namespace))]; {
		case own == nil:
			return ErrNoObjects
		case p.Into == "":
			p.addItem(own)
		}
	}
	for _, it := range p.With(undecided) {
		ref := namespaces.Ref("", it.Object.Namespace)
		if it.hasType(namespaces) {
			ref = it.Object
		} else if ref.Name == "" {
			continue
		}
		switch s, err := p.lookUp(ctx, namespaces, ref); {
		case err != nil:
			return err
		case s.denied:
			p.extra = append(p.extra, accessTo(ref, "get")...)
		case s.live == nil && ref != it.Object:
			p.require(it, ref)
		case s.live != nil && s.live.GetDeletionTimestamp() != nil:
			return p.explainTerminating(ctx, s.live)
		}
	}
	return nil
}

// explainTerminating names what keeps a deleted namespace from disappearing. Nothing can be created in it.
func (p *Plan) explainTerminating(ctx context.Context, namespace *object) error {
	f := converge.Judge(namespace, converge.Env{Kubectl: p.Client.Kubectl})
	evidence := strings.Join(f.Evidence, "; ")
	if evidence == "" {
		return fail.Refused(fmt.Errorf("namespace %s is still Terminating", namespace.GetName()),
			"see what is left in it: "+p.kubectl("describe", f.Object)+
				"; wait, then try again: "+p.kubectl("wait", f.Object, "--for", "delete", "--timeout", "10m"))
	}
	for _, t := range p.served.Resources {
		if !strings.Contains(evidence, " "+t.Resource+"."+t.Group+" has ") {
			continue
		}
		_, err := p.Client.List(ctx, t.Type, api.ListOptions{Namespace: namespace.GetName()},
			func(u *object) error { return p.explainFinalizer(t.Ref(u.GetNamespace(), u.GetName()), u) })
		if fail.ExitCode(err) == fail.Unsafe {
			return err
		}
	}
	return fail.Refused(fmt.Errorf("namespace %s is Terminating: %s", namespace.GetName(), evidence), f.Next)
}

// explainFinalizer refuses if an object has a finalizer that Kubernetes does not remove by itself.
func (p *Plan) explainFinalizer(ref kube.Ref, u *object) error {
	names := diff.DeclaredFinalizers(u)
	if len(names) == 0 {
		return nil
	}
	return fail.Refused(fmt.Errorf("namespace %s is stuck in Terminating: %s/%s has the finalizer %s",
		ref.Namespace, ref.Type(), printable(ref.Name), printable(names[0])),
		"if the finalizer's controller is gone, skip its cleanup: "+p.finalizerRemoval(ref, u, names[0]))
}

// planTypes finds the version in which each object is sent, and adds the CRDs that the cluster lacks.
func (p *planner) planTypes(ctx context.Context) error {
	for _, it := range p.With(undecided) {
		t, _ := p.served.Find(it.of.Group, it.of.Resource)
		served, ref := slices.Contains(t.Versions, it.of.Version), definitionOf(it)
		if t.Kind != "" && t.Namespaced != it.of.Namespaced {
			it.decide(Blocked, "its type has another scope in the cluster", p.Client.Kubectl("api-resources"))
			continue
		}
		if !it.of.Custom {
			continue
		}
		switch s, err := p.lookUp(ctx, definitions, ref); {
		case err != nil:
			return err
		case s.live != nil:
			p.fitVersion(it, s.live)
			it.Unvalidated = it.Unvalidated || t.Kind == "" // the CRD is not established yet
		case served && (s.denied || p.spare[ref] == nil):
		case s.denied:
			p.extra = append(p.extra, accessTo(ref, "get")...)
		default:
			if crd := p.require(it, ref); crd != nil && crd.want != nil {
				p.fitVersion(it, crd.want)
			}
		}
	}
	for _, it := range p.With(undecided) {
		if it.of.Custom {
			continue
		}
		s, err := p.lookUpServed(ctx, it.of, it.Object)
		if err != nil {
			return err
		}
		p.convertBuiltIn(it, s.live != nil)
	}
	return nil
}

func (p *Plan) convertBuiltIn(it *Item, exists bool) {
	t, _ := p.served.Find(it.of.Group, it.of.Resource)
	var notes []string
	var err error
	if exists && it.hasType(definitions) { // only a new one must have a schema
		err = kube.ToServedVersion(it.want, t.Versions)
	} else {
		notes, err = kube.ConvertVersion(it.want, t.Versions)
	}
	if err != nil {
		it.decide(Blocked, err.Error(), p.Client.Kubectl("api-resources"))
		return
	}
	it.of.Version = it.want.GroupVersionKind().Version
	it.addNotes(notes...)
}

func (p *Plan) fitVersion(it *Item, crd *object) {
	version := prepare.ServedVersion(crd, it.of.Version)
	switch version {
	case "":
		it.decide(Blocked, "stored in version "+it.of.Version+", which its CRD no longer serves, and cannot "+
			"be converted", "serve that version again: "+p.kubectl("edit", definitionOf(it)))
	case it.of.Version:
	default:
		it.addNotes("converted from " + it.of.Version + ", which its CRD no longer serves, to " + version)
		it.of.Version = version
		it.want.SetAPIVersion(it.of.APIVersion())
	}
	if prepare.HasPlainStatus(crd, version) {
		prepare.Carry(it.want, it.stored, "status")
	}
}

func (p *planner) readLive(ctx context.Context) error {
	return forEach(ctx, p.With(undecided), func(ctx context.Context, it *Item) error {
		s, err := p.lookUp(ctx, it.of, it.Object)
		switch {
		case isRejection(err): // as for a lost encryption key, or a conversion webhook that is down
			it.decide(Blocked, err.Error(), p.kubectl("get", it.Object))
		case err != nil:
			return err
		case s.live != nil && s.live.GetDeletionTimestamp() != nil:
			return p.blockTerminating(ctx, it, s.live)
		default:
			it.live = s.live
		}
		return nil
	})
}
