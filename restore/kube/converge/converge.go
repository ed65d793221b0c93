package converge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// The IDs of the checks.
const (
	Check           = "converged"
	CheckNamespace  = "namespace-stuck"
	CheckAPIService = "api-service"
	CheckCSR        = "csr-pending"
	CheckVolume     = "volume"
)

// Reasons that callers act on.
const (
	NotObserved    = "NotObserved"    // the controller has not seen the current specification
	NotScheduled   = "NotScheduled"   // no scheduler has seen the pod
	ReplicaFailure = "ReplicaFailure" // the API server rejects the controller's pods
	Crashing       = "CrashLoopBackOff"
	NoNodes        = "NoNodes" // a DaemonSet has lost all its nodes
)

// An Env is what Judge cannot read from the object. The zero value is valid.
type Env struct {
	// Kubectl returns a quoted command line. The default calls kubectl without a kubeconfig.
	Kubectl func(args ...string) hint.Text
	// Resource is the plural name of the object's type. The default is derived from its kind.
	Resource string
	// LateBinding has the storage classes whose binding mode is WaitForFirstConsumer.
	LateBinding map[string]bool
}

// Command returns the kubectl command line that applies verb to an object, or to its type if it has no name.
func (e Env) Command(verb string, ref kube.Ref, flags ...string) hint.Text {
	// In TYPE/NAME, a name that begins with a dash cannot pass for a flag.
	args := append(strings.Fields(verb), strings.TrimSuffix(ref.Type()+"/"+ref.Name, "/"))
	if ref.Namespace != "" {
		args = append(args, "-n", ref.Namespace)
	}
	args = append(args, flags...)
	if e.Kubectl != nil {
		return e.Kubectl(args...)
	}
	return hint.F("{kubectl %s}", args)
}

// AdviseDeletion makes the deletion of an object the next command of a finding. If the backup has the object,
// its absence would fail in turn, so the evidence says how to accept it.
func (e Env) AdviseDeletion(f Finding, ref kube.Ref) Finding {
	f.Next = e.Command("delete", ref)
	f.Evidence = append(f.Evidence, "after deleting it, "+HowToAccept(ref))
	return f
}

// A subject is an object that is being judged.
type subject struct {
	kube.Map
	ref kube.Ref
	env Env
}

type rule struct {
	check string
	judge func(subject) Finding
}

func ruleOf(group, resource string) (rule, bool) {
	switch group + "/" + resource {
	case "/pods":
		return rule{Check, judgePod}, true
	case "/replicationcontrollers", "apps/replicasets", "apps/deployments", "apps/statefulsets",
		"apps/daemonsets":
		return rule{Check, judgeWorkload}, true
	case "batch/jobs":
		return rule{Check, judgeJob}, true
	case "/namespaces":
		return rule{CheckNamespace, judgeNamespace}, true
	case "/persistentvolumeclaims":
		return rule{CheckVolume, judgeClaim}, true
	case "/persistentvolumes":
		return rule{CheckVolume, judgeVolume}, true
	case "storage.k8s.io/volumeattachments":
		return rule{CheckVolume, judgeAttachment}, true
	case "apiregistration.k8s.io/apiservices":
		return rule{CheckAPIService, judgeAPIService}, true
	case "certificates.k8s.io/certificatesigningrequests":
		return rule{CheckCSR, judgeCSR}, true
	case "apiextensions.k8s.io/customresourcedefinitions":
		return rule{Check, func(s subject) Finding { return s.kstatus(APIServer) }}, true
	}
	if Custom(group) {
		return rule{Check, judgeCustom}, true
	}
	return rule{Check, func(subject) Finding { return done("exists") }}, false
}

// Custom reports whether an API group is not one of Kubernetes' own.
func Custom(group string) bool {
	if name, ok := strings.CutSuffix(group, ".k8s.io"); ok {
		return !slices.Contains([]string{
			"admissionregistration", "apiextensions", "apiregistration", "authentication", "authorization",
			"certificates", "coordination", "discovery", "events", "flowcontrol.apiserver",
			"internal.apiserver", "networking", "node", "rbac.authorization", "resource", "scheduling",
			"storage", "storagemigration",
		}, name)
	}
	return strings.Contains(group, ".")
}

// Judges reports whether objects of a type have a state to converge to. All others only have to exist.
func Judges(group, resource string) bool {
	_, ok := ruleOf(group, resource)
	return ok
}

