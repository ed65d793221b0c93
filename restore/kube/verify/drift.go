package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// The checks of a [DriftComparer].
const (
	CheckObjects   = "objects"
	CheckHistory   = "object-history"
	CheckMissing   = "object-missing"
	CheckChanged   = "object-changed"
	CheckExtra     = "object-extra"
	CheckMovedOn   = "object-moved-on"
	CheckNotServed = "type-not-served"
	CheckRights    = "rights"
)

// DriftOptions say what is compared.
type DriftOptions struct {
	Client *api.Client
	Backup *Inventory
	// Revision is the restore point's, and NewRevision the one after the bump.
	Revision, NewRevision int64
	Restored              time.Time // zero if unknown
	Accepted              Accepted
	// Ignore reports whether an object is the caller's own.
	Ignore func(kube.Ref) bool
	// Command returns `steward kube VERB OBJECT FLAGS`, and the flags that select the restore point.
	Command func(verb string, object kube.Ref, flags ...string) hint.Text
}

// DriftCounts say what has become of the objects. Events are not counted.
type DriftCounts struct {
	Untouched  int `json:"untouched"`
	MovedOn    int `json:"moved_on"` // rewritten, deleted or created in normal operation
	Changed    int `json:"changed"`
	Missing    int `json:"missing"`
	Extra      int `json:"extra"`
	Accepted   int `json:"accepted"`
	NotChecked int `json:"not_checked"`
}

// String lists the counts that are not zero.
func (c DriftCounts) String() string {
	parts := []string{term.Count(int64(c.Untouched)) + " untouched"}
	names := []string{"moved on", "changed", "missing", "extra", "accepted", "not checked"}
	for i, n := range []int{c.MovedOn, c.Changed, c.Missing, c.Extra, c.Accepted, c.NotChecked} {
		if n > 0 {
			parts = append(parts, term.Count(int64(n))+" "+names[i])
		}
	}
	return strings.Join(parts, ", ")
}

// A DriftComparer compares a cluster with a restore point, repeatedly.
type DriftComparer struct {
	options  DriftOptions
	compared map[kube.Ref]comparison
}

// NewDriftComparer returns a DriftComparer.
func NewDriftComparer(o DriftOptions) *DriftComparer {
	return &DriftComparer{options: o, compared: map[kube.Ref]comparison{}}
}

// A sweep is one pass over all types.
type sweep struct {
	DriftOptions
	compared map[kube.Ref]comparison
	counts   DriftCounts
	findings []converge.Finding
	uids     map[string]bool       // of the objects that stay, or were brought back
	gone     []kube.Ref            // deleted, or being deleted
	movedOn  map[kube.Ref][]string // by type
	foreign  []string              // versions from before the restore that the restore point does not have
	denied   []string              // permissions

	terminating []kube.Ref           // namespaces and CRDs
	added       []converge.Dependent // by operators
	successors  map[kube.Ref]kube.Ref
}

// Compare lists every type once.
func (c *DriftComparer) Compare(ctx context.Context, d *api.Discovery) (DriftCounts, []converge.Finding) {
	s := &sweep{
		DriftOptions: c.options, compared: c.compared,
		uids: map[string]bool{}, movedOn: map[kube.Ref][]string{},
	}
	aggregated, err := s.aggregatedGroups(ctx)
	if err != nil {
		s.recordError(apiServices, err)
	}
	for _, r := range d.Resources {
		t := r.Ref("", "")
		stored := err == nil && slices.Contains(r.Verbs, "watch") && !aggregated[r.Group]
		if len(s.Backup.Of(t)) > 0 || stored && !IsEvent(t) {
			if err := s.compareType(ctx, r); err != nil {
				s.counts.NotChecked += len(s.Backup.Of(t))
				s.recordError(r.Type, err)
			}
		}
	}
	s.judgeAllGone()
	for _, t := range s.Backup.Types() {
		if _, served := d.Find(t.Group, t.Resource); !served {
			s.judgeUnserved(t, d)
		}
	}
	s.summarize()
	return s.counts, s.findings
}

var apiServices = kube.Type{
	Group: "apiregistration.k8s.io", Version: "v1", Kind: "APIService", Resource: "apiservices",
}

