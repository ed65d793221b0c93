package vitals

import (
	"cmp"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

// The names of the types that checks refer to.
const (
	typePods        = "pods"
	typeNodes       = "nodes"
	typeServices    = "services"
	typeClaims      = "persistentvolumeclaims"
	typeVolumes     = "persistentvolumes"
	typeDaemonSets  = "daemonsets.apps"
	typeLeases      = "leases.coordination.k8s.io"
	typeSlices      = "endpointslices.discovery.k8s.io"
	typeClasses     = "storageclasses.storage.k8s.io"
	typeAttachments = "volumeattachments.storage.k8s.io"
	typeCSRs        = "certificatesigningrequests.certificates.k8s.io"
	typeCRDs        = "customresourcedefinitions.apiextensions.k8s.io"
	typeValidating  = "validatingwebhookconfigurations.admissionregistration.k8s.io"
	typeMutating    = "mutatingwebhookconfigurations.admissionregistration.k8s.io"
)

// An inventory has the summaries of objects, by the name of their type.
type inventory map[string]map[objectName]*item

type objectName struct{ namespace, name string }

func (in inventory) findItem(typ, namespace, name string) *item {
	return in[typ][objectName{namespace, name}]
}

// sameItem returns the object that has the name and the UID of it, or nil.
func (in inventory) sameItem(it *item) *item {
	other := in.findItem(it.ref.Type(), it.ref.Namespace, it.ref.Name)
	if other != nil && other.uid == it.uid {
		return other
	}
	return nil
}

func (in inventory) add(it *item) {
	typ := it.ref.Type()
	if in[typ] == nil {
		in[typ] = map[objectName]*item{}
	}
	in[typ][objectName{it.ref.Namespace, it.ref.Name}] = it
}

// An item is the summary of one version of an object. It is immutable.
type item struct {
	ref                kube.Ref
	kind, uid, version string
	// owner is the UID of the controller. For a certificate request, it names the requester and the signer.
	owner string
	// recurring reports that the owner keeps making objects like this one, as a CronJob does.
	recurring bool
	// fault is nil if the object has converged. Otherwise, changed is the last time that it made progress.
	fault   *converge.Finding
	changed time.Time
	// facts depend on the type.
	facts any
}

// factsOf returns the facts of an item, or the zero value if it is nil or of another type.
func factsOf[T any](it *item) (facts T) {
	if it != nil {
		facts, _ = it.facts.(T)
	}
	return facts
}

type podFacts struct {
	node            string
	running, static bool
	restarts        int64
	crashed         time.Time // when a container that keeps restarting last failed
}

type (
	lateBinding bool  // a storage class waits for the first consumer
	nodeCount   int64 // the nodes that a DaemonSet wants to run on
)

// factReader returns the function that extracts the facts of a type, or nil if no check needs any.
func factReader(typ string) func(kube.Map) any {
	switch typ {
	case typePods:
		return readPod
	case typeNodes:
		return readNode
	case typeVolumes, typeClaims, typeAttachments:
		return readVolumeLinks
	case typeValidating, typeMutating, typeCRDs:
		return readWebhooks
	case typeSlices:
		return readSlice
	case typeServices:
		return func(o kube.Map) any { return externalName(o.Text("spec.externalName")) }
	case typeClasses:
		return func(o kube.Map) any {
			return lateBinding(o.Text("volumeBindingMode") == "WaitForFirstConsumer")
		}
	case typeDaemonSets:
		return func(o kube.Map) any { return nodeCount(o.Int("status.desiredNumberScheduled")) }
	}
	return nil
}

func isTracked(ref kube.Ref) bool {
	return converge.Judges(ref.Group, ref.Resource) || factReader(ref.Type()) != nil
}

func summarize(ref kube.Ref, u *unstructured.Unstructured, env converge.Env) *item {
	o := kube.Map(u.Object)
	owner := o.Controller()
	it := &item{
		ref: ref, kind: u.GetKind(), uid: string(u.GetUID()), version: u.GetResourceVersion(),
		owner: owner.Text("uid"), recurring: owner.Text("kind") == "CronJob",
	}
	if ref.Type() == typeCSRs {
		it.owner, it.recurring = o.Text("spec.username")+" "+o.Text("spec.signerName"), true
	}
	if read := factReader(ref.Type()); read != nil {
		it.facts = read(o)
	}
	if converge.Judges(ref.Group, ref.Resource) {
		env.Resource = ref.Resource
		if f := converge.Judge(u, env); f.State != converge.OK {
			it.fault, it.changed = &f, lastChange(ref, o)
		}
	}
	return it
}

func lastChange(ref kube.Ref, o kube.Map) time.Time {
	last := later(o.Time("metadata.creationTimestamp"), o.Time("metadata.deletionTimestamp"))
	for _, entry := range o.Items("metadata.managedFields") {
		if entry.Text("subresource") != "status" {
			last = later(last, entry.Time("time"))
		}
	}
	// The controllers of many custom resources flip a condition with every retry.
	if !converge.Custom(ref.Group) {
		for _, c := range o.Items("status.conditions") {
			last = later(last, later(c.Time("lastTransitionTime"), c.Time("lastUpdateTime")))
		}
	}
	return last
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func readPod(o kube.Map) any {
	const looping = 3 // restarts
	p := podFacts{
		node:    o.Text("spec.nodeName"),
		running: o.Text("status.phase") == "Running" && o.Text("metadata.deletionTimestamp") == "",
		static:  o.Entry("metadata.annotations", "kubernetes.io/config.mirror") != "",
	}
	for _, c := range o.Items("status.initContainerStatuses", "status.containerStatuses") {
		p.restarts += c.Int("restartCount")
		if c.Int("restartCount") >= looping {
			p.crashed = later(p.crashed, c.Time("lastState.terminated.finishedAt"))
		}
	}
	return p
}

func compareItems(a, b *item) int {
	return cmp.Or(cmp.Compare(a.ref.Namespace, b.ref.Namespace), cmp.Compare(a.ref.Name, b.ref.Name),
		cmp.Compare(a.kind, b.kind))
}
