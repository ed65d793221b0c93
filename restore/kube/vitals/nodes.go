package vitals

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/version"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

const (
	checkHeartbeat = "node-heartbeat"
	checkNodeReady = "node-ready"
	checkDuplicate = "node-duplicate"
	checkVersion   = "kubelet-version"
	hostnameLabel  = "kubernetes.io/hostname"
	// maxSkew is the number of minor versions by which a kubelet can be older than an API server.
	maxSkew = 3
)

type nodeFacts struct {
	ready                                 kube.Condition
	heartbeat, version, hostname, address string
	// since is when ready got its status.
	since time.Time
	// taint is the one that the controller manager puts on a node that is not ready.
	taint string
	// machine has the identifiers that survive a change of name.
	machine []string
}

func readNode(o kube.Map) any {
	n := nodeFacts{
		ready: o.Condition("Ready"), version: o.Text("status.nodeInfo.kubeletVersion"),
		hostname: cmp.Or(o.Entry("metadata.labels", hostnameLabel), o.Text("metadata.name")),
	}
	for _, c := range o.Items("status.conditions") {
		if c.Text("type") == "Ready" {
			n.heartbeat, n.since = c.Text("lastHeartbeatTime"), c.Time("lastTransitionTime")
		}
	}
	for _, a := range o.Items("status.addresses") {
		if a.Text("type") == "InternalIP" {
			n.address = cmp.Or(n.address, a.Text("address"))
		}
	}
	for _, t := range o.Items("spec.taints") {
		key := t.Text("key")
		if key == "node.kubernetes.io/unreachable" || key == "node.kubernetes.io/not-ready" {
			n.taint = key
		}
	}
	for _, id := range [][2]string{
		{"provider ID", o.Text("spec.providerID")},
		{"system UUID", o.Text("status.nodeInfo.systemUUID")},
		{"address", n.address},
	} {
		if id[1] != "" {
			n.machine = append(n.machine, id[0]+" "+id[1])
		}
	}
	return n
}

func (c *cluster) sortedNodes() []*item {
	return slices.SortedFunc(maps.Values(c.live[typeNodes]), compareItems)
}

// onNode returns the command line that runs a command on a node.
func onNode(node *item, command string) hint.Text {
	return hint.F("{ssh -- %s sudo %s}", node.ref.Name, strings.Fields(command))
}

func (c *cluster) judgeNodes() (table []Node, findings []converge.Finding) {
	if c.unread[typeNodes] || c.unread[typeLeases] {
		return nil, nil
	}
	pods, alive := c.podsByNode(), 0
	for _, node := range c.sortedNodes() {
		facts := factsOf[nodeFacts](node)
		row := Node{
			Name: term.Clean(node.ref.Name), Ready: term.Clean(cmp.Or(facts.ready.Status, "Unknown")),
			Version: term.Clean(fmt.Sprintf("%.40s", facts.version)), Pods: len(pods[node.ref.Name]),
			Heartbeat: c.heartbeatOf(node),
		}
		if row.Heartbeat == "alive" {
			alive++
		}
		if f := c.judgeNode(node); f.State != converge.OK {
			findings = append(findings, f)
			row.RestartKubelet = f.Check == checkHeartbeat && f.State == converge.Failed
		}
		findings = append(findings, c.judgeKubelet(node, &row)...)
		table = append(table, row)
	}
	if len(table) > 0 && !slices.ContainsFunc(findings, func(f converge.Finding) bool {
		return f.Check == checkHeartbeat && f.State.Blocks()
	}) {
		f := passed(checkHeartbeat, converge.Kubelet,
			term.Counted(alive, "node renews its lease", "nodes renew their leases"))
		if alive == 0 { // a backup excuses some nodes, never all
			f.State, f.Message = converge.Waiting, "no node sends a heartbeat"
			f.Next = onNode(c.sortedNodes()[0], "journalctl -n 50 -u kubelet")
		}
		findings = append(findings, f)
	}
	return table, slices.Concat(findings, c.judgeDuplicates(), c.summarizeKubelets())
}

func (c *cluster) heartbeatOf(node *item) string {
	p := c.pulseOf(node)
	switch state, _ := c.judgePulse(p); {
	case state == converge.OK:
		return "alive"
	case !c.isWritten(p):
		return "none"
	case state == converge.Waiting:
		return "waiting"
	}
	return "stopped"
}

