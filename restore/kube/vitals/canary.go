package vitals

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// The IDs of the checks.
const (
	CheckCanaryController = "canary-controller"
	CheckCanaryNamespace  = "canary-namespace"
	CheckCanaryPod        = "canary-pod"
)

const (
	// CanaryNamespace holds the canaries that are not namespaces themselves.
	CanaryNamespace = metav1.NamespaceDefault
	// PauseImage is an image that does nothing, and that most nodes have.
	PauseImage = "registry.k8s.io/pause:3.10"

	// canaryLabel marks a canary. Its value identifies the run.
	canaryLabel = converge.CanaryLabel
	// writeTimeout exceeds the default timeout of a webhook, whose error says more.
	writeTimeout = 15 * time.Second
	// A live controller answers within 0.1 s. A round waits a little for that.
	pollFor, pollInterval = 500 * time.Millisecond, 100 * time.Millisecond
)

var errNoCanaryName = errors.New("all names for canaries are in use")

// CanaryNames returns the names that canaries can have.
func CanaryNames() []string {
	names := make([]string, 8)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%d", canaryLabel, i)
	}
	return names
}

func isCanaryName(name string) bool {
	return strings.HasPrefix(name, canaryLabel) && slices.Contains(CanaryNames(), name)
}

// isCanaryRef reports whether an object has the name of a canary or lies in a canary's namespace.
func isCanaryRef(ref kube.Ref) bool {
	if ref.Namespace == CanaryNamespace {
		return (ref.Is("", "replicationcontrollers") || ref.Is("", "pods")) && isCanaryName(ref.Name)
	}
	return isCanaryName(ref.Namespace) || ref.Is("", "namespaces") && isCanaryName(ref.Name)
}

// A CanarySet is the canaries of one run. It is not safe for concurrent use.
type CanarySet struct {
	client                     *api.Client
	run                        string
	controller, namespace, pod *bird
}

// A bird is the state of one canary.
type bird struct {
	species
	permitted bool
	// leftovers are the canaries of other runs that existed before this one's first. It is nil until then.
	leftovers      map[types.UID]bool
	current        types.UID
	sent, answered time.Time
	proof          converge.Finding
}

// NewCanarySet returns the canaries of a run. It has a pod if image is set. Nothing is created before Check.
func NewCanarySet(client *api.Client, image string) *CanarySet {
	s := &CanarySet{client: client, run: rand.Text()}
	s.controller, s.namespace = &bird{species: s.controllerSpecies()}, &bird{species: s.namespaceSpecies()}
	if image != "" {
		s.pod = &bird{species: s.podSpecies(image)}
	}
	return s
}

// Check creates the canaries that are due, removes those that were answered, and returns their findings.
func (s *CanarySet) Check(ctx context.Context, d *api.Discovery) []converge.Finding {
	findings := []converge.Finding{s.checkBird(ctx, s.controller)}
	// A namespace can only be deleted while the controller manager runs and every API answers.
	switch state := findings[0].State; {
	case state == converge.Waiting || state == converge.Failed:
	case len(d.Stale) > 0 && s.namespace.sent.IsZero():
		findings = append(findings, converge.Finding{
			Check: CheckCanaryNamespace, State: converge.Note, Component: converge.ControllerManager,
			Message:  "skipped the canary namespace, which cannot be deleted while an API is unavailable",
			Evidence: d.Stale,
		})
	default:
		findings = append(findings, s.checkBird(ctx, s.namespace))
	}
	if s.pod != nil {
		findings = append(findings, s.checkBird(ctx, s.pod))
	}
	return findings
}

