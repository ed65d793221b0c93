package vitals

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

const (
	nodeLeases = "kube-node-lease"
	// leaseSlack is how long a component has after its lease has run out. A leader takes 18 s to get a
	// restored lease of 15 s. A node with a lease of 40 s is judged by the controller manager after 70 s.
	leaseSlack = 30 * time.Second
)

func leaseRef(namespace, name string) kube.Ref {
	return kube.Ref{Group: "coordination.k8s.io", Resource: "leases", Namespace: namespace, Name: name}
}

// A pulse follows one lease. The holder's timestamps are compared with each other, never with a clock.
type pulse struct {
	holder, renewed string
	revision        int64
	duration        time.Duration
	// first is when the current renewal was first read, seen when it was last read. moved is the last time at
	// which a renewal was known to be recent.
	first, seen, moved time.Time
	changed            bool // between the last two readings
}

// window is how long a renewal counts as evidence. It spans at least two renewals.
func (p *pulse) window() time.Duration { return p.duration * 2 / 3 }

func (c *cluster) observeLease(ref kube.Ref, lease kube.Map) {
	p, renewed := c.leases[ref], lease.Text("spec.renewTime")
	if p == nil {
		p = &pulse{first: c.now, renewed: renewed}
		c.leases[ref] = p
	}
	p.holder = lease.Text("spec.holderIdentity")
	p.revision, _ = strconv.ParseInt(lease.Text("metadata.resourceVersion"), 10, 64)
	p.duration = time.Duration(min(max(lease.Int("spec.leaseDurationSeconds"), 15), 600)) * time.Second
	changed := renewed != p.renewed
	// After a long gap, one change can be old. Two in a row count, or slow rounds would never pass.
	if changed && (p.changed || c.now.Sub(p.seen) <= p.window()) {
		p.moved = c.now
	}
	if changed {
		p.first = c.now
	}
	p.renewed, p.seen, p.changed = renewed, c.now, changed
}

func (m *Monitor) readLeases(ctx context.Context) []converge.Finding {
	c := m.cluster
	c.now = time.Now()
	for _, namespace := range []string{nodeLeases, metav1.NamespaceSystem} {
		_, err := m.options.Client.List(ctx, kube.Builtin("leases"), api.ListOptions{Namespace: namespace},
			func(u *unstructured.Unstructured) error {
				c.observeLease(leaseRef(namespace, u.GetName()), u.Object)
				return nil
			})
		if err != nil {
			// No component can renew its lease without an API server, so grace periods begin again.
			clear(c.leases)
			c.started = time.Now()
			return []converge.Finding{m.unreadable(leaseRef("", ""), err)}
		}
	}
	c.observeNodesWithoutLease()
	maps.DeleteFunc(c.leases, func(_ kube.Ref, p *pulse) bool { return !p.seen.Equal(c.now) })
	return nil
}

// observeNodesWithoutLease takes the status of a virtual node as its lease, as the controller manager does.
func (c *cluster) observeNodesWithoutLease() {
	for _, node := range c.live[typeNodes] {
		if c.leases[leaseRef(nodeLeases, node.ref.Name)] == nil {
			c.observeLease(node.ref, kube.Map{
				"metadata": map[string]any{"resourceVersion": node.version},
				"spec": map[string]any{
					"holderIdentity": node.ref.Name, "leaseDurationSeconds": int64(60),
					"renewTime": factsOf[nodeFacts](node).heartbeat,
				},
			})
		}
	}
}

func (c *cluster) pulseOf(node *item) *pulse {
	return cmp.Or(c.leases[leaseRef(nodeLeases, node.ref.Name)], c.leases[node.ref])
}

// isWritten reports whether a lease has been written since the restore.
func (c *cluster) isWritten(p *pulse) bool { return p != nil && p.revision > c.floor }

// judgePulse returns the state of a lease, which is nil if it does not exist, and the evidence.
func (c *cluster) judgePulse(p *pulse) (converge.State, string) {
	since, grace, evidence := c.started, leaseSlack, "the lease does not exist"
	if p != nil {
		since, grace = p.first, p.duration+leaseSlack
		when := "before"
		if c.isWritten(p) {
			when = "after"
		}
		evidence = fmt.Sprintf("last renewed %s the restore, at %s (revision %d), by %s", when,
			cmp.Or(p.renewed, "an unknown time"), p.revision, cmp.Or(p.holder, "a holder that has resigned"))
	}
	switch {
	case c.isWritten(p) && p.holder != "" && c.now.Sub(p.moved) <= p.window():
		return converge.OK, evidence
	case c.now.Sub(since) <= grace:
		return converge.Waiting, evidence
	}
	return converge.Failed, evidence
}

func (c *cluster) judgeLeaders(canaries []converge.Finding) []converge.Finding {
	if c.unread[typeLeases] {
		return nil
	}
	state := func(check string) converge.State {
		i := slices.IndexFunc(canaries, func(f converge.Finding) bool { return f.Check == check })
		if i >= 0 {
			return canaries[i].State
		}
		return ""
	}
	return []converge.Finding{
		c.judgeLeader(converge.ControllerManager, state(CheckCanaryController)),
		c.judgeLeader(converge.Scheduler, state(CheckCanaryPod)),
	}
}

// judgeLeader judges a component by its lease. Without leader election, the state of its canary decides.
func (c *cluster) judgeLeader(component converge.Component, canaryState converge.State) converge.Finding {
	name := "kube-" + string(component)
	ref := leaseRef(metav1.NamespaceSystem, name)
	p := c.leases[ref]
	state, evidence := c.judgePulse(p)
	f := converge.Finding{
		Check: string(component) + "-lease", State: state, Component: component, Object: ref,
		Evidence: []string{evidence}, Next: c.logsCommand(name),
	}
	neverElected := p == nil && !c.backupTime.IsZero() &&
		c.backup.findItem(typeLeases, ref.Namespace, name) == nil
	switch {
	case state == converge.OK:
		f.Message, f.Next = name+" renews its lease", hint.Text{}
	case !c.isWritten(p) && canaryState == converge.OK:
		f.State, f.Message, f.Next = converge.OK, name+" answers its canary, without holding this lease", hint.Text{}
	case neverElected && canaryState == "":
		f.State, f.Message = converge.NotChecked, name+" has no lease, so only a pod can prove that it runs"
		f.Next = hint.F("{steward kube verify --pod-canary %s}", PauseImage)
	case state == converge.Waiting:
		f.Message = "waiting for " + name + " to renew its lease"
	default:
		f.Message = name + " is not running, or cannot reach an API server"
	}
	return f
}

// logsCommand returns the command that shows the log of a component, which is a static pod or else a unit.
func (c *cluster) logsCommand(component string) hint.Text {
	for node := range c.live[typeNodes] {
		if c.live.findItem(typePods, metav1.NamespaceSystem, component+"-"+node.name) != nil {
			return c.env.Kubectl("logs", "-n", "kube-system", "-l", "component="+component, "--prefix")
		}
	}
	return hint.F("{journalctl -n 50 -u %s}", component)
}
