package vitals

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	checkPodsKept = "pods-kept"
	// chronicAge tells an object that was stuck at the time of the backup from one that was on its way. It is
	// the default progress deadline of a Deployment, and far more than clocks differ.
	chronicAge = 10 * time.Minute
	// maxOwners bounds a chain of owners, which can be a cycle.
	maxOwners = 8
)

// A lineage finds the objects that have a state to converge to, by UID.
type lineage map[string]*item

func lineageOf(in inventory) lineage {
	l := lineage{}
	for _, items := range in {
		for _, it := range items {
			if !converge.Judges(it.ref.Group, it.ref.Resource) {
				break
			}
			l[cmp.Or(it.uid, it.ref.String())] = it
		}
	}
	return l
}

// owners returns the controller of an object, the controller of that one, and so on.
func (l lineage) owners(it *item) (chain []*item) {
	for owner := l[it.owner]; owner != nil; owner = l[owner.owner] {
		if chain = append(chain, owner); len(chain) > maxOwners {
			return nil
		}
	}
	return chain
}

// An ailment is a fault among objects that replace each other, such as the pods of one Deployment.
type ailment struct {
	family, kind, reason string
	recurring            bool
}

func (l lineage) ailmentOf(it *item, reason string) ailment {
	if reason == "NotReady" && !factsOf[podFacts](it).crashed.IsZero() {
		reason = converge.Crashing // between two crashes
	}
	a := ailment{family: it.uid, kind: it.kind, reason: reason}
	switch owner := l[it.owner]; {
	case it.recurring:
		a.family, a.recurring = it.owner, true
	case owner != nil && owner.recurring:
		a.family, a.recurring = owner.owner, true
	case owner != nil && it.ref.Type() == typePods:
		a.family = cmp.Or(l[owner.owner], owner).uid // a rollout replaces the ReplicaSet too
	}
	return a
}

// chronicFaults counts the faults of the backup that a restore cannot be expected to cure.
func (c *cluster) chronicFaults() map[ailment]int {
	l, hosts, chronic := lineageOf(c.backup), hostnames(c.backup), map[ailment]int{}
	for _, it := range l {
		f := cmp.Or(c.danglingVolume(c.backup, hosts, it), it.fault)
		crashed := factsOf[podFacts](it).crashed
		switch {
		case f != nil && (f.State == converge.Failed || c.backupTime.Sub(it.changed) > chronicAge):
			chronic[l.ailmentOf(it, f.Reason)]++
		case f != nil && !crashed.IsZero() && c.backupTime.Sub(crashed).Abs() < chronicAge:
			chronic[l.ailmentOf(it, converge.Crashing)]++
		}
	}
	return chronic
}

type ownedAilment struct {
	ailment
	owner string
}

// An attribution traces the faults of objects to their causes, for one round.
type attribution struct {
	*cluster
	lineage lineage
	chronic map[ailment]int
	// excused counts the uses of chronic by owner: during a rollout, two ReplicaSets have the same fault.
	excused map[ownedAilment]int
	// nodes has the findings of nodes that are not well, and components those of leaders and webhooks.
	nodes      map[string]converge.Finding
	components []converge.Finding
	// held has the worst finding among the dependents of an object.
	held map[*item]converge.Finding
}

// judgeObjects returns a finding for each object that has not converged, unless its owner's includes it.
func (c *cluster) judgeObjects(causes []converge.Finding) ([]Kind, []converge.Finding) {
	a := attribution{
		cluster: c, lineage: lineageOf(c.live), chronic: c.chronicFaults(), excused: map[ownedAilment]int{},
		nodes: map[string]converge.Finding{}, held: map[*item]converge.Finding{},
	}
	for _, f := range causes {
		if f.Node != "" && f.Check != checkKubeletPods {
			a.nodes[f.Node] = f
		} else if f.State.Blocks() && f.Component != converge.Kubelet {
			a.components = append(a.components, f)
		}
	}
	faults, hosts, depth := map[*item]converge.Finding{}, hostnames(c.live), map[*item]int{}
	for _, it := range a.lineage {
		f := cmp.Or(c.danglingVolume(c.live, hosts, it), c.strandedPod(it), it.fault, c.desertedDaemonSet(it))
		if f != nil {
			faults[it], depth[it] = *f, len(a.lineage.owners(it))
		}
	}
	var findings []converge.Finding
	for _, it := range slices.SortedFunc(maps.Keys(faults), func(x, y *item) int {
		return cmp.Or(depth[y]-depth[x], compareItems(x, y)) // dependents first
	}) {
		f := a.trace(it, faults[it])
		faults[it] = f
		owner := a.lineage[it.owner]
		if above, ok := faults[owner]; ok && depth[it] > 0 && converge.WaitsForDependents(above) {
			if severity(f.State) > severity(a.held[owner].State) {
				a.held[owner] = f
			}
		} else if f.State != converge.OK {
			faults[it] = c.recallFault(it, f)
			findings = append(findings, faults[it])
		}
	}
	if len(converge.Blocking(findings)) == 0 && len(c.unread) == 0 {
		findings = append(findings, passed(converge.Check, converge.Workload,
			term.Counted(len(a.lineage)-len(faults), "object has", "objects have")+" converged"))
	}
	return countKinds(a.lineage, faults), findings
}

