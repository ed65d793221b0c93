package vitals

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	bump     = 1000
	recently = "2026-01-01T11:59:00Z"

	ready         = `phase: Running, conditions: [{type: Ready, status: "True"}]`
	unready       = `phase: Running`
	crashing      = `phase: Running, containerStatuses: [{state: {waiting: {reason: CrashLoopBackOff}}}]`
	unschedulable = `conditions: [{type: PodScheduled, status: "False"}]`
	flapping      = `, containerStatuses: [{restartCount: 9, lastState: {terminated: {finishedAt: "` +
		recently + `"}}}]`
)

type list = []string

// object returns an object whose UID is its name. typ is "apiVersion Kind", and owner "Kind/name" or "".
func object(typ, name, owner, rest string) string {
	version, kind, _ := strings.Cut(typ, " ")
	if ownerKind, uid, ok := strings.Cut(owner, "/"); ok {
		owner = fmt.Sprintf("{controller: true, kind: %s, uid: %s}", ownerKind, uid)
	}
	return fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: %s, uid: %[3]s, creationTimestamp: %q, "+
		"ownerReferences: [%s]}\n%s", version, kind, name, recently, owner, rest)
}

func old(object string) string { return strings.ReplaceAll(object, recently, "2025-01-01T00:00:00Z") }

func pod(name, owner, node, status string) string {
	return object("v1 Pod", name, owner, fmt.Sprintf("spec: {nodeName: %q}\nstatus: {%s}", node, status))
}

func node(name, ready, machine string) string {
	return object("v1 Node", name, "",
		fmt.Sprintf("spec: {providerID: %q}\nstatus: {conditions: [{type: Ready, status: %q}]}",
			machine, ready))
}

// web returns a Deployment that lacks ready pods, with a pod for each status.
func web(node string, statuses ...string) list {
	all := list{
		object("apps/v1 Deployment", "web", "", "status: {replicas: 1, updatedReplicas: 1}"),
		object("apps/v1 ReplicaSet", "rs", "Deployment/web", "status: {replicas: 1}"),
	}
	for i, status := range statuses {
		all = append(all, pod(fmt.Sprint("p", i), "ReplicaSet/rs", node, status))
	}
	return all
}

func tick(name, status string) list {
	return list{
		object("batch/v1 Job", name, "CronJob/tick", "status: {startTime: now, active: 1}"),
		pod(name+"-p", "Job/"+name, "n1", status),
	}
}