func (s *CanarySet) checkBird(ctx context.Context, b *bird) converge.Finding {
	if !b.answered.IsZero() && (b.validity == 0 || time.Since(b.answered) < b.validity) {
		return b.proof
	}
	began := time.Now()
	var f converge.Finding
	_, err := wait.Until(ctx, pollInterval, pollFor, func() (_ bool, err error) {
		f, err = s.advance(ctx, b)
		return f.State != converge.Waiting || !b.sent.After(began), err
	})
	if err != nil {
		f = s.explain(b, err)
	} else if f.State == converge.Waiting && time.Since(b.sent) > b.grace {
		f.State = converge.Failed
	}
	f.Check = b.check
	if f.State == converge.OK {
		b.proof, b.answered = f, time.Now()
	}
	return f
}

// advance judges the canary of this run. It first creates it, also if a concurrent run has removed it.
func (s *CanarySet) advance(ctx context.Context, b *bird) (f converge.Finding, err error) {
	if err := s.checkPermissions(ctx, b); err != nil {
		return f, err
	}
	all, err := s.listCanaries(ctx, b)
	if err != nil {
		return f, err
	}
	var own *unstructured.Unstructured
	isOwn := func(u *unstructured.Unstructured) bool { return u.GetUID() == b.current }
	if i := slices.IndexFunc(all, isOwn); i >= 0 {
		own = all[i]
	} else if own, err = s.create(ctx, b, all); err != nil {
		return f, err
	}
	if f, err = b.judge(ctx, own); err != nil || f.State != converge.OK {
		return f, err
	}
	b.current = ""
	_ = s.remove(ctx, b, own) // Close tries again, and reports the error
	return f, nil
}

// A deniedError lists the verbs that the user lacks.
type deniedError []string

func (e deniedError) Error() string { return "permission denied: cannot " + strings.Join(e, ", ") }

// checkPermissions keeps a user who could not delete a canary from creating it.
func (s *CanarySet) checkPermissions(ctx context.Context, b *bird) error {
	if b.permitted {
		return nil
	}
	var wanted []api.Access
	for _, verb := range []string{"create", "list", "delete"} {
		a := api.Access{Verb: verb, Resource: b.typ.Resource}
		if b.typ.Namespaced {
			a.Namespace = CanaryNamespace
		}
		if verb == "delete" {
			a.Name = CanaryNames()[0]
		}
		wanted = append(wanted, a)
	}
	missing, err := s.client.Missing(ctx, wanted)
	if len(missing) == 0 {
		b.permitted = err == nil
		return err
	}
	var denied deniedError
	for _, a := range missing {
		denied = append(denied, a.String())
	}
	return denied
}

func (s *CanarySet) create(ctx context.Context, b *bird, others []*unstructured.Unstructured,
) (*unstructured.Unstructured, error) {
	if b.leftovers == nil {
		b.leftovers = map[types.UID]bool{}
		for _, u := range others {
			b.leftovers[u.GetUID()] = true
		}
	}
	// An interrupted request could still create the object after Close has searched for it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	resource := s.client.Resource(b.typ, CanaryNamespace)
	for _, name := range CanaryNames() {
		u, err := resource.Create(ctx, &unstructured.Unstructured{Object: fieldMap{
			"apiVersion": b.typ.APIVersion(), "kind": b.typ.Kind, "spec": b.spec,
			"metadata": fieldMap{"name": name, "labels": fieldMap{canaryLabel: s.run}},
		}}, metav1.CreateOptions{FieldManager: canaryLabel})
		if err == nil {
			b.current, b.sent = u.GetUID(), time.Now()
		}
		if !apierrors.IsAlreadyExists(err) {
			return u, err
		}
	}
	err := errNoCanaryName
	for _, u := range others {
		err = errors.Join(err, s.remove(ctx, b, u))
	}
	return nil, err
}

func (s *CanarySet) listObjects(ctx context.Context, t kube.Type, o api.ListOptions,
) (all []*unstructured.Unstructured, err error) {
	_, err = s.client.List(ctx, t, o, func(u *unstructured.Unstructured) error {
		all = append(all, u)
		return nil
	})
	return all, err
}