// recallFault says so if an object had not converged in the backup either. It may have been on its way then,
// so only a person can excuse it.
func (c *cluster) recallFault(it *item, f converge.Finding) converge.Finding {
	switch before := c.backup.sameItem(it); {
	case !f.State.Blocks(), before == nil, before.fault == nil:
	case c.accepted != nil && c.accepted(it.ref):
		return excuse(f)
	default:
		f.Evidence = append(slices.Clip(f.Evidence), "already in the backup: "+before.fault.Message,
			"if that is known, "+converge.HowToAccept(it.ref))
	}
	return f
}

func severity(s converge.State) int {
	return slices.Index([]converge.State{converge.Note, converge.Waiting, converge.Failed}, s)
}

// trace returns the final finding of an object, after those of its dependents are known.
func (a *attribution) trace(it *item, f converge.Finding) converge.Finding {
	if !f.State.Blocks() {
		return f
	}
	if dependent, ok := a.held[it]; ok {
		if dependent.State.Blocks() {
			return converge.Blame(f, dependent)
		}
		// An owner that was well despite this dependent has another problem, unless the dependent flaps.
		before := a.backup.sameItem(it)
		if before == nil || before.fault != nil || dependent.Reason == converge.Crashing {
			dependent.State = converge.Waiting
			return excuse(converge.Blame(f, dependent))
		}
	}
	node, unwell := a.nodes[factsOf[podFacts](it).node]
	ailment := a.lineage.ailmentOf(it, f.Reason)
	switch {
	case unwell && node.State == converge.Note:
		return excuse(because(f, node))
	case a.chronic[ailment] > a.excused[ownedAilment{ailment, it.owner}] && f.Component != converge.Webhook:
		if !ailment.recurring { // one broken pod in the backup does not excuse ten
			a.excused[ownedAilment{ailment, it.owner}]++
		}
		f.Reason = ailment.reason
		return excuse(f)
	case ailment.recurring && f.Check == converge.Check && f.State == converge.Waiting &&
		a.backup.sameItem(it) == nil:
		f.State = converge.OK // a CronJob always has something that is just starting
		return f
	case ailment.recurring && f.Reason == "JobFailed":
		f.State = converge.Note // its next tick tries again
		return f
	case unwell && f.State == converge.Waiting:
		return because(f, node)
	}
	for _, cause := range a.components {
		if explains(cause, f) {
			return because(f, cause)
		}
	}
	return f
}

// explains reports whether the fault of a leader or webhook is the reason for an object's.
func explains(cause, f converge.Finding) bool {
	if cause.Component != f.Component {
		return false
	}
	if f.Component == converge.Webhook {
		name := converge.FailedWebhook(strings.Join(f.Evidence, " "))
		return strings.HasPrefix(cause.Message, "webhook "+name+" ")
	}
	return f.State == converge.Waiting
}

// because attributes f to the component of cause.
func because(f, cause converge.Finding) converge.Finding {
	if cause.State == converge.Failed {
		f.State = converge.Failed
	}
	f.Component, f.Next = cause.Component, cause.Next
	f.Evidence = append(slices.Clip(f.Evidence), strings.TrimPrefix(cause.Node+": "+cause.Message, ": "))
	return f
}

// strandedPod finds a pod that still claims to run on a node that has been deleted.
func (c *cluster) strandedPod(it *item) *converge.Finding {
	p := factsOf[podFacts](it)
	if !p.running || c.unread[typeNodes] || c.live.findItem(typeNodes, "", p.node) != nil {
		return nil
	}
	return &converge.Finding{
		Check: converge.Check, State: converge.Waiting, Component: converge.ControllerManager, Object: it.ref,
		Reason: "NodeMissing", Message: "shown as running on node " + p.node + ", which does not exist",
		Evidence: []string{"the controller manager removes such a pod after about a minute"},
		Next:     c.env.Command("describe", it.ref),
	}
}

// desertedDaemonSet finds a DaemonSet that has no nodes any more. Its own status cannot tell it from one that
// is meant for other hardware.
func (c *cluster) desertedDaemonSet(it *item) *converge.Finding {
	if now, ok := it.facts.(nodeCount); !ok || now > 0 {
		return nil
	}
	was := factsOf[nodeCount](c.backup.sameItem(it))
	if was == 0 {
		return nil
	}
	return &converge.Finding{
		Check: converge.Check, State: converge.Waiting, Component: converge.Kubelet, Object: it.ref,
		Reason: converge.NoNodes, Message: "no node qualifies for its pods",
		Evidence: []string{fmt.Sprintf("desiredNumberScheduled is 0, and %d in the backup", was)},
		Next:     c.env.Command("describe", it.ref),
	}
}

