package verify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/diff"
)

// A comparison is the outcome for one version of a rewritten object.
type comparison struct {
	revision          int64
	recreated         bool
	routine           bool // controllers have made all changes
	changes, managers []string
	err               error // why the versions cannot be compared
}

// compareMetadata is the outcome for an object whose version in the backup turns out to be unreadable.
func (s *sweep) compareMetadata(m metav1.Object) comparison {
	managers := managersOf(m)
	controlled := metav1.GetControllerOfNoCopy(m) != nil && !slices.ContainsFunc(managers, isPerson)
	return comparison{
		revision: RevisionOf(m),
		routine: m.GetCreationTimestamp().Time.Before(s.Restored) &&
			(controlled || allAre(managers, isController)),
	}
}

// maxSingleReads is how many objects of a type are read one by one, rather than by one list of all.
const maxSingleReads = 25

// compareRewritten judges objects in full. It reads those whose version it has not compared before.
func (s *sweep) compareRewritten(ctx context.Context, t api.Resource, listed map[kube.Ref]comparison) error {
	all := slices.SortedFunc(maps.Keys(listed), CompareRefs)
	byVersion := map[string][]kube.Ref{} // each is read in the API version closest to the backup's
	for _, r := range all {
		if s.compared[r].revision == listed[r].revision {
			continue
		}
		delete(s.compared, r)
		before, err := s.Backup.Load(r)
		if err == nil {
			err = kube.ToServedVersion(before, t.Versions)
		}
		if err != nil {
			s.compared[r] = comparison{revision: listed[r].revision, routine: listed[r].routine, err: err}
			continue
		}
		version := before.GroupVersionKind().Version
		byVersion[version] = append(byVersion[version], r)
	}
	for version, refs := range byVersion {
		t.Version = version
		if err := s.readAndCompare(ctx, t.Type, refs); err != nil {
			return err
		}
	}
	for _, r := range all {
		if c, found := s.compared[r]; found {
			s.judgeComparison(r, c)
		} else {
			s.gone = append(s.gone, r)
		}
	}
	return nil
}

func (s *sweep) readAndCompare(ctx context.Context, t kube.Type, sorted []kube.Ref) error {
	compare := func(after *unstructured.Unstructured) error {
		r := t.Ref(after.GetNamespace(), after.GetName())
		if _, wanted := slices.BinarySearchFunc(sorted, r, CompareRefs); !wanted {
			return nil
		}
		before, err := s.Backup.Load(r)
		if err == nil {
			err = kube.ToServedVersion(before, []string{t.Version})
		}
		if err != nil {
			return err
		}
		changes, err := s.withoutAutoscaling(ctx, after, declaredChanges(r, before, after))
		if err == nil {
			s.compared[r] = newComparison(r, before, after, changes)
		}
		return err
	}
	if len(sorted) > maxSingleReads {
		_, err := s.Client.List(ctx, t, api.ListOptions{}, compare)
		return err
	}
	for _, r := range sorted {
		one := api.ListOptions{Namespace: r.Namespace, Fields: "metadata.name=" + fields.EscapeValue(r.Name)}
		if _, err := s.Client.List(ctx, t, one, compare); err != nil {
			return err
		}
	}
	return nil
}

const maxChangesShown = 5

func newComparison(r kube.Ref, before, after *unstructured.Unstructured, changes []diff.Field) comparison {
	c := comparison{
		revision: RevisionOf(after), recreated: before.GetUID() != after.GetUID(),
		managers: diff.Managers(after, changes), routine: areRoutine(r, before, after, changes),
	}
	for i, f := range changes {
		if i == maxChangesShown {
			c.changes = append(c.changes, "and "+term.Counted(len(changes)-i, "more field", "more fields"))
			break
		}
		c.changes = append(c.changes, f.String())
	}
	return c
}

func byManagers(managers []string) string {
	if len(managers) == 0 {
		return ""
	}
	return " by " + strings.Join(managers, ", ")
}