// listCanaries returns the canaries of all runs that are not being deleted.
func (s *CanarySet) listCanaries(ctx context.Context, b *bird) ([]*unstructured.Unstructured, error) {
	all, err := s.listObjects(ctx, b.typ, api.ListOptions{Namespace: CanaryNamespace, Labels: canaryLabel})
	return slices.DeleteFunc(all, func(u *unstructured.Unstructured) bool {
		return !isCanaryName(u.GetName()) || u.GetDeletionTimestamp() != nil
	}), err
}

func (s *CanarySet) remove(ctx context.Context, b *bird, u *unstructured.Unstructured) error {
	// By default, a ReplicationController gets a finalizer that only the controller manager removes.
	err := s.client.Resource(b.typ, CanaryNamespace).Delete(ctx, u.GetName(), metav1.DeleteOptions{
		Preconditions:     metav1.NewUIDPreconditions(string(u.GetUID())),
		PropagationPolicy: new(metav1.DeletePropagationBackground),
	})
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}

// explain attributes the error of a canary's request.
func (s *CanarySet) explain(b *bird, err error) converge.Finding {
	f := converge.Finding{
		State: converge.Waiting, Component: converge.APIServer, Evidence: []string{err.Error()},
		Message: "cannot create a canary " + b.typ.Kind,
		Next:    s.client.Kubectl("get", "--raw", "/readyz?verbose"),
	}
	_, denied := errors.AsType[deniedError](err)
	switch webhook := converge.FailedWebhook(err.Error()); {
	case denied, apierrors.IsForbidden(err) && strings.Contains(err.Error(), "forbidden: User "):
		f.State, f.Message, f.Evidence = converge.NotChecked, err.Error(), nil
		f.Next = s.client.Kubectl("auth", "can-i", "--list", "-n", CanaryNamespace)
	case webhook != "":
		f.State, f.Component = converge.Failed, converge.Webhook
		f.Message += ": webhook " + webhook + " does not answer"
		f.Next = converge.Env{Kubectl: s.client.Kubectl}.ListWebhooks()
	case errors.Is(err, errNoCanaryName):
		f.Component = converge.ControllerManager
		f.Next = s.client.Kubectl("get", b.typ.Resource, "-n", CanaryNamespace)
	case apierrors.IsForbidden(err), apierrors.IsInvalid(err),
		strings.Contains(err.Error(), "denied the request"):
		// A policy that works is no fault, and the leases remain as proof. A pod was asked for explicitly.
		f.State, f.Message, f.Next = converge.Note, "an admission policy rejects the canary "+b.typ.Kind, hint.Text{}
		if b == s.pod {
			f.State, f.Next = converge.NotChecked, s.client.Kubectl("describe", "namespace", CanaryNamespace)
		}
	}
	return f
}

// Close removes the canaries of this run, and those that an earlier run has left. It does so even if ctx is
// canceled.
func (s *CanarySet) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	var first error
	for _, b := range []*bird{s.controller, s.namespace, s.pod} {
		if b == nil || b.leftovers == nil {
			continue
		}
		all, err := s.listCanaries(ctx, b)
		first = cmp.Or(first, err)
		for _, u := range all {
			if u.GetLabels()[canaryLabel] == s.run || b.leftovers[u.GetUID()] {
				first = cmp.Or(first, s.remove(ctx, b, u))
			}
		}
	}
	if first != nil {
		return fail.Hint(fmt.Errorf("remove the canaries: %w", first),
			s.client.Kubectl("delete", "rc,pods,namespaces", "-n", CanaryNamespace, "-l", canaryLabel))
	}
	return nil
}

type fieldMap = map[string]any

// A species is one kind of canary.
type species struct {
	check string
	typ   kube.Type
	spec  fieldMap
	// judge reports whether the cluster has answered the canary.
	judge func(context.Context, *unstructured.Unstructured) (converge.Finding, error)
	// grace is how long the answer can take. After validity, if set, the canary is sent again.
	grace, validity time.Duration
}