func countKinds(all lineage, faults map[*item]converge.Finding) []Kind {
	kinds := map[string]Kind{}
	for _, it := range all {
		k := kinds[it.kind]
		k.Kind = term.Clean(it.kind)
		switch faults[it].State {
		case converge.Failed:
			k.Failed++
		case converge.Waiting:
			k.Waiting++
		default:
			k.Done++
		}
		kinds[it.kind] = k
	}
	return slices.SortedFunc(maps.Values(kinds), func(a, b Kind) int { return cmp.Compare(a.Kind, b.Kind) })
}

// countPods measures the downtime of applications. Static pods restart with every restore, and do not count.
func (c *cluster) countPods() (n Pods, findings []converge.Finding) {
	if c.unread[typePods] {
		return n, nil
	}
	f := passed(checkPodsKept, converge.Workload, "")
	for name, before := range c.backup[typePods] {
		now := c.live[typePods][name]
		switch was, is := factsOf[podFacts](before), factsOf[podFacts](now); {
		case !was.running || was.static:
		case now == nil:
			n.Gone++
		case now.uid != before.uid:
			n.Replaced++
			f.Evidence = append(f.Evidence, before.ref.String()+": new UID")
		case is.restarts != was.restarts:
			n.Restarted++
			f.Evidence = append(f.Evidence,
				fmt.Sprintf("%s: restart count %d, was %d", before.ref, is.restarts, was.restarts))
		default:
			n.Kept++
		}
	}
	if n == (Pods{}) {
		return n, nil
	}
	f.Message = term.Counted(n.Kept, "pod", "pods") + " kept UID and restart count, " +
		term.Count(int64(n.Replaced+n.Restarted)) + " did not"
	if n.Gone > 0 {
		f.Message += ", " + term.Counted(n.Gone, "is", "are") + " gone"
	}
	if n != (Pods{Kept: n.Kept}) {
		f.State = converge.Note
		slices.Sort(f.Evidence)
	}
	return n, []converge.Finding{f}
}

// volumeLinks are the objects that a volume, a claim or an attachment depends on.
type volumeLinks struct {
	volume, node string
	claim        objectName
	claimUID     string
	hosts        []string // a local volume needs one of them
}

func readVolumeLinks(o kube.Map) any {
	l := volumeLinks{
		volume: cmp.Or(o.Text("spec.source.persistentVolumeName"), o.Text("spec.volumeName")),
		node:   o.Text("spec.nodeName"),
	}
	if o.Text("status.phase") == "Bound" {
		l.claim = objectName{o.Text("spec.claimRef.namespace"), o.Text("spec.claimRef.name")}
		l.claimUID = o.Text("spec.claimRef.uid")
	}
	for _, alternative := range o.Items("spec.nodeAffinity.required.nodeSelectorTerms") {
		expressions := alternative.Items("matchExpressions")
		i := slices.IndexFunc(expressions, func(e kube.Map) bool {
			return e.Text("key") == hostnameLabel && e.Text("operator") == "In"
		})
		if i < 0 { // any node can qualify
			l.hosts = nil
			break
		}
		l.hosts = append(l.hosts, expressions[i].Texts("values")...)
	}
	return l
}

func hostnames(in inventory) map[string]bool {
	hosts := map[string]bool{}
	for _, node := range in[typeNodes] {
		hosts[factsOf[nodeFacts](node).hostname] = true
	}
	return hosts
}

// danglingVolume returns a finding if a volume, claim or attachment refers to an object that in lacks.
func (c *cluster) danglingVolume(in inventory, hosts map[string]bool, it *item) *converge.Finding {
	l, ok := it.facts.(volumeLinks)
	if !ok || c.unread[typeNodes] || c.unread[typeVolumes] || c.unread[typeClaims] {
		return nil
	}
	f := converge.Finding{
		Check: converge.CheckVolume, State: converge.Failed, Component: converge.Storage, Object: it.ref,
	}
	verb := "describe"
	switch claim := in[typeClaims][l.claim]; {
	case l.node != "" && in.findItem(typeNodes, "", l.node) == nil:
		f.Reason, verb = "NodeMissing", "delete"
		f.Message = "attached to node " + l.node + ", which does not exist"
		f.Evidence = []string{"deleting the attachment detaches the volume; check that the machine is gone"}
	case l.volume != "" && in.findItem(typeVolumes, "", l.volume) == nil:
		f.Reason, f.Message = "VolumeMissing", "refers to volume "+l.volume+", which does not exist"
	case l.claimUID != "" && (claim == nil || claim.uid != l.claimUID):
		f.Reason = "ClaimMissing"
		f.Message = "bound to claim " + l.claim.namespace + "/" + l.claim.name + ", which was deleted"
	case len(l.hosts) > 0 && !slices.ContainsFunc(l.hosts, func(h string) bool { return hosts[h] }):
		f.Reason = "NodeMissing"
		f.Message = "its data is on node " + strings.Join(l.hosts, " or ") + ", which does not exist"
	default:
		return nil
	}
	f.Next = c.env.Command(verb, it.ref)
	return &f
}