// restored returns a cluster that has the node n1 and the objects.
func restored(backup, live list) *cluster {
	c := newCluster(converge.Env{}, bump, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	c.backupTime = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	fill := func(in inventory, documents list) {
		documents = append(list{node("n1", "True", "")}, documents...)
		for _, u := range kubetest.Parse(strings.Join(documents, "\n---\n")) {
			r, _ := meta.UnsafeGuessKindToResource(u.GroupVersionKind())
			in.add(summarize(kube.Ref{Group: r.Group, Resource: r.Resource, Name: u.GetName()}, u, c.env))
		}
	}
	fill(c.backup, backup)
	fill(c.live, live)
	return c
}

func lease(revision int, renewed any) kube.Map {
	return kube.Map{
		"metadata": map[string]any{"resourceVersion": fmt.Sprint(revision)},
		"spec":     map[string]any{"holderIdentity": "holder", "renewTime": fmt.Sprint(renewed)},
	}
}

// elapse lets 100 s pass, in which all components but one renew their leases.
func elapse(c *cluster, dead string) {
	refs := []kube.Ref{
		leaseRef("kube-system", "kube-scheduler"), leaseRef("kube-system", "kube-controller-manager"),
	}
	for n := range c.live[typeNodes] {
		refs = append(refs, leaseRef(nodeLeases, n.name))
		c.kubelets[n.name] = &kubeletView{}
	}
	for i := range 10 {
		c.now = c.now.Add(10 * time.Second)
		for _, ref := range refs {
			if ref.Name == dead {
				c.observeLease(ref, lease(1, 0))
			} else {
				c.observeLease(ref, lease(bump+i, i))
			}
		}
	}
}

// brief lists the findings about objects that are not ok.
func brief(all []converge.Finding) string {
	var lines list
	for _, f := range all {
		if f.State != converge.OK && f.Object.Name != "" {
			lines = append(lines, fmt.Sprint(f.Object.Name, " ", f.State, " ", f.Component))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

type scene struct {
	name         string
	backup, live list
	dead, want   string
}

func play(t *testing.T, scenes []scene) {
	for _, s := range scenes {
		t.Run(s.name, func(t *testing.T) {
			c := restored(s.backup, s.live)
			elapse(c, s.dead)
			if all := c.judge(nil, nil).Findings; brief(all) != s.want {
				t.Errorf("got %q, want %q\n%+v", brief(all), s.want, all)
			}
		})
	}
}

func TestOnlyKnownFaultsCanBeAccepted(t *testing.T) {
	for _, known := range []bool{true, false} {
		c := restored(map[bool]list{true: web("n1", unready)}[known], web("n1", unready))
		elapse(c, "")
		got := converge.Blocking(c.judge(nil, nil).Findings)
		if len(got) != 1 || strings.Contains(fmt.Sprint(got), "--accept deployments.apps/web") != known {
			t.Errorf("known %v: %+v", known, got)
		}
		c.accepted = func(r kube.Ref) bool { return r.Name == "web" }
		if got := converge.Blocking(c.judge(nil, nil).Findings); len(got) == 0 != known {
			t.Errorf("known %v, and accepted: %+v", known, got)
		}
	}
}

func TestAttribution(t *testing.T) {
	daemons := func(n int) list {
		return list{object("apps/v1 DaemonSet", "ds", "", fmt.Sprintf(
			"spec: {updateStrategy: {type: OnDelete}}\n"+
				"status: {desiredNumberScheduled: %d, currentNumberScheduled: %[1]d, numberReady: %[1]d}",
			n))}
	}
	const manager, scheduler = "kube-controller-manager", "kube-scheduler"
	cycle := list{pod("a", "Pod/b", "n1", crashing), pod("b", "Pod/a", "n1", crashing)}
	play(t, []scene{
		{"steady", nil, nil, "", ""},
		{"steady but dead", nil, nil, manager, manager + " failed controller-manager"},
		{"no scheduler", nil, web("", ""), scheduler, scheduler + " failed scheduler; web failed scheduler"},
		{"about to be scheduled", nil, web("", ""), "", "web waiting scheduler"},
		{"unschedulable", nil, web("", "", unschedulable), "", "web failed scheduler"},
		{"no kubelet", nil, web("n1", unready), "n1", "n1 failed kubelet; web failed kubelet"},
		{"slow application", nil, web("n1", unready), "", "web waiting workload"},
		{"pod of a deleted node", nil, list{pod("p", "", "gone", ready)}, "", "p waiting controller-manager"},
		{"DaemonSet lost its nodes", daemons(2), daemons(0), "", "ds waiting kubelet"},
		{"DaemonSet never had nodes", daemons(0), daemons(0), "", ""},
		{"owners in a cycle", nil, cycle, "", "a failed workload; b failed workload"},
		{"new tick starts", nil, tick("j", ""), "", ""},
		{"restored tick hangs", tick("j", ""), tick("j", ""), "", "j-p waiting kubelet"},
		{"new tick crashes", nil, tick("j", crashing), "", "j-p failed workload"},
	})
}

func TestFaultsOfTheBackup(t *testing.T) {
	crash, starting := web("n1", crashing), web("n1", unready)
	stuck := list{old(pod("p", "", "n1", unready))}
	down := append(web("n2", unready), node("n2", "Unknown", ""))
	justDown := append(web("n2", unready),
		strings.Replace(node("n2", "Unknown", ""), "type:", "lastTransitionTime: '"+recently+"', type:", 1))
	unplaced := web("", unschedulable)
	restarted := append(web("", unschedulable), pod("q", "ReplicaSet/new", "", unschedulable),
		object("apps/v1 ReplicaSet", "new", "Deployment/web", "status: {replicas: 1}"))
	database := func(ready string) list {
		return list{
			object("a.io/v1 Database", "db", "",
				`status: {conditions: [{type: Ready, status: "`+ready+`"}]}`),
			pod("p", "Database/db", "", unschedulable),
		}
	}
	csr := func(name, user string) string {
		return object("certificates.k8s.io/v1 CertificateSigningRequest", name, "",
			"spec: {signerName: kubernetes.io/kubelet-serving, username: "+user+"}")
	}
	play(t, []scene{
		{"same crash", crash, crash, "", "web note workload"},
		{"new crash", starting, crash, "", "web failed workload"},
		{"more crashes", crash, web("n1", crashing, crashing), "", "web failed workload"},
		{"another fault", crash, web("", unschedulable), "", "web failed scheduler"},
		{"between crashes", web("n1", unready+flapping), crash, "", "web note workload"},
		{"was ready again", web("n1", ready+flapping), crash, "", "web failed workload"},
		{"rollout restart", unplaced, restarted, "", "web note scheduler"},
		{"node has just failed", justDown, justDown, "n2", "n2 failed kubelet; web failed kubelet"},
		{"a rollout must finish", starting, starting, "", "web waiting workload"},
		{"never got ready", stuck, stuck, "", "p note workload"},
		{"node was down", down, down, "n2", "n2 note kubelet; web note kubelet"},
		{"every tick crashes", tick("i", crashing), tick("j", crashing), "", "j-p note workload"},
		{"owner was well", database("True"), database("False"), "", "db waiting controller"},
		{
			"requests were never approved",
			list{old(csr("a", "n1"))},
			list{csr("b", "n1"), csr("c", "n2")},
			"", "b note kubelet; c waiting kubelet",
		},
	})
}

func TestDanglingVolumes(t *testing.T) {
	volume := func(spec string) list {
		return list{object("v1 PersistentVolume", "pv", "", "status: {phase: Bound}\nspec: {"+spec+"}")}
	}
	local := func(host string) list {
		return volume("nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: " +
			"[{key: kubernetes.io/hostname, operator: In, values: [" + host + "]}]}]}}")
	}
	claim := object("v1 PersistentVolumeClaim", "c", "", "spec: {volumeName: pv}\nstatus: {phase: Bound}")
	play(t, []scene{
		{"bound", nil, append(volume("claimRef: {name: c, uid: c}"), claim), "", ""},
		{"new claim", nil, append(volume("claimRef: {name: c, uid: b}"), claim), "", "pv failed storage"},
		{"volume gone", nil, list{claim}, "", "c failed storage"},
		{"local", nil, local("n1"), "", ""},
		{"node gone", append(local("n2"), node("n2", "True", "")), local("n2"), "", "pv failed storage"},
		{"node long gone", local("n2"), local("n2"), "", "pv note storage"},
	})
}

func TestCountPods(t *testing.T) {
	running := func(name string) string { return pod(name, "", "n1", ready) }
	static := strings.Replace(running("s"), "uid:", "annotations: {kubernetes.io/config.mirror: x}, uid:", 1)
	completed := pod("e", "", "n1", "phase: Succeeded")
	replaced := strings.Replace(running("b"), "uid: b", "uid: z", 1)
	got, findings := restored(
		list{running("a"), running("b"), running("c"), running("d"), static, completed},
		list{running("a"), replaced, pod("c", "", "n1", ready+flapping)},
	).countPods()
	if got != (Pods{1, 1, 1, 1}) || findings[0].State != converge.Note ||
		findings[0].Message != "1 pod kept UID and restart count, 2 did not, 1 is gone" {
		t.Errorf("got %+v, %+v", got, findings)
	}
}

func TestAbridgeKeepsEverySeries(t *testing.T) {
	many := slices.Repeat([]converge.Finding{{Check: "a", State: converge.Failed}}, 5000)
	got := abridge(append(many, converge.Finding{Check: "b", State: converge.Waiting}))
	if len(got) != 101 || got[100].Check != "b" ||
		got[99].Evidence[0] != "not listed: 4,900 similar findings" {
		t.Errorf("got %d findings: %v", len(got), got[99:])
	}
}