// Judge returns the state of an object. It does not change u.
func Judge(u *unstructured.Unstructured, env Env) Finding {
	guess, _ := meta.UnsafeGuessKindToResource(u.GroupVersionKind())
	s := subject{Map: u.Object, env: env, ref: kube.Ref{
		Group: guess.Group, Resource: cmp.Or(env.Resource, guess.Resource),
		Namespace: u.GetNamespace(), Name: u.GetName(),
	}}
	r, _ := ruleOf(s.ref.Group, s.ref.Resource)
	if s.Text("metadata.deletionTimestamp") != "" && r.check != CheckNamespace {
		r.judge = judgeDeletion
	}
	f := r.judge(s)
	f.Check, f.Object = r.check, s.ref
	if f.Component == Kubelet {
		f.Node = s.Text("spec.nodeName")
	}
	if f.State != OK && f.Next.IsZero() {
		f.Next = env.Command("describe", s.ref)
	}
	return f.Clean()
}

// Blame attributes the finding of an owner to the component that holds up one of its dependents. An owner
// that has a cause of its own is returned unchanged.
func Blame(owner, dependent Finding) Finding {
	if !WaitsForDependents(owner) || !dependent.State.Blocks() {
		return owner
	}
	if dependent.State == Failed {
		owner.State = Failed
	}
	owner.Component, owner.Reason, owner.Next = dependent.Component, dependent.Reason, dependent.Next
	cause := dependent.Object.Type() + "/" + dependent.Object.Name + ": " + dependent.Message
	owner.Evidence = slices.Concat(owner.Evidence, []string{cause}, dependent.Evidence)
	return owner.Clean()
}

// WaitsForDependents reports whether the state of the objects that f's object owns can explain f.
func WaitsForDependents(f Finding) bool {
	return f.State.Blocks() && f.Reason != NotObserved && f.Reason != ReplicaFailure
}

func done(message string) Finding {
	return Finding{State: OK, Message: message}
}

func waiting(c Component, reason, message string, evidence ...string) Finding {
	return Finding{
		State: Waiting, Component: c, Reason: reason, Message: message, Evidence: evidence,
	}
}

func failed(c Component, reason, message string, evidence ...string) Finding {
	f := waiting(c, reason, message, evidence...)
	f.State = Failed
	return f
}

func noted(c Component, reason, message string, evidence ...string) Finding {
	f := waiting(c, reason, message, evidence...)
	f.State = Note
	return f
}

// kstatus returns the verdict of kstatus, attributed to c.
func (s subject) kstatus(c Component) Finding {
	result, err := status.Compute(&unstructured.Unstructured{Object: s.Map})
	if err != nil {
		return failed(c, unreadable, "status cannot be interpreted", err.Error())
	}
	if result.Status == status.CurrentStatus {
		return done("converged")
	}
	f := waiting(c, "", "not ready", result.Message)
	if len(result.Conditions) > 0 {
		f.Reason = result.Conditions[0].Reason
		f.Evidence[0] = cmp.Or(result.Message, f.Reason)
	}
	if result.Status == status.FailedStatus {
		f.State = Failed
	}
	return f
}

const unreadable = "UnreadableStatus"

func (s subject) unobserved(c Component) (Finding, bool) {
	want, seen := s.Int("metadata.generation"), s.Int("status.observedGeneration")
	if seen >= want {
		return Finding{}, false
	}
	return waiting(c, NotObserved, "the controller has not seen the current specification",
		fmt.Sprintf("generation %d, observedGeneration %d", want, seen)), true
}

func judgeDeletion(s subject) Finding {
	finalizers := s.Texts("metadata.finalizers")
	if len(finalizers) == 0 && s.ref.Type() == "pods" {
		return waiting(Kubelet, "Terminating", "the kubelet has not stopped the deleted pod")
	}
	f := waiting(ControllerManager, "Terminating", "deletion has not finished")
	if w := s.env.VolumeWarning(BindingOf(s.ref, s.Map), func(r kube.Ref) bool { return r == s.ref }); w != "" {
		f.Evidence = []string{w}
	}
	for _, name := range finalizers {
		f.Evidence = append(f.Evidence, "finalizer "+name)
		if name != "orphan" && name != "foregroundDeletion" && !strings.Contains(name, "kubernetes.io/") {
			f.Component = Controller
		}
	}
	return f
}

func judgeCustom(s subject) Finding {
	if s.Bool("spec.suspend") || s.Bool("spec.paused") {
		return done("suspended")
	}
	if _, counted := s.Get("status.observedGeneration").(int64); counted {
		if f, lags := s.unobserved(Controller); lags {
			return f
		}
	}
	// Some controllers keep a string in observedGeneration, which kstatus rejects.
	s.Map = maps.Clone(s.Map)
	s.Map["status"] = map[string]any{"conditions": s.Get("status.conditions")}
	f := s.kstatus(Controller)
	available := s.Condition("Available")
	switch {
	case f.Reason == unreadable:
		return done("exists; its conditions follow no convention")
	case f.State == OK && available.Status == "False" && !s.Condition("Ready").True():
		return waiting(Controller, available.Reason, "not available", available.String())
	}
	return f
}

// A State is the outcome of one check.
type State string

