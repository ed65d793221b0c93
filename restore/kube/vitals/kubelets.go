package vitals

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	checkKubeletPods = "kubelet-pods"
	parallelKubelets = 32
	readOnlyPort     = 10255
	maxPodList       = 16 << 20
	kubeletAttempts  = 3
	proxyTimeout     = 5 * time.Second
	portTimeout      = 2 * time.Second
	// inspectionBudget is the time after which a round leaves the remaining kubelets to the next one.
	inspectionBudget = 2 * time.Second
	// relistGrace covers the longest backoff of a kubelet whose watch has broken.
	relistGrace = 70 * time.Second
)

// A kubeletView is the difference between a kubelet's pods and those that the API has for its node.
type kubeletView struct {
	err      error // why the kubelet has never answered
	attempts int   // that have failed
	// orphans are known only to the kubelet, unknown only to the API. Both map UIDs to names.
	orphans, unknown map[string]string
	first, last      time.Time
}

func (v *kubeletView) differs() bool { return v != nil && len(v.orphans)+len(v.unknown) > 0 }

func (c *cluster) podsByNode() map[string][]*item {
	pods := map[string][]*item{}
	for _, pod := range c.live[typePods] {
		node := factsOf[podFacts](pod).node
		pods[node] = append(pods[node], pod)
	}
	return pods
}

// dueKubelets returns the nodes to ask: first those that have been heard from since the restore and have not
// answered yet, then those that differed, longest ago first.
func (c *cluster) dueKubelets() (unasked, differing []*item) {
	silent := 0
	for _, node := range c.live[typeNodes] {
		switch v := c.kubelets[node.ref.Name]; {
		case v.differs():
			differing = append(differing, node)
		case v == nil && c.isWritten(c.pulseOf(node)):
			unasked = append(unasked, node)
		case v != nil && v.err != nil:
			if silent++; v.attempts < kubeletAttempts {
				unasked = append(unasked, node)
			}
		}
	}
	slices.SortFunc(differing, func(a, b *item) int {
		return c.kubelets[a.ref.Name].last.Compare(c.kubelets[b.ref.Name].last)
	})
	// Behind a firewall, thousands of timeouts would take longer than the restore.
	if silent >= parallelKubelets && silent > len(c.kubelets)/2 {
		unasked = nil
	}
	return unasked, differing
}

func (m *Monitor) inspectKubelets(ctx context.Context) {
	c := m.cluster
	if c.unread[typePods] {
		return
	}
	pods, start := c.podsByNode(), time.Now()
	for batch := range slices.Chunk(slices.Concat(c.dueKubelets()), parallelKubelets) {
		running, errs := make([]map[string]string, len(batch)), make([]error, len(batch))
		var wg sync.WaitGroup
		for i, node := range batch {
			wg.Go(func() { running[i], errs[i] = m.askKubelet(ctx, node) })
		}
		wg.Wait()
		if ctx.Err() != nil {
			return
		}
		for i, node := range batch {
			c.observeKubelet(node.ref.Name, pods[node.ref.Name], running[i], errs[i])
		}
		if time.Since(start) > inspectionBudget {
			return
		}
	}
}

func (c *cluster) observeKubelet(node string, pods []*item, running map[string]string, err error) {
	before := c.kubelets[node]
	if err != nil { // a difference stands until the kubelet says otherwise
		v := cmp.Or(before, &kubeletView{err: err})
		v.last, v.attempts, c.kubelets[node] = c.now, v.attempts+1, v
		return
	}
	v := &kubeletView{orphans: running, unknown: map[string]string{}, first: c.now, last: c.now}
	for _, pod := range pods {
		if p := factsOf[podFacts](pod); p.running && !p.static && running[pod.uid] == "" {
			v.unknown[pod.uid] = pod.ref.Namespace + "/" + pod.ref.Name
		}
		delete(v.orphans, pod.uid)
	}
	// The two lists are not of the same moment. On a busy node, only a difference that lasts is one.
	if before != nil && before.err == nil {
		v.first = before.first
		maps.DeleteFunc(v.orphans, func(uid, _ string) bool { return before.orphans[uid] == "" })
		maps.DeleteFunc(v.unknown, func(uid, _ string) bool { return before.unknown[uid] == "" })
	}
	if !v.differs() {
		v.orphans, v.unknown = nil, nil
	}
	c.kubelets[node] = v
}

