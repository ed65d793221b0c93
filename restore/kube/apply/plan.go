package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/helm"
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
			it.decide(Blocked, reason, hint.Text{})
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
		it.decide(Blocked, "needs "+ref.String()+", which does not exist and cannot be applied", hint.Text{})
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
			hint.F("see what is left in it: %s; wait, then try again: %s",
				p.kubectl("describe", f.Object), p.kubectl("wait", f.Object, "--for", "delete", "--timeout", "10m")))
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
		hint.F("if the finalizer's controller is gone, skip its cleanup: %s", p.finalizerRemoval(ref, u, names[0])))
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
			"be converted", hint.F("serve that version again: %s", p.kubectl("edit", definitionOf(it))))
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

// lookUpServed is lookUp in any version that the cluster serves. Every rejection counts as a denial.
func (p *planner) lookUpServed(ctx context.Context, t kube.Type, ref kube.Ref) (sighting, error) {
	served, found := p.served.Find(t.Group, t.Resource)
	if !found || served.Namespaced != (ref.Namespace != "") || !hasValidName(ref) {
		return sighting{}, nil
	}
	if slices.Contains(served.Versions, t.Version) {
		served.Version = t.Version
	}
	s, err := p.lookUp(ctx, served.Type, ref)
	if isRejection(err) {
		return sighting{denied: true}, nil
	}
	return s, err
}

// settleExisting decides on the objects that need no write, whether or not the backup's version can be read.
func (p *planner) settleExisting(ctx context.Context) error {
	err := forEach(ctx, p.With(undecided, Blocked), func(ctx context.Context, it *Item) error {
		s, err := p.lookUpServed(ctx, it.of, it.Object)
		if s.live != nil {
			p.settleItem(it, s.live)
		}
		return err
	})
	// An unreadable object has matched every selector.
	p.Items = p.where(func(it *Item) bool {
		return !it.unreadable || it.Action != Unchanged || p.Query.Selector.Matches(it.live.GetLabels())
	})
	if err == nil && len(p.Items) == 0 && !p.WholeNamespace() {
		return ErrNoObjects
	}
	return err
}

func (p *planner) settleItem(it *Item, live *object) {
	untouched := it.Object == it.source && live.GetResourceVersion() == strconv.FormatInt(it.revision, 10) &&
		(it.unreadable || live.GetUID() == it.uid && live.GetGeneration() == it.generation)
	sameVersion := it.Action == undecided && live.GetAPIVersion() == it.want.GetAPIVersion()
	omitted, _ := prepare.Omit(live)
	switch deleting := live.GetDeletionTimestamp() != nil; {
	case deleting && untouched:
		it.decide(LeftOut, "was being deleted at the restore point, and still is", p.kubectl("describe", it.Object))
	case deleting, sameVersion && (!untouched || it.hasType(claims) || it.hasType(volumes)):
		return // an untouched claim can still lack its volume
	case untouched:
		it.decide(Unchanged, "", hint.Text{})
	case p.Undo && it.Action == undecided && (live.GetUID() != it.uid || p.mustMatch(it)):
		return // its content decides
	case it.ifMissing, it.unreadable && !it.named && (omitted != "" ||
		converge.FateOf(it.Object, live) == converge.OperatorData ||
		!p.Query.Selector.Matches(live.GetLabels())):
		it.decide(LeftOut, "exists, and was written after the restore point", p.Command("history", it.source))
		it.Outcome = Exists
	case it.Action == Blocked:
		it.addNotes("exists, and was written after the restore point; --only-missing leaves it as it is")
		return
	default:
		return
	}
	it.live, it.of.Version = live, live.GroupVersionKind().Version
}

// keepExisting leaves out an object that exists with other content. It does not offer to undo an operator's
// update of its own object.
func (p *Plan) keepExisting(it *Item) {
	it.Notes, it.Outcome, it.Unvalidated = nil, Exists, false
	if it.fate == converge.OperatorData && it.live.GetUID() == it.uid && !p.mustMatch(it) {
		it.decide(LeftOut, "exists, and is kept up to date by "+it.controller.Kind+" "+it.controller.Name,
			p.Command("history", it.source))
		return
	}
	it.decide(LeftOut, "exists, and differs from the backup", p.Command("apply", it.source))
	switch {
	case p.Undo && it.live.GetUID() != it.uid:
		it.Outcome, it.Reason = Replaced, "was created again with other content"
	case p.mustMatch(it):
		it.Outcome, it.Reason = Differs, "was changed after the restore point"
	default:
		return
	}
	it.Fields, it.Next = p.differences(it.live, it.want), hint.F("{%s --force-conflicts}", it.Next)
	if helm.IsRecord(it.Object) {
		it.Next = helmAdvice(it)
	}
}

// confirmReplaced asks the server what would become of the backup's content. An object that differs only by
// defaults or by the work of a webhook is back. If the server does not say, it keeps its outcome.
func (p *Plan) confirmReplaced(ctx context.Context) error {
	differing := p.WithOutcome(Replaced, Differs)
	differing = slices.DeleteFunc(differing, func(it *Item) bool { return it.Fields == nil })
	return forEach(ctx, differing, func(ctx context.Context, it *Item) error {
		it.classic = true
		result, err := p.sendItem(ctx, it, dryRunAll)
		switch {
		case isRejection(err):
		case err != nil:
			return err
		case p.sameContent(it.live, result):
			it.Outcome, it.Fields = "", nil
			it.decide(Unchanged, "", hint.Text{})
		}
		return nil
	})
}

// Lacks reports whether an object is neither created by the plan nor known to be in the cluster.
func (p *Plan) Lacks(ctx context.Context, ref kube.Ref) bool {
	if it := p.index[ref]; it != nil && it.Action == Created {
		return false
	}
	t, served := p.served.Find(ref.Group, ref.Resource)
	if !served || !hasValidName(ref) {
		return true
	}
	live, err := p.getLive(ctx, t.Type, ref)
	return err != nil || live == nil || live.GetDeletionTimestamp() != nil
}

// A podClass is a cluster-scoped type that a pod names in a field, and without which it is rejected.
type podClass struct {
	kube.Type
	field string
}

var podClasses = []podClass{
	{kube.Type{Group: "scheduling.k8s.io", Version: "v1", Resource: "priorityclasses"}, "priorityClassName"},
	{kube.Type{Group: "node.k8s.io", Version: "v1", Resource: "runtimeclasses"}, "runtimeClassName"},
}

// of returns the class of a pod or workload. Its name is empty if there is none.
func (c podClass) of(it *Item) kube.Ref {
	m := fieldsOf(it.want)
	return c.Ref("", cmp.Or(m.Text("spec."+c.field), m.Text("spec.template.spec."+c.field),
		m.Text("spec.jobTemplate.spec.template.spec."+c.field)))
}

// planClasses adds the classes that pods need, and that only the backup has.
func (p *planner) planClasses(ctx context.Context) error {
	for _, it := range p.With(undecided) {
		for _, class := range podClasses {
			ref := class.of(it)
			if p.spare[ref] == nil || !it.of.Namespaced || it.ifMissing && !it.replaced {
				continue
			}
			switch s, err := p.lookUp(ctx, class.Type, ref); {
			case err != nil:
				return err
			case s.live == nil && !s.denied:
				p.require(it, ref)
			}
		}
	}
	return nil
}