func (c *cluster) judgeNode(node *item) converge.Finding {
	facts := factsOf[nodeFacts](node)
	state, evidence := c.judgePulse(c.pulseOf(node))
	f := converge.Finding{
		Check: checkHeartbeat, State: state, Component: converge.Kubelet,
		Object: node.ref, Node: node.ref.Name,
		Evidence: []string{evidence, facts.ready.String()}, Next: onNode(node, "journalctl -n 50 -u kubelet"),
	}
	switch {
	case state == converge.Waiting:
		f.Message = "waiting for the kubelet's heartbeat"
	case state == converge.Failed:
		f.Message, f.Next = "the kubelet sends no heartbeat", onNode(node, "systemctl restart kubelet")
	case !facts.ready.True():
		f.Check, f.State, f.Message = checkNodeReady, converge.Waiting, "the kubelet is alive, but not ready"
		f.Next = c.env.Command("describe", node.ref)
	case facts.taint != "":
		f.Check, f.State, f.Component = checkNodeReady, converge.Waiting, converge.ControllerManager
		f.Message, f.Next = "ready, but still tainted "+facts.taint, c.env.Command("describe", node.ref)
	}
	if state != converge.OK && facts.ready.True() {
		f.Evidence[1] = "Ready=True proves nothing: a silent node stays Ready for about 70 s after a restore"
	}
	if before := c.backup.sameItem(node); before != nil && !facts.ready.True() {
		// A node that failed just before the restore point may be a victim of the incident, and must return.
		was := factsOf[nodeFacts](before)
		same := was.ready.Status == facts.ready.Status || was.ready.Status == "False"
		if same && c.backupTime.Sub(was.since) > chronicAge {
			return excuse(f)
		}
	}
	return f
}

// judgeDuplicates finds machines that have registered under a new name, and left a silent node behind.
func (c *cluster) judgeDuplicates() (findings []converge.Finding) {
	machines := map[string][]*item{}
	for _, node := range c.live[typeNodes] {
		for _, id := range factsOf[nodeFacts](node).machine {
			machines[id] = append(machines[id], node)
		}
	}
	wasReady := func(node *item) bool { return factsOf[nodeFacts](c.backup.sameItem(node)).ready.True() }
	for _, node := range c.live[typeNodes] {
		p := c.pulseOf(node)
		if p == nil || c.now.Sub(p.first) <= p.window() {
			continue
		}
		for _, id := range factsOf[nodeFacts](node).machine {
			// Clones and containers share identifiers. They come in numbers, or have run side by side.
			pair := machines[id]
			if len(pair) != 2 {
				continue
			}
			twin := pair[1-slices.Index(pair, node)]
			if c.heartbeatOf(twin) != "alive" || wasReady(node) && wasReady(twin) {
				continue
			}
			f := converge.Finding{
				Check: checkDuplicate, State: converge.Failed, Component: converge.Kubelet, Object: node.ref,
				Node: node.ref.Name, Message: "the machine has registered again as " + twin.ref.Name,
				Evidence: []string{"both nodes have " + id, "only " + twin.ref.Name + " sends a heartbeat"},
			}
			f = c.env.AdviseDeletion(f, node.ref)
			if c.judgeNode(node).State == converge.Note {
				f.State = converge.Note
			}
			findings = append(findings, f)
			break
		}
	}
	return findings
}

func (m *Monitor) checkVersions(ctx context.Context, servers []*api.Client) []converge.Finding {
	var versions []string
	for _, server := range servers {
		var answer struct{ GitVersion string }
		body, err := server.Raw(ctx, "/version")
		if err == nil {
			err = json.Unmarshal(body, &answer)
		}
		if err != nil {
			return []converge.Finding{m.unanswered(checkVersion, "get /version", err)}
		}
		versions = append(versions, answer.GitVersion)
	}
	return m.cluster.judgeVersions(versions)
}

func (c *cluster) judgeVersions(servers []string) (findings []converge.Finding) {
	var unknown []string
	for _, node := range c.sortedNodes() {
		kubelet := factsOf[nodeFacts](node).version
		problem, known := versionSkew(kubelet, servers)
		if !known {
			unknown = append(unknown, fmt.Sprintf("%s: %q", node.ref.Name, kubelet))
		}
		if problem == "" {
			continue
		}
		f := converge.Finding{
			Check: checkVersion, State: converge.Failed, Component: converge.Kubelet, Object: node.ref,
			Node: node.ref.Name, Message: problem,
			Next: c.env.Command("get", kube.Ref{Resource: typeNodes}, "-o", "wide"),
		}
		if was := factsOf[nodeFacts](c.backup.sameItem(node)).version; was != "" {
			f.Evidence = []string{"the backup has kubelet " + was}
		}
		if c.judgeNode(node).State == converge.Note { // it was down and still is
			f.State = converge.Note
		}
		findings = append(findings, f)
	}
	f := passed(checkVersion, converge.Kubelet, "all kubelets are within the supported version skew")
	if len(unknown) > 0 {
		f.State, f.Evidence = converge.Note, unknown[:min(len(unknown), 3)]
		f.Message = "cannot compare the version of " + term.Counted(len(unknown), "kubelet", "kubelets")
	} else if len(findings) > 0 || len(c.live[typeNodes]) == 0 {
		return findings
	}
	return append(findings, f)
}

// versionSkew says how a kubelet violates the version skew policy, if it does.
func versionSkew(kubelet string, servers []string) (problem string, known bool) {
	k, _ := version.ParseGeneric(kubelet)
	for _, server := range servers {
		switch s, _ := version.ParseGeneric(server); {
		case k == nil || s == nil || k.Major() != s.Major():
			return "", false
		case k.Minor() > s.Minor():
			return fmt.Sprintf("kubelet %s is newer than API server %s; upgrade the control plane",
				kubelet, server), true
		case k.Minor()+maxSkew < s.Minor():
			return fmt.Sprintf("kubelet %s is over %d minor versions older than API server %s; upgrade it",
				kubelet, maxSkew, server), true
		}
	}
	return "", true
}
