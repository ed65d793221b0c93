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