func (s *sweep) judgeComparison(r kube.Ref, c comparison) {
	how := "rewritten"
	if c.recreated {
		how = "deleted and created again"
	}
	f := converge.Finding{
		Check: CheckChanged, State: converge.Failed, Component: converge.Workload, Object: r,
		Message: how + " since the restore" + byManagers(c.managers), Evidence: slices.Clone(c.changes),
		Next: s.undoCommand(r),
	}
	switch {
	case c.routine && c.err != nil:
		f.Message, f.Evidence = f.Message+" by its controller, and not compared", []string{c.err.Error()}
		s.recordRoutine(f)
	case c.routine && len(c.changes) > 0:
		s.recordRoutine(f)
	case c.err != nil:
		f.State, f.Evidence = converge.NotChecked, []string{c.err.Error()}
		f.Next = s.Command("get", r)
		f.Message += ", and cannot be compared with the backup"
		if errors.Is(c.err, kube.ErrEncrypted) {
			f.Component, f.Next = converge.EncryptionKey, s.Command("verify", kube.Ref{}, "--encryption-config", "FILE")
		}
		s.recordUnlessAccepted(f, nil, &s.counts.NotChecked)
	case len(c.changes) > 0:
		accept := "manager=" + strings.Join(c.managers, ",manager=")
		switch {
		case allAre(c.managers, isDeployer):
			f.Evidence = append(f.Evidence, "if it is wrong, correct it at its source: it would be applied again")
			f.Next = s.Command("verify", kube.Ref{}, "--accept", accept)
		case !c.recreated && slices.ContainsFunc(c.managers, isController): // apply would undo its part
			f.Next = s.Command("get", r, "-o", "yaml")
		case len(c.managers) > 0 && !slices.ContainsFunc(c.managers, isPerson):
			f.Evidence = append(f.Evidence, "if that is a controller at its usual work, pass --accept "+term.ShellWord(accept))
		}
		s.recordUnlessAccepted(f, c.managers, &s.counts.Changed)
	default:
		s.recordMovedOn(r, how+": it declares the same")
	}
}

// undoCommand returns the command that brings back an object. Only its kubelet can do that for a node.
func (s *sweep) undoCommand(r kube.Ref) hint.Text {
	if r.Is("", "nodes") {
		return s.Command("verify", kube.Ref{}, "--accept", r.Words()[0])
	}
	return s.Command("apply", r)
}

// recordRoutine names the work of a controller, without alarm or advice.
func (s *sweep) recordRoutine(f converge.Finding) {
	f.State, f.Component, f.Next = converge.Note, converge.Controller, hint.Text{}
	s.counts.MovedOn++
	s.findings = append(s.findings, f)
}

// recordUnlessAccepted adds and counts a finding. If the operator has accepted it, it becomes a note.
func (s *sweep) recordUnlessAccepted(f converge.Finding, managers []string, count *int) {
	if s.Accepted.HasObject(f.Object) || s.Accepted.hasManagers(managers) {
		f.State, f.Message, f.Next, count = converge.Note, f.Message+" (accepted)", hint.Text{}, &s.counts.Accepted
	} else {
		f.Evidence = append(f.Evidence, "if intended, "+converge.HowToAccept(f.Object))
	}
	if f.Object.Name == "" {
		*count += len(s.Backup.Of(f.Object))
	} else {
		*count++
	}
	s.findings = append(s.findings, f)
}

func (s *sweep) judgeExtra(r kube.Ref, m metav1.Object) {
	if isOperators(r, m) && m.GetDeletionTimestamp() == nil {
		s.added = append(s.added, converge.NewDependent(r, s.Backup.Reader().TypeOf(r).Kind, m))
	}
	if why := whyCreated(r, m); why != "" {
		s.recordMovedOn(r, "created: "+why)
		return
	}
	s.counts.Extra++
	s.findings = append(s.findings, converge.Finding{
		Check: CheckExtra, State: converge.Note, Component: converge.Workload, Object: r,
		Message: "created since the restore" + byManagers(managersOf(m)),
	})
}

func namespaceOf(r kube.Ref) kube.Ref { return kube.Ref{Resource: "namespaces", Name: r.Namespace} }