// aggregatedGroups returns the groups that other servers provide. Their resourceVersions are not etcd's.
func (s *sweep) aggregatedGroups(ctx context.Context) (map[string]bool, error) {
	groups := map[string]bool{}
	_, err := s.Client.List(ctx, apiServices, api.ListOptions{}, func(u *unstructured.Unstructured) error {
		if textAt(u, "spec", "service", "name") != "" {
			groups[textAt(u, "spec", "group")] = true
		}
		return nil
	})
	return groups, err
}

func (s *sweep) recordError(t kube.Type, err error) {
	if apierrors.IsForbidden(err) {
		s.denied = append(s.denied, "list "+t.String())
		return
	}
	f := converge.Finding{
		Check: CheckObjects, State: converge.Waiting, Component: converge.APIServer, Object: t.Ref("", ""),
		Message: "cannot be listed", Evidence: []string{err.Error()},
		Next: s.Client.Kubectl("get", t.String(), "-A"),
	}
	if strings.Contains(err.Error(), "conversion webhook") {
		f.Component = converge.Webhook
	}
	s.findings = append(s.findings, f)
}

func (s *sweep) compareType(ctx context.Context, t api.Resource) error {
	backup := s.Backup.Of(t.Ref("", ""))
	if len(backup) == 0 {
		// A type with an etcd of its own (--etcd-servers-overrides) has not been bumped.
		empty := true
		revision, err := s.Client.ListMeta(ctx, t.Type, api.ListOptions{Limit: 1},
			func(*metav1.PartialObjectMetadata) error { empty = false; return nil })
		if err != nil || empty || revision < s.NewRevision {
			return err
		}
	}
	unseen, rewritten := maps.Clone(backup), map[kube.Ref]comparison{}
	_, err := s.Client.ListMeta(ctx, t.Type, api.ListOptions{}, func(m *metav1.PartialObjectMetadata) error {
		r := t.Ref(m.Namespace, m.Name)
		delete(unseen, r)
		if s.judgeMetadata(r, m) {
			rewritten[r] = s.compareMetadata(m)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.gone = slices.AppendSeq(s.gone, maps.Keys(unseen))
	return s.compareRewritten(ctx, t, rewritten)
}

// clockSlack is how far the clock of an API server may be behind that of the host that restored.
const clockSlack = 30 * time.Second

// judgeMetadata judges a live object, or reports that it must be compared in full.
func (s *sweep) judgeMetadata(r kube.Ref, m metav1.Object) (inFull bool) {
	e, known := s.Backup.Find(r)
	revision, deleting := RevisionOf(m), m.GetDeletionTimestamp() != nil
	s.uids[string(m.GetUID())] = !deleting
	if known && !deleting && converge.FateOf(r, m) != converge.Recreated {
		s.uids[e.UID] = true
	}
	if deleting && isContainer(r) {
		s.terminating = append(s.terminating, r)
	}
	created, maintained := m.GetCreationTimestamp().Time, whyMaintained(r, m)
	switch {
	case s.Ignore(r):
	case known && revision == e.Revision:
		s.counts.Untouched++
	case known && revision <= s.NewRevision:
		s.counts.Changed++
		s.foreign = append(s.foreign, fmt.Sprintf("%s has revision %d, and %d in the backup", r, revision,
			e.Revision))
	case revision <= s.NewRevision,
		// Without a bump, revisions do not tell what was written before the restore.
		!known && s.NewRevision == s.Revision && !created.IsZero() &&
			created.Add(clockSlack).Before(s.Restored):
		s.counts.Extra++
		s.foreign = append(s.foreign, fmt.Sprintf("%s (revision %d, created %s) is not in the backup", r,
			revision, term.Time(created)))
	case !known:
		s.judgeExtra(r, m)
	case deleting:
		s.gone = append(s.gone, r)
	case holdsData(r, m), hasContent(r):
		return true
	case isBookkeeping(r), maintained != "" && !slices.ContainsFunc(managersOf(m), isKubectl):
		s.recordMovedOn(r, "rewritten: "+maintained)
	default:
		return true
	}
	return false
}

func (s *sweep) recordMovedOn(r kube.Ref, how string) {
	s.counts.MovedOn++
	t := TypeOf(r)
	s.movedOn[t] = append(s.movedOn[t], r.String()+" was "+how)
}

// summarize adds the findings that stand for many objects.
func (s *sweep) summarize() {
	for t, lines := range s.movedOn {
		s.findings = append(s.findings, converge.Finding{
			Check: CheckMovedOn, State: converge.MovedOn, Object: t, Evidence: lines,
			Message: term.Counted(len(lines), "object has", "objects have") + " moved on",
		})
	}
	if len(s.foreign) > 0 {
		s.findings = append(s.findings, converge.Finding{
			Check: CheckHistory, State: converge.Failed, Component: converge.Etcd, Evidence: s.foreign,
			Message: fmt.Sprintf("the cluster was not restored to revision %d: %s from another point",
				s.Revision, term.Counted(len(s.foreign), "object is", "objects are")),
			Next: hint.F("{steward restore status}"),
		})
	}
	slices.Sort(s.denied)
	if denied := slices.Compact(s.denied); len(denied) > 0 {
		f := converge.Finding{
			Check: CheckRights, State: converge.NotChecked, Component: converge.APIServer,
			Message: "permission denied: " + term.Counted(len(denied), "type is", "types are") +
				" not compared",
			Next: s.Client.Kubectl("auth", "can-i", "--list"),
		}
		for some := range slices.Chunk(denied, 8) {
			f.Evidence = append(f.Evidence, strings.Join(some, ", "))
		}
		s.findings = append(s.findings, f)
	}
	if len(converge.Blocking(s.findings)) == 0 {
		s.findings = append(s.findings, converge.Finding{
			Check: CheckObjects, State: converge.OK, Component: converge.Etcd,
			Message: "the objects are those of the backup: " + s.counts.String(),
		})
	}
}

// Accepted lists the changes since the restore that the operator has declared intended.
type Accepted struct {
	all      bool
	managers []string
	objects  []kube.Ref // without a name: the whole type
}

// ParseAccepted parses words of the forms all, manager=NAME, TYPE, TYPE/NAME and TYPE/NAMESPACE/NAME.
func ParseAccepted(words []string, resolve func(string) (kube.Type, error)) (a Accepted, err error) {
	for _, word := range words {
		if manager, ok := strings.CutPrefix(word, "manager="); ok && manager != "" {
			a.managers = append(a.managers, manager)
			continue
		}
		if word == "all" {
			a.all = true
			continue
		}
		r, err := parseObject(strings.Split(word, "/"), resolve)
		if err != nil {
			return a, fmt.Errorf("%q: %w", word, err)
		}
		a.objects = append(a.objects, r)
	}
	return a, nil
}

func parseObject(parts []string, resolve func(string) (kube.Type, error)) (kube.Ref, error) {
	t, err := resolve(parts[0])
	switch {
	case err != nil || len(parts) == 1:
		return t.Ref("", ""), err
	case slices.Contains(parts, ""):
	case len(parts) == 2 && !t.Namespaced:
		return t.Ref("", parts[1]), nil
	case len(parts) == 3 && t.Namespaced:
		return t.Ref(parts[1], parts[2]), nil
	}
	if t.Namespaced {
		return kube.Ref{}, errors.New("want TYPE/NAMESPACE/NAME")
	}
	return kube.Ref{}, errors.New("want TYPE/NAME")
}

// With also accepts every change of some objects.
func (a Accepted) With(objects ...kube.Ref) Accepted {
	a.objects = slices.Concat(a.objects, objects)
	return a
}

// HasObject reports whether every change of an object is accepted. A namespace includes its contents.
func (a Accepted) HasObject(r kube.Ref) bool {
	return a.all || slices.ContainsFunc(a.objects, func(o kube.Ref) bool {
		if o.Name == "" {
			return r.Is(o.Group, o.Resource)
		}
		return o == r || o.Is("", "namespaces") && o.Name == r.Namespace
	})
}

// hasManagers reports whether a change has managers, all of which are accepted.
func (a Accepted) hasManagers(managers []string) bool {
	return len(managers) > 0 &&
		!slices.ContainsFunc(managers, func(m string) bool { return !slices.Contains(a.managers, m) })
}
