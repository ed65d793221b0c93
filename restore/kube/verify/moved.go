package verify

import (
	"cmp"
	"context"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

// MoveTasks returns what is left to do in a cluster that was restored with a resolved map. A task that is
// Waiting cannot be named yet. onWorkers leads a worker to the new address of the API; "" if that has stayed.
func MoveTasks(ctx context.Context, c *api.Client, m *install.AddressMap,
) (tasks []converge.Finding, onWorkers string, err error) {
	site := NewMovedSite(c, m)
	tasks, err = site.Tasks(ctx)
	return tasks, site.WorkerCommand(), err
}

// expectMove accepts the changes that the tasks of a move make. It returns nil without a map.
func expectMove(ctx context.Context, o *Options) (*MovedSite, error) {
	if o.Map == nil {
		return nil, nil
	}
	site := NewMovedSite(o.Client, o.Map)
	err := site.ReadBackup(ctx, o.Backup)
	o.Accepted = o.Accepted.With(site.Touched()...)
	return site, err
}

// addMoveTasks replaces the advice to repair old masters, and explains silent workers.
func (c *checker) addMoveTasks(ctx context.Context, r *Result) {
	tasks, err := c.moved.Tasks(ctx)
	if err != nil {
		tasks = []converge.Finding{{
			Check: CheckMove, State: converge.Waiting, Component: converge.APIServer,
			Message: "cannot read what is left of the old site", Evidence: []string{err.Error()},
		}}
	}
	r.Findings = slices.DeleteFunc(r.Findings, func(f converge.Finding) bool {
		return slices.ContainsFunc(tasks, func(t converge.Finding) bool {
			return t.Object == kube.Ref{Resource: "nodes", Name: f.Node} && c.moved.WasMaster(f.Node)
		})
	})
	command := c.moved.WorkerCommand()
	for _, n := range r.Nodes {
		if n.Heartbeat == "none" && command != "" && !c.moved.WasMaster(n.Name) {
			tasks = append(tasks, converge.Finding{
				Check: CheckMove, State: converge.Note, Component: converge.Kubelet,
				Object: kube.Ref{Resource: "nodes", Name: n.Name}, Node: n.Name, Next: hint.Plain(command),
				Message: "its kubelet may have the old address of the API; type the next command there",
			})
		}
	}
	r.Findings = append(r.Findings, tasks...)
}

// CheckMove is that of all findings.
const CheckMove = "moved"

// A MovedSite compares a cluster with the map of its restore.
type MovedSite struct {
	client *api.Client
	// successors has the new address for each one that has left the cluster; "" for a member that is left out.
	successors map[string]string
	inUse      string // the address of a new master
	// masters are the nodes that had those addresses, by name.
	masters map[string]node
	// endpoints are the old addresses of the API, as ConfigMaps have or had them.
	endpoints []endpoint
}

// NewMovedSite returns a site that knows only the running cluster.
func NewMovedSite(client *api.Client, m *install.AddressMap) *MovedSite {
	s := &MovedSite{client: client, successors: maps.Clone(m.Hosts), masters: map[string]node{}}
	s.inUse = m.Members[0].IP
	for _, host := range m.LeftOut {
		s.successors[host] = ""
	}
	for _, host := range m.Hosts {
		delete(s.successors, host)
	}
	return s
}

// ReadBackup adds the objects of the restore point, since a person may have changed them by now.
func (s *MovedSite) ReadBackup(ctx context.Context, backup *kube.Reader) error {
	for _, ref := range append([]kube.Ref{{Resource: "nodes"}}, configMaps...) {
		types := []kube.Type{kube.Builtin(ref.Resource)}
		q := kube.Query{Types: types, Namespace: ref.Namespace, Name: ref.Name}
		for o, err := range backup.Objects(ctx, q) {
			if err != nil {
				return err
			}
			decoded, err := o.Decode()
			switch {
			case err != nil: // the comparison of objects reports it
			case ref.Name == "":
				s.addNode(readNode(decoded.Object))
			default:
				s.addConfigMap(decoded.Object)
			}
		}
	}
	return nil
}

// Touched returns the objects that the tasks change or delete.
func (s *MovedSite) Touched() (refs []kube.Ref) {
	for name := range s.masters {
		refs = append(refs, nodeRef(name))
	}
	if len(s.endpoints) > 0 {
		refs = append(refs, configMaps...)
	}
	return refs
}

// Tasks returns a finding for each task that is left, in the order in which to do them.
func (s *MovedSite) Tasks(ctx context.Context) ([]converge.Finding, error) {
	var tasks []converge.Finding
	for _, ref := range configMaps {
		o, err := s.client.Get(ctx, kube.Builtin(ref.Resource), ref.Namespace, ref.Name)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if s.addConfigMap(o.Object) {
			tasks = append(tasks, s.updateConfigMap(ref))
		}
	}
	var live []node
	_, err := s.client.List(ctx, kube.Builtin("nodes"), api.ListOptions{}, func(o *unstructured.Unstructured) error {
		n := readNode(o.Object)
		s.addNode(n)
		if s.isOld(n) || slices.Contains(slices.Collect(maps.Values(s.successors)), n.address) {
			live = append(live, n)
		}
		return nil
	})
	return append(tasks, s.nodeTasks(live)...), err
}

func moveTask(ref kube.Ref, c converge.Component, message string, command hint.Text) converge.Finding {
	return converge.Finding{
		Check: CheckMove, State: converge.Failed, Component: c, Object: ref, Message: message, Next: command,
	}
}

// configMaps are those in which kubeadm writes the address of the API.
var configMaps = []kube.Ref{
	{Resource: "configmaps", Namespace: "kube-public", Name: "cluster-info"},
	{Resource: "configmaps", Namespace: "kube-system", Name: "kubeadm-config"},
	{Resource: "configmaps", Namespace: "kube-system", Name: "kube-proxy"},
}

// endpointForm matches the settings that name the API. Its last group is the host.
var endpointForm = regexp.MustCompile(`(server: https://|controlPlaneEndpoint: )(\[[0-9A-Fa-f:.]+\]|[\w.-]+)`)

// An endpoint is a host of the API before and after the move, as a URL spells it.
type endpoint struct{ old, successor string }

// addConfigMap reports whether a ConfigMap has an old endpoint.
func (s *MovedSite) addConfigMap(o kube.Map) (outdated bool) {
	data, _, _ := unstructured.NestedStringMap(o, "data")
	for _, text := range data {
		for _, found := range endpointForm.FindAllStringSubmatch(text, -1) {
			e := endpoint{old: found[2], successor: s.successorOf(found[2])}
			if e.successor == "" {
				continue
			}
			outdated = true
			if !slices.Contains(s.endpoints, e) {
				s.endpoints = append(s.endpoints, e)
			}
		}
	}
	return outdated
}

// successorOf returns "" for a host that stays. One that was left out is followed by the API in use.
func (s *MovedSite) successorOf(host string) string {
	host = strings.ToLower(strings.Trim(host, "[]"))
	ip := net.ParseIP(host)
	if ip != nil {
		host = ip.String()
	}
	to, gone := s.successors[host]
	if gone && to == "" {
		to = s.inUse
	}
	if strings.Contains(to, ":") {
		return "[" + to + "]"
	}
	return to
}

// sedScript replaces the old endpoints. A host counts only where a URL or the setting begins, since it can be
// a word such as "master".
func (s *MovedSite) sedScript() string {
	var script []string
	for _, e := range s.endpoints {
		script = append(script,
			`s#(//|Endpoint: )`+regexp.QuoteMeta(e.old)+`([^a-z0-9.-]|$)#\1`+e.successor+`\2#g`)
	}
	slices.Sort(script)
	return strings.Join(script, "; ")
}

func (s *MovedSite) updateConfigMap(ref kube.Ref) converge.Finding {
	message := "kubeadm would use the old address of the API"
	if ref.Name == "kube-proxy" {
		message = "kube-proxy uses the old address of the API"
	}
	// In JSON, no line is folded.
	return moveTask(ref, converge.APIServer, message, hint.Join(" | ",
		s.client.Kubectl("-n", ref.Namespace, "get", "configmap", ref.Name, "-o", "json"),
		hint.F("{sed -E %s}", s.sedScript()),
		s.client.Kubectl("replace", "-f", "-"),
	))
}

// WorkerCommand leads a worker's kubelet to the new address. It is "" if the API has kept its address.
func (s *MovedSite) WorkerCommand() string {
	if len(s.endpoints) == 0 {
		return ""
	}
	edit := hint.Command{Words: []string{"sed", "-i.before-move", "-E", s.sedScript(), "/etc/kubernetes/kubelet.conf"}}
	return edit.String() + " && systemctl restart kubelet"
}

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
			f := moveTask(nodeRef(name), converge.Kubelet, "its successor at "+to+" has not registered", hint.Text{})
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
		taint := s.client.Kubectl(append([]string{"taint", "--overwrite", "node", successor.name}, old.taints...)...)
		command = hint.Join(" && ", taint, command)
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