func definitionOf(r kube.Ref) kube.Ref {
	return kube.Ref{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions", Name: r.Type()}
}

func (s *sweep) isGone(r kube.Ref) bool {
	_, found := slices.BinarySearchFunc(s.gone, r, CompareRefs)
	return found
}

func (s *sweep) wasDeleting(r kube.Ref) bool {
	e, _ := s.Backup.Find(r)
	return e.Deleting
}

// noteMirrorPod reports a static pod that the API lacks. Its container may well run, so nothing blocks.
func (s *sweep) noteMirrorPod(r kube.Ref, before *unstructured.Unstructured) {
	if !r.Is("", "pods") || before.GetAnnotations()["kubernetes.io/config.mirror"] == "" {
		return
	}
	s.findings = append(s.findings, converge.Finding{
		Check: CheckMissing, State: converge.Note, Component: converge.Kubelet, Object: r,
		Message: "this static pod has no mirror pod: restart the kubelet on " + textAt(before, "spec", "nodeName"),
	})
}

// judgeUnserved judges a type that has objects in the backup and that the cluster does not serve.
func (s *sweep) judgeUnserved(t kube.Ref, d *api.Discovery) {
	n := len(s.Backup.Of(t))
	f := converge.Finding{
		Check: CheckNotServed, State: converge.Waiting, Component: converge.APIServer, Object: t,
		Message: "not served, but the backup has " + term.Counted(n, "object", "objects"),
		Next:    s.Command("get", t, "-A"),
	}
	switch definition := definitionOf(t); {
	case s.wasDeleting(definition):
		s.counts.MovedOn += n
	case s.isGone(definition):
		f.State, f.Component = converge.Failed, converge.Workload
		f.Next = s.Command("apply", definition)
		f.Evidence = []string{"its CustomResourceDefinition was deleted"}
		s.recordUnlessAccepted(f, nil, &s.counts.Missing)
	case s.wasServed(t, d):
		f.Evidence = []string{"it was served at the restore point; check its CustomResourceDefinition, or " +
			"the version and --runtime-config of kube-apiserver"}
		s.recordUnlessAccepted(f, nil, &s.counts.NotChecked)
	default:
		f.State, f.Evidence = converge.Note, []string{"etcd keeps the objects of types that were removed"}
		s.counts.NotChecked += n
		s.findings = append(s.findings, f)
	}
}

// wasServed reports whether the backup shows that a type was served: by its definition, or by the APIService
// of a version that has disappeared since.
func (s *sweep) wasServed(t kube.Ref, d *api.Discovery) bool {
	if _, defined := s.Backup.Find(definitionOf(t)); defined {
		u, err := s.Backup.Load(definitionOf(t))
		if err != nil {
			return true
		}
		field, _, _ := unstructured.NestedFieldNoCopy(u.Object, "spec", "versions")
		versions, _ := field.([]any)
		return slices.ContainsFunc(versions, func(v any) bool {
			version, _ := v.(map[string]any)
			return version["served"] == true
		})
	}
	for service := range s.Backup.Of(apiServices.Ref("", "")) {
		version, group, _ := strings.Cut(service.Name, ".")
		if group == t.Group && !slices.ContainsFunc(d.Resources, func(r api.Resource) bool {
			return r.Group == group && slices.Contains(r.Versions, version)
		}) {
			return true
		}
	}
	return false
}

// isOperators reports whether an operator may replace an object by one of another name.
func isOperators(r kube.Ref, o metav1.Object) bool {
	fate := converge.FateOf(r, o)
	return fate == converge.Operated || fate == converge.OperatorData && !holdsData(r, o)
}

// judgeAllGone judges the objects that the cluster lacks, once all types are listed.
func (s *sweep) judgeAllGone() {
	slices.SortFunc(s.gone, CompareRefs)
	var replaceable []converge.Dependent
	ownerOf := map[string]string{}
	for _, r := range s.gone {
		if u, err := s.Backup.Load(r); err == nil && len(u.GetOwnerReferences()) > 0 {
			ownerOf[string(u.GetUID())] = string(u.GetOwnerReferences()[0].UID)
			if isOperators(r, u) && !converge.Spent(u) {
				kind := s.Backup.Reader().TypeOf(r).Kind
				replaceable = append(replaceable, converge.NewDependent(r, kind, u))
			}
		}
	}
	for uid, above := range ownerOf { // objects that own each other must not excuse each other
		for range converge.MaxOwnerDepth {
			s.uids[uid], above = s.uids[uid] || above == uid, ownerOf[above]
		}
	}
	s.successors = converge.Successors(replaceable, s.added)
	for _, r := range s.gone {
		s.judgeGone(r)
	}
	s.judgeInterrupted()
}

func (s *sweep) judgeGone(r kube.Ref) {
	if s.Ignore(r) || isContainer(r) && s.wasDeleting(r) {
		return
	}
	f := converge.Finding{
		Check: CheckMissing, State: converge.Failed, Component: converge.Workload, Object: r,
		Message: "in the backup, but deleted from the cluster", Next: s.undoCommand(r),
	}
	why := ""
	if e, _ := s.Backup.Find(r); e.Expires || isBookkeeping(r) {
		why = "maintained by Kubernetes"
	} else if e.Deleting || s.isDoomed(namespaceOf(r)) || s.isDoomed(definitionOf(r)) {
		why = "its deletion had begun before the restore point"
	} else if before, err := s.Backup.Load(r); err == nil {
		s.noteMirrorPod(r, before)
		why = whyDeleted(r, before, func(uid string) bool { return s.uids[uid] })
		if converge.FateOf(r, before) == converge.Operated {
			s.awaitOperator(&f, before)
		}
	} else {
		f.Evidence = []string{err.Error()}
	}
	if r.Is("", "namespaces") || s.isGone(namespaceOf(r)) {
		f.Next = s.Command("apply", kube.Ref{}, "--namespace", cmp.Or(r.Namespace, r.Name))
	}
	switch successor, replaced := s.successors[r]; {
	case why != "":
		s.recordMovedOn(r, "deleted: "+why)
	case replaced:
		f.Message, f.Evidence = "its operator has replaced it by "+successor.Name, nil
		s.recordRoutine(f)
	default:
		s.recordUnlessAccepted(f, nil, &s.counts.Missing)
	}
}

// awaitOperator does not advise to revive an operator's object: the operator may have removed it on purpose.
func (s *sweep) awaitOperator(f *converge.Finding, before *unstructured.Unstructured) {
	owner := metav1.GetControllerOfNoCopy(before)
	f.State, f.Component = converge.Waiting, converge.Controller
	f.Message += "; " + owner.Kind + " " + owner.Name + " has not created it again"
	f.Evidence = []string{"to bring it back anyway: " + f.Next.String()}
	f.Next = s.Client.Kubectl("describe", "-n", cmp.Or(f.Object.Namespace, "default"), "--",
		converge.OwnerKind(*owner).String()+"/"+owner.Name)
}

// isContainer reports whether deleting an object deletes all that it contains or defines.
func isContainer(r kube.Ref) bool {
	return r.Is("", "namespaces") || r.Is("apiextensions.k8s.io", "customresourcedefinitions")
}

// isDoomed reports whether a container was being deleted at the restore point, and has not been brought back.
func (s *sweep) isDoomed(r kube.Ref) bool {
	e, _ := s.Backup.Find(r)
	return e.Deleting && !s.uids[e.UID]
}

// judgeInterrupted names the namespaces and CRDs that were being deleted at the restore point. One that is
// merely stuck, with nothing left to lose, is a note.
func (s *sweep) judgeInterrupted() {
	doomed := map[kube.Ref]int{}
	for _, t := range []kube.Ref{namespaceOf(kube.Ref{}), definitionOf(kube.Ref{})} {
		for r := range s.Backup.Of(t) {
			if s.isDoomed(r) && !s.Ignore(r) {
				doomed[r] = 0
			}
		}
	}
	if len(doomed) == 0 {
		return
	}
	for _, t := range s.Backup.Types() {
		definition := definitionOf(t)
		for r, e := range s.Backup.Of(t) {
			for _, container := range []kube.Ref{namespaceOf(r), definition} {
				if _, found := doomed[container]; found && !e.Deleting {
					doomed[container]++
				}
			}
		}
	}
	for _, r := range slices.SortedFunc(maps.Keys(doomed), CompareRefs) {
		f := converge.Finding{
			Check: CheckMissing, State: converge.Note, Component: converge.Workload, Object: r,
			Message: "was being deleted at the restore point", Next: s.Command("history", r),
		}
		if doomed[r] == 0 && slices.Contains(s.terminating, r) {
			s.findings = append(s.findings, f)
		} else {
			f.State, f.Message = converge.Failed, f.Message+", so Kubernetes deletes it again"
			f.Evidence = []string{"the backup still has " + term.Counted(doomed[r], "object", "objects") +
				" of it; the revision before the deletion has all"}
			s.recordUnlessAccepted(f, nil, &s.counts.Missing)
		}
	}
}