func (s *CanarySet) controllerSpecies() species {
	// No pod has this label, so the controller adopts and deletes none.
	selector := fieldMap{canaryLabel: s.run + "-none"}
	return species{
		check: CheckCanaryController, typ: kube.Builtin("replicationcontrollers"),
		grace: 45 * time.Second, validity: 15 * time.Second,
		spec: fieldMap{"replicas": int64(0), "selector": selector, "template": fieldMap{
			"metadata": fieldMap{"labels": selector}, "spec": podSpec(PauseImage, "Always"),
		}},
		judge: func(_ context.Context, u *unstructured.Unstructured) (converge.Finding, error) {
			observed := kube.Map(u.Object).Int("status.observedGeneration") > 0
			return s.byControllers(observed, "observed a new ReplicationController"), nil
		},
	}
}

func (s *CanarySet) namespaceSpecies() species {
	return species{
		check: CheckCanaryNamespace, typ: kube.Builtin("namespaces"), spec: fieldMap{}, grace: 45 * time.Second,
		judge: func(ctx context.Context, u *unstructured.Unstructured) (converge.Finding, error) {
			accounts, err := s.listObjects(ctx, kube.Builtin("serviceaccounts"),
				api.ListOptions{Namespace: u.GetName(), Fields: "metadata.name=default"})
			return s.byControllers(len(accounts) > 0, "given a new namespace its default ServiceAccount"), err
		},
	}
}

func (s *CanarySet) byControllers(answered bool, deed string) converge.Finding {
	f := converge.Finding{
		State: converge.OK, Component: converge.ControllerManager,
		Message: "the controller manager has " + deed,
	}
	if !answered {
		f.State, f.Message = converge.Waiting, "the controller manager has not "+deed
		f.Next = s.client.Kubectl("describe", "lease/kube-controller-manager", "-n", "kube-system")
	}
	return f
}

func (s *CanarySet) podSpecies(image string) species {
	return species{
		check: CheckCanaryPod, typ: kube.Builtin("pods"), spec: podSpec(image, "Never"),
		grace: 2 * time.Minute, validity: 2 * time.Minute,
		judge: func(_ context.Context, u *unstructured.Unstructured) (converge.Finding, error) {
			pod := kube.Map(u.Object)
			f := converge.Judge(u, converge.Env{Kubectl: s.client.Kubectl})
			f.Object, f.Node, f.Message = kube.Ref{}, "", "canary pod: "+f.Message
			// The pod is gone by the time that the report is read.
			f.Next = s.client.Kubectl("get", "events", "-n", CanaryNamespace,
				"--field-selector=involvedObject.name="+u.GetName())
			switch phase := pod.Text("status.phase"); {
			case phase == "Running" || phase == "Succeeded":
				f = converge.Finding{
					State: converge.OK, Component: converge.Kubelet,
					Message: "a new pod was scheduled and started on " + pod.Text("spec.nodeName"),
				}
			case !f.State.Blocks():
				f.State, f.Component = converge.Waiting, converge.Scheduler
			}
			return f, nil
		},
	}
}

// podSpec satisfies the restricted Pod Security Standard, and quotas that demand limits.
func podSpec(image, restartPolicy string) fieldMap {
	return fieldMap{
		"restartPolicy": restartPolicy, "automountServiceAccountToken": false,
		"terminationGracePeriodSeconds": int64(0),
		"securityContext": fieldMap{
			"runAsNonRoot": true, "runAsUser": int64(65534),
			"seccompProfile": fieldMap{"type": "RuntimeDefault"},
		},
		"containers": []any{fieldMap{
			"name": "canary", "image": image,
			"resources": fieldMap{"limits": fieldMap{"cpu": "50m", "memory": "32Mi"}},
			"securityContext": fieldMap{
				"allowPrivilegeEscalation": false, "capabilities": fieldMap{"drop": []any{"ALL"}},
			},
		}},
	}
}