// askKubelet returns the names of the pods that a kubelet has from the API, by UID.
func (m *Monitor) askKubelet(ctx context.Context, node *item) (map[string]string, error) {
	proxied, cancel := context.WithTimeout(ctx, proxyTimeout)
	defer cancel()
	body, err := m.options.Client.Raw(proxied, "/api/v1/nodes/"+url.PathEscape(node.ref.Name)+"/proxy/pods")
	if err != nil {
		var portErr error
		if body, portErr = askReadOnlyPort(ctx, factsOf[nodeFacts](node).address); portErr != nil {
			return nil, fmt.Errorf("get nodes/proxy: %w; read-only port: %w", err, portErr)
		}
	}
	return parseKubeletPods(body)
}

// askReadOnlyPort sends no credentials and follows no redirect, because a node chooses its own address.
func askReadOnlyPort(ctx context.Context, address string) ([]byte, error) {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return nil, errors.New("the node has no internal IP address")
	}
	ctx, cancel := context.WithTimeout(ctx, portTimeout)
	defer cancel()
	target := url.URL{Scheme: "http", Host: netip.AddrPortFrom(ip, readOnlyPort).String(), Path: "/pods"}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return nil, err
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	return io.ReadAll(io.LimitReader(res.Body, maxPodList))
}

func parseKubeletPods(body []byte) (map[string]string, error) {
	var list struct {
		Kind  string
		Items []*struct {
			Metadata *struct {
				Namespace, Name, UID string
				Annotations          map[string]string
			}
		}
	}
	if len(body) > maxPodList || json.Unmarshal(body, &list) != nil || list.Kind != "PodList" {
		return nil, errors.New("the kubelet's answer is not a list of pods")
	}
	pods := map[string]string{}
	for _, pod := range list.Items {
		if pod == nil || pod.Metadata == nil {
			continue
		}
		o := pod.Metadata
		source := o.Annotations["kubernetes.io/config.source"]
		ref := kube.Ref{Resource: typePods, Namespace: o.Namespace, Name: o.Name}
		if source != "file" && source != "http" && !IsCanary(ref) {
			pods[o.UID] = o.Namespace + "/" + o.Name
		}
	}
	return pods, nil
}

// judgeKubelet completes the row of a node, and returns a finding if its kubelet disagrees with the API.
func (c *cluster) judgeKubelet(node *item, row *Node) []converge.Finding {
	v := c.kubelets[node.ref.Name]
	row.Inspected = v != nil && v.err == nil
	if !v.differs() {
		return nil
	}
	row.Orphans = len(v.orphans)
	f := converge.Finding{
		Check: checkKubeletPods, State: converge.Waiting, Component: converge.Kubelet, Object: node.ref,
		Node: node.ref.Name, Next: onNode(node, "systemctl restart kubelet"),
		Message: "the kubelet and the API disagree about " +
			term.Counted(len(v.orphans)+len(v.unknown), "pod", "pods"),
	}
	for _, name := range slices.Sorted(maps.Values(v.orphans)) {
		f.Evidence = append(f.Evidence, "orphaned: the kubelet runs "+name+", which the API does not know")
	}
	for _, name := range slices.Sorted(maps.Values(v.unknown)) {
		f.Evidence = append(f.Evidence, "the API shows "+name+" as running, but the kubelet does not have it")
	}
	if v.last.Sub(v.first) > relistGrace {
		f.State, row.RestartKubelet = converge.Failed, true
	}
	return []converge.Finding{f}
}

// summarizeKubelets says how far the search for orphaned pods has reached.
func (c *cluster) summarizeKubelets() []converge.Finding {
	f := passed(checkKubeletPods, converge.Kubelet, "every kubelet runs the pods that the API has for it")
	missed := 0
	for _, node := range c.sortedNodes() {
		v := c.kubelets[node.ref.Name]
		if v == nil || v.err != nil {
			missed++
		}
		if v != nil && v.err != nil && f.Evidence == nil {
			f.Evidence, f.Next = []string{node.ref.Name + ": " + v.err.Error()}, onNode(node, "crictl pods")
		}
	}
	switch unasked, differing := c.dueKubelets(); {
	case len(unasked) > 0 && !c.unread[typePods]:
		f.State = converge.Waiting
		f.Message = "asking " + term.Counted(len(unasked), "kubelet for its pods", "kubelets for their pods")
		f.Evidence, f.Next = nil, c.env.Command("get", kube.Ref{Resource: typeNodes})
	case missed > 0:
		f.State = converge.Note
		f.Message = "orphaned pods cannot be ruled out on " +
			term.Counted(missed, "node whose kubelet is", "nodes whose kubelets are") + " unreachable"
	case len(differing) > 0, len(c.live[typeNodes]) == 0:
		return nil
	}
	return []converge.Finding{f}
}
