package drift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/diff"
	"etcd-steward/restore/kube/finding"
	"etcd-steward/restore/kube/verify/inventory"
)

// A comparison is the outcome for one version of a rewritten object.
type comparison struct {
	revision          int64
	recreated         bool
	changes, managers []string
	err               error // why the versions cannot be compared
}

// maxSingleReads is how many objects of a type are read one by one, rather than by one list of all.
const maxSingleReads = 25

// compareRewritten judges objects in full. It reads those whose version it has not compared before.
func (s *sweep) compareRewritten(ctx context.Context, t api.Resource, revisions map[kube.Ref]int64) error {
	all := slices.SortedFunc(maps.Keys(revisions), inventory.Compare)
	byVersion := map[string][]kube.Ref{} // each is read in the API version that the backup has
	for _, r := range all {
		if s.compared[r].revision == revisions[r] {
			continue
		}
		delete(s.compared, r)
		before, err := s.Backup.Load(r)
		if err == nil {
			version := before.GroupVersionKind().Version
			if slices.Contains(t.Versions, version) {
				byVersion[version] = append(byVersion[version], r)
				continue
			}
			err = fmt.Errorf("the backup has it in version %s, which is not served", version)
		}
		s.compared[r] = comparison{revision: revisions[r], err: err}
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
		if _, wanted := slices.BinarySearchFunc(sorted, r, inventory.Compare); !wanted {
			return nil
		}
		before, err := s.Backup.Load(r)
		if err != nil {
			return err
		}
		changes, err := s.withoutAutoscaling(ctx, after, declaredChanges(r, before, after))
		if err == nil {
			s.compared[r] = newComparison(before, after, changes)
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

func newComparison(before, after *unstructured.Unstructured, changes []diff.Field) comparison {
	c := comparison{
		revision: inventory.RevisionOf(after), recreated: before.GetUID() != after.GetUID(),
		managers: diff.Managers(after, changes),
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
	f := finding.Finding{
		Check: CheckChanged, State: finding.Failed, Component: finding.Workload, Object: r,
		Message: how + " since the restore" + byManagers(c.managers), Evidence: slices.Clone(c.changes),
		Next: s.Command("apply " + r.String()),
	}
	switch {
	case c.err != nil:
		f.State, f.Evidence = finding.NotChecked, []string{c.err.Error()}
		f.Next = s.Command("get " + r.String())
		f.Message += ", and cannot be compared with the backup"
		if errors.Is(c.err, kube.ErrEncrypted) {
			f.Component, f.Next = finding.Key, s.Command("verify --encryption-config FILE")
		}
		s.recordUnlessAccepted(f, nil, &s.counts.NotChecked)
	case len(c.changes) > 0:
		s.recordUnlessAccepted(f, c.managers, &s.counts.Changed)
	default:
		s.recordMovedOn(r, how+": it declares the same")
	}
}

// recordUnlessAccepted adds and counts a finding. If the operator has accepted it, it becomes a note.
func (s *sweep) recordUnlessAccepted(f finding.Finding, managers []string, count *int) {
	if s.Accepted.hasObject(f.Object) || s.Accepted.hasManagers(managers) {
		f.State, f.Message, f.Next, count = finding.Note, f.Message+" (accepted)", "", &s.counts.Accepted
	} else {
		f.Evidence = append(f.Evidence, "if intended, "+finding.HowToAccept(f.Object))
	}
	if f.Object.Name == "" {
		*count += len(s.Backup.Of(f.Object))
	} else {
		*count++
	}
	s.findings = append(s.findings, f)
}

func (s *sweep) judgeExtra(r kube.Ref, m metav1.Object) {
	if why := whyCreated(r, m); why != "" {
		s.recordMovedOn(r, "created: "+why)
		return
	}
	s.counts.Extra++
	s.findings = append(s.findings, finding.Finding{
		Check: CheckExtra, State: finding.Note, Component: finding.Workload, Object: r,
		Message: "created since the restore" + byManagers(managersOf(m)),
	})
}

func namespaceOf(r kube.Ref) kube.Ref { return kube.Ref{Resource: "namespaces", Name: r.Namespace} }

func definitionOf(r kube.Ref) kube.Ref {
	return kube.Ref{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions", Name: r.Type()}
}

func (s *sweep) isGone(r kube.Ref) bool {
	_, found := slices.BinarySearchFunc(s.gone, r, inventory.Compare)
	return found
}

func (s *sweep) wasDeleting(r kube.Ref) bool {
	e, _ := s.Backup.Find(r)
	return e.Deleting
}

func (s *sweep) judgeGone(r kube.Ref) {
	if s.Ignore(r) {
		return
	}
	f := finding.Finding{
		Check: CheckMissing, State: finding.Failed, Component: finding.Workload, Object: r,
		Message: "in the backup, but deleted from the cluster", Next: s.Command("apply " + r.String()),
	}
	why := ""
	if e, _ := s.Backup.Find(r); e.Expires || isBookkeeping(r) {
		why = "maintained by Kubernetes"
	} else if e.Deleting || s.wasDeleting(namespaceOf(r)) || s.wasDeleting(definitionOf(r)) {
		why = "its deletion had begun before the restore point"
	} else if before, err := s.Backup.Load(r); err == nil {
		s.noteMirrorPod(r, before)
		why = whyDeleted(r, before, func(uid string) bool { return s.uids[uid] })
	} else {
		f.Evidence = []string{err.Error()}
	}
	if why != "" {
		s.recordMovedOn(r, "deleted: "+why)
		return
	}
	if r.Is("", "namespaces") || s.isGone(namespaceOf(r)) {
		f.Next = s.Command("apply --namespace " + term.ShellWord(cmp.Or(r.Namespace, r.Name)))
	}
	s.recordUnlessAccepted(f, nil, &s.counts.Missing)
}

// noteMirrorPod reports a static pod that the API lacks. Its container may well run, so nothing blocks.
func (s *sweep) noteMirrorPod(r kube.Ref, before *unstructured.Unstructured) {
	if !r.Is("", "pods") || before.GetAnnotations()["kubernetes.io/config.mirror"] == "" {
		return
	}
	s.findings = append(s.findings, finding.Finding{
		Check: CheckMissing, State: finding.Note, Component: finding.Kubelet, Object: r,
		Message: "this static pod has no mirror pod: restart the kubelet on " + textAt(before, "spec", "nodeName"),
	})
}

// judgeUnserved judges a type that has objects in the backup and that the cluster does not serve.
func (s *sweep) judgeUnserved(t kube.Ref, d *api.Discovery) {
	n := len(s.Backup.Of(t))
	f := finding.Finding{
		Check: CheckNotServed, State: finding.Waiting, Component: finding.APIServer, Object: t,
		Message: "not served, but the backup has " + term.Counted(n, "object", "objects"),
		Next:    s.Command("get " + t.String() + " -A"),
	}
	switch definition := definitionOf(t); {
	case s.wasDeleting(definition):
		s.counts.MovedOn += n
	case s.isGone(definition):
		f.State, f.Component = finding.Failed, finding.Workload
		f.Next = s.Command("apply " + definition.String())
		f.Evidence = []string{"its CustomResourceDefinition was deleted"}
		s.recordUnlessAccepted(f, nil, &s.counts.Missing)
	case s.wasServed(t, d):
		f.Evidence = []string{"it was served at the restore point; check its CustomResourceDefinition, or " +
			"the version and --runtime-config of kube-apiserver"}
		s.recordUnlessAccepted(f, nil, &s.counts.NotChecked)
	default:
		f.State, f.Evidence = finding.Note, []string{"etcd keeps the objects of types that were removed"}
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
