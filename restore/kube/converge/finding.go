package converge

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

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