// The states. Waiting, Failed and NotChecked keep a cluster from counting as reconciled.
const (
	OK         State = "ok"          // there is positive evidence
	Waiting    State = "waiting"     // not yet; it may come without an operator
	Failed     State = "failed"      // an operator has to act
	NotChecked State = "not-checked" // the check cannot run, usually for lack of permission
	Note       State = "note"        // worth knowing, without effect on the verdict
	MovedOn    State = "moved-on"    // a controller has legitimately continued from the backup
)

// Blocks reports whether s keeps a cluster from counting as reconciled. An unknown state does.
func (s State) Blocks() bool { return s != OK && s != Note && s != MovedOn }

// A Component is the part of a cluster that a finding is attributed to.
type Component string

// The components.
const (
	Etcd              Component = "etcd"
	EncryptionKey     Component = "key" // for encryption at rest, or for service account tokens
	APIServer         Component = "api-server"
	Webhook           Component = "webhook"
	ControllerManager Component = "controller-manager"
	Scheduler         Component = "scheduler"
	Kubelet           Component = "kubelet"
	Storage           Component = "storage"    // a provisioner or CSI driver
	Controller        Component = "controller" // of custom resources, finalizers, aggregated APIs
	Workload          Component = "workload"   // the application or its specification
)

// A Finding is the outcome of one check of one subject.
type Finding struct {
	// Check is a stable ID in kebab case.
	Check     string    `json:"check"`
	State     State     `json:"state"`
	Component Component `json:"component,omitempty"`
	Object    kube.Ref  `json:"object,omitzero"`
	// Node is the node, or the address of the API server, that the finding is about.
	Node string `json:"node,omitempty"`
	// Reason is the cause in one word, such as CrashLoopBackOff. Unlike Message, it can be compared.
	Reason string `json:"reason,omitempty"`
	// Message is one sentence. It does not repeat Object.
	Message  string   `json:"message"`
	Evidence []string `json:"evidence,omitempty"`
	// Next is a command line that fixes the problem, or else shows more about it.
	Next hint.Text `json:"next,omitzero"`
}

// A FindingID identifies a finding from one round of checks to the next.
type FindingID struct {
	Check  string
	Object kube.Ref
	Node   string
}

// ID returns the identity of f.
func (f Finding) ID() FindingID { return FindingID{Check: f.Check, Object: f.Object, Node: f.Node} }

const (
	maxText     = 600
	maxEvidence = 12
)

// Clean returns f with its texts bounded and safe to print. They quote objects that any tenant can write.
func (f Finding) Clean() Finding {
	f.Node, f.Reason, f.Message = cleanText(f.Node), cleanText(f.Reason), cleanText(f.Message)
	f.Next = f.Next.Reword(term.Clean)
	all := f.Evidence
	f.Evidence = nil
	for i, line := range all {
		if i == maxEvidence-1 && len(all) > maxEvidence {
			f.Evidence = append(f.Evidence, "and "+term.Count(int64(len(all)-i))+" more")
			break
		}
		if line != "" {
			f.Evidence = append(f.Evidence, cleanText(line))
		}
	}
	return f
}

func cleanText(s string) string {
	if len(s) > maxText {
		s = strings.ToValidUTF8(s[:maxText-3], "") + "..."
	}
	return term.Clean(strings.Join(strings.Fields(s), " "))
}

// HowToAccept returns the advice that declares the change or deletion of an object intended. It names the
// command, because a restore that ends with the checks has no such flag.
func HowToAccept(r kube.Ref) string {
	parts := slices.DeleteFunc([]string{r.Type(), r.Namespace, r.Name},
		func(s string) bool { return s == "" })
	return "run `steward kube verify` with --accept " + term.ShellWord(strings.Join(parts, "/"))
}

// Blocking returns the findings that keep a cluster from counting as reconciled.
func Blocking(all []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f Finding) bool { return !f.State.Blocks() })
}

// SortFindings puts the worst state first. Within a state, components come before those that depend on them,
// and a component's own findings come before the objects that wait for it.
func SortFindings(all []Finding) {
	states := []State{Failed, Waiting, NotChecked, Note, MovedOn, OK}
	components := []Component{
		Etcd, EncryptionKey, APIServer, Webhook, ControllerManager, Scheduler, Kubelet,
		Storage, Controller, Workload, "",
	}
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(
			cmp.Compare(slices.Index(states, a.State), slices.Index(states, b.State)),
			cmp.Compare(slices.Index(components, a.Component), slices.Index(components, b.Component)),
			cmp.Compare(a.Object.Namespace, b.Object.Namespace),
			cmp.Compare(a.Object.Resource, b.Object.Resource),
			cmp.Compare(a.Check, b.Check),
			cmp.Compare(a.Object.Name, b.Object.Name),
			cmp.Compare(a.Node, b.Node),
		)
	})
}
