package verify

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const rolePrefix = "node-role.kubernetes.io/"

// A node has its labels and taints as kubectl takes them.
type node struct {
	name, address  string
	labels, taints []string
}

func nodeRef(name string) kube.Ref { return kube.Ref{Resource: "nodes", Name: name} }

// isAutomatic reports whether Kubernetes or a cloud sets a label or taint, from what is true of a machine.
func isAutomatic(key string) bool {
	domain, _, _ := strings.Cut(key, "/")
	return !strings.HasPrefix(key, rolePrefix) && key != "node.kubernetes.io/exclude-from-external-load-balancers" &&
		(domain == "kubernetes.io" || strings.HasSuffix(domain, ".kubernetes.io"))
}

func readNode(o kube.Map) node {
	n := node{name: o.Text("metadata.name")}
	for _, a := range o.Items("status.addresses") {
		if a.Text("type") == "InternalIP" {
			n.address = cmp.Or(n.address, a.Text("address"))
		}
	}
	labels, _, _ := unstructured.NestedStringMap(o, "metadata", "labels")
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if !isAutomatic(key) {
			n.labels = append(n.labels, key+"="+labels[key])
		}
	}
	for _, t := range o.Items("spec.taints") {
		if !isAutomatic(t.Text("key")) {
			n.taints = append(n.taints, strings.TrimSuffix(t.Text("key")+"="+t.Text("value"), "=")+":"+t.Text("effect"))
		}
	}
	return n
}

func (s *MovedSite) isOld(n node) bool {
	_, old := s.successors[n.address]
	return old
}

// addNode keeps the first sight of an old master, which is the backup's.
func (s *MovedSite) addNode(n node) {
	_, known := s.masters[n.name]
	if !known && s.isOld(n) {
		s.masters[n.name] = n
	}
}

// nodeTasks judges the running cluster's nodes at old and new addresses.
func (s *MovedSite) nodeTasks(live []node) (tasks []converge.Finding) {
	for _, name := range slices.Sorted(maps.Keys(s.masters)) {
		old := s.masters[name]
		to := s.successors[old.address]
		i := slices.IndexFunc(live, func(n node) bool { return n.address == to })
		if to != "" && i < 0 {
			// If the machine has kept its name, this very node gets the new address, and must not be deleted.
			f := moveTask(nodeRef(name), converge.Kubelet, "its successor at "+to+" has not registered", "")
			f.State = converge.Waiting
			tasks = append(tasks, f)
			continue
		}
		if to != "" {
			tasks = append(tasks, s.passOn(old, live[i])...)
		}
		if slices.ContainsFunc(live, func(n node) bool { return n.name == name && s.isOld(n) }) {
			tasks = append(tasks, moveTask(nodeRef(name), converge.Kubelet,
				"this master is of the old site", s.client.Kubectl("delete", "node", name)))
		}
	}
	return tasks
}

// passOn gives a new master the labels and taints of the old one. One that has a role was set up by somebody,
// who may have meant it to differ.
func (s *MovedSite) passOn(old, successor node) []converge.Finding {
	isRole := func(label string) bool { return strings.HasPrefix(label, rolePrefix) }
	if !slices.ContainsFunc(old.labels, isRole) || slices.ContainsFunc(successor.labels, isRole) {
		return nil
	}
	// The role comes last, so that a command which has failed half way is advised again.
	command := s.client.Kubectl(append([]string{"label", "--overwrite", "node", successor.name}, old.labels...)...)
	if len(old.taints) > 0 {
		command = s.client.Kubectl(append([]string{"taint", "--overwrite", "node", successor.name}, old.taints...)...) +
			" && " + command
	}
	return []converge.Finding{
		moveTask(nodeRef(successor.name), converge.Kubelet, "it lacks the labels and taints of "+old.name, command),
	}
}

// WasMaster reports whether a node had an address of the old site.
func (s *MovedSite) WasMaster(name string) bool {
	_, known := s.masters[name]
	return known
}
