package kubedrill

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/kube/converge"
)

// A fault is left in a restored cluster.
type fault struct {
	name    string
	restore restoreOptions
	inject  func(*rig) // once everything has been started
	sight   sight
	// hides reports that the fault keeps other ones from being seen, or that another one can cure it.
	hides bool
}

// objectFaults need a working API server, so they are injected first.
var objectFaults = []fault{
	{
		name: "a-template", sight: sight{"object-changed", converge.Failed, "", "controllers/labeled"},
		inject: func(r *rig) {
			r.Patch(r.t, drillController, "spec: {template: {metadata: {labels: {a: b}}}}")
		},
	},
	{
		name: "b-scale", sight: sight{"object-changed", converge.Failed, "", "deployments.apps/busy-0"},
		inject: func(r *rig) { drillScale(r, "busy-0", 9) },
	},
	{
		name: "g-image", sight: sight{"object-changed", converge.Failed, "", "deployments.apps/busy-1"},
		inject: func(r *rig) { drillSetImage(r, "busy-1", "other") },
	},
	{
		name: "h-secret", sight: sight{"object-changed", converge.Failed, "", "secrets/changed"},
		inject: func(r *rig) { r.Patch(r.t, drillHome+"secrets/changed", "data: {state: bmV3}") },
	},
	{
		name: "h-configmap", sight: sight{"object-missing", converge.Failed, "", "configmaps/deleted"},
		inject: func(r *rig) { r.Delete(r.t, drillHome+"configmaps/deleted") },
	},
	{
		name: "j-definition", sight: sight{"", converge.Failed, "", "widgets.example.com"},
		inject: func(r *rig) { r.Delete(r.t, drillDefinitions+"widgets.example.com") },
	},
	{
		name: "k-namespace", sight: sight{"object-missing", converge.Failed, "", "namespaces/shop"},
		inject: func(r *rig) { r.Delete(r.t, "/api/v1/namespaces/shop") },
	},
	{
		name: "o-webhook", sight: sight{"webhook", converge.Failed, converge.Webhook, "guard.example.com"},
		inject: func(r *rig) { incidentsWebhook(r).Close() },
	},
	{
		name: "q-kubelet-version", sight: sight{"kubelet-version", converge.Failed, converge.Kubelet, "node-0"},
		inject: func(r *rig) {
			r.Patch(r.t, "/api/v1/nodes/node-0/status", "status: {nodeInfo: {kubeletVersion: v1.99.0}}")
		},
	},
	{
		name: "r-orphan", sight: sight{"kubelet-pods", blocking, converge.Kubelet, "forgotten-on-node-0"},
		inject: func(r *rig) { incidentsKubelet(r, "node-0", "10255", new(atomic.Bool)).Start() },
	},
}

// componentFaults are in an order in which none starts a process that an earlier one has killed.
var componentFaults = []fault{
	{
		name: "i-left-running", restore: restoreOptions{keepAPIServers: true}, hides: true,
		sight: sight{"api-server-restarted", converge.Failed, converge.APIServer, ""},
	},
	{
		name: "l-stale-cache", hides: true, sight: sight{"api-server-fresh", converge.Failed, "", ""},
		restore: restoreOptions{
			keepAPIServers: true, flags: []string{"--bump-revision=0", "--allow-stale-caches"},
		},
	},
	{
		name: "n-account-key", sight: sight{"service-account-token", converge.Failed, converge.EncryptionKey, ""},
		inject: func(r *rig) {
			r.t.Cleanup(r.ReplaceServiceAccountKey(r.t))
			r.KillAPIServers()
			r.StartAPIServers(r.t)
		},
	},
	{
		name: "m-encryption-key", sight: sight{"encryption-key", converge.Failed, converge.EncryptionKey, ""},
		hides: true,
		inject: func(r *rig) {
			r.KillAPIServers()
			r.SetEncryption(r.t, verifyKeys("new"))
			r.t.Cleanup(func() { r.SetEncryption(r.t, verifyKeys("old")) })
			r.APIServers[0].Launch(r.t)
		},
	},
	{
		name: "d-scheduler", sight: sight{"scheduler-lease", converge.Failed, converge.Scheduler, ""},
		inject: func(r *rig) { r.Scheduler.Kill() },
	},
	{
		name: "e-controller-manager", inject: func(r *rig) { r.ControllerManager.Kill() },
		sight: sight{"controller-manager-lease", converge.Failed, converge.ControllerManager, ""},
	},
	{
		name: "f-heartbeat", sight: sight{"node-heartbeat", converge.Failed, converge.Kubelet, "node-1"},
		inject: func(r *rig) { r.Kubelets.Start(r.t, "node-1") },
	},
	{
		name: "c-api-server", sight: sight{"api-server-ready", converge.Failed, converge.APIServer, ""},
		hides: true, inject: func(r *rig) { r.KillAPIServers() },
	},
}

// mutationTrials returns the faults of each restore. A soak has each fault alone, 20 pairs, and 20 restores
// without any.
func mutationTrials(random *rand.Rand) (trials [][]fault) {
	const count = 20
	all := slices.Concat(objectFaults, componentFaults)
	trials = slices.Collect(slices.Chunk(all, 1))
	chosen := map[[2]int]bool{}
	for len(chosen) < count {
		if i, j := random.IntN(len(all)), random.IntN(len(all)); i < j && !chosen[[2]int{i, j}] {
			chosen[[2]int{i, j}] = true
			trials = append(trials, []fault{all[i], all[j]}, nil)
		}
	}
	random.Shuffle(len(trials), func(i, j int) { trials[i], trials[j] = trials[j], trials[i] })
	return trials
}

// TestMutations tests the checker itself: it must be green exactly if no fault was left in. Each trial
// restores a random revision of a busy cluster.
func TestMutations(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	seed, planes := lab.Seed(t), 5
	trials := mutationTrials(rand.New(rand.NewPCG(seed, 0)))
	for plane := range planes {
		t.Run(fmt.Sprint("plane-", plane), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, uint64(1+plane)))
			r := newRig(t, controlplane.Options{
				Encryption: verifyKeys("old"),
			})
			first, last := mutationHistory(r, random)
			timeline := mutationTimeline(r)
			for i := plane; i < len(trials); i += planes {
				names := []string{fmt.Sprint(i)}
				for _, f := range trials[i] {
					names = append(names, f.name)
				}
				revision := first + random.Int64N(last-first+1)
				r.run(strings.Join(names, "+"), func(_ *testing.T, r *rig) {
					mutationTrial(r, timeline, revision, trials[i])
				})
			}
		})
	}
}

// mutationHistory returns a range of revisions in which rollouts, Jobs and deletions are under way.
func mutationHistory(r *rig, random *rand.Rand) (first, last int64) {
	t := r.t
	r.Apply(t, drillObjects+"\n---\n"+verifyObjects+"\n---\n"+drillCustom("Widget"))
	r.Create(t, "/api/v1/namespaces", "metadata: {name: shop}")
	for i := range 3 {
		r.Apply(t, drillDeployment(fmt.Sprint("busy-", i), 2))
	}
	r.Await(t, drillHome+"secrets/token",
		func(o *controlplane.Object) bool { return controlplane.Field(o, "data.token") != "" })
	drillAwaitPods(r, "db", 2, "v1")
	first = r.mark()
	for i := range 12 {
		name, passing := fmt.Sprint("busy-", random.IntN(3)), fmt.Sprint("passing-", i)
		replicas, image := 1+random.IntN(5), fmt.Sprint("v", 2+i)
		drillScale(r, name, replicas)
		drillSetImage(r, name, image)
		switch i % 3 {
		case 0:
			r.Create(t, "/apis/batch/v1/namespaces/default/jobs", "metadata: {name: "+passing+"}\nspec: "+
				"{ttlSecondsAfterFinished: 0, template: {spec: {restartPolicy: Never, "+
				"containers: [{name: c, image: work}]}}}")
		case 1:
			r.Create(t, "/api/v1/namespaces", "metadata: {name: "+passing+"}")
			r.ApplyIn(t, passing, drillDeployment("web", 2))
			r.Delete(t, "/api/v1/namespaces/"+passing)
		default:
			r.Delete(t, drillHome+"pods?labelSelector=app=db")
		}
		drillAwaitPods(r, name, replicas, image)
	}
	return first, r.mark()
}

// mutationTimeline returns the timeline of a rig that has not been restored yet.
func mutationTimeline(r *rig) string {
	var result struct{ Restore struct{ Timeline string } }
	w := watchVerify(r, "--wait=0")
	w.exitCode()
	must(r.t, json.Unmarshal(w.result.line, &result))
	return result.Restore.Timeline
}

// verdictSeconds is longer than a healthy cluster takes to pass.
const verdictSeconds = 25

func mutationTrial(r *rig, timeline string, revision int64, faults []fault) {
	r.t.Logf("restoring revision %d", revision)
	o, hidden := restoreOptions{flags: []string{"--timeline", timeline}}, false
	for _, f := range faults {
		o.flags = append(o.flags, f.restore.flags...)
		o.keepAPIServers, hidden = o.keepAPIServers || f.restore.keepAPIServers, hidden || f.hides
	}
	if o.keepAPIServers { // the previous trial may have left it broken
		r.KillAPIServers()
		r.StartAPIServers(r.t)
		r.Create(r.t, drillHome+"configmaps", "metadata: {name: phantom}")
		r.List(r.t, drillHome+"configmaps")
	}
	r.restore(revision, o)
	keys := filepath.Join(r.t.TempDir(), "keys.yaml")
	must(r.t, os.WriteFile(keys, []byte(verifyKeys("old")), 0o600))
	for _, f := range faults {
		if f.inject != nil {
			f.inject(r)
		}
	}
	// The revision may be in the middle of deleting one of these namespaces.
	w := watchVerify(r, "--encryption-config", keys, "--wait=10m",
		"--accept=ns/passing-1,ns/passing-4,ns/passing-7,ns/passing-10")
	if len(faults) == 0 {
		w.green()
		return
	}
	// The command ends with its first green round. It gets the time for one, and to attribute each fault.
	named := false
	for w.next() {
		named = mutationSeen(slices.Collect(maps.Values(w.current)), faults, hidden)
		if named && w.seconds > verdictSeconds {
			break
		}
	}
	_ = w.interrupt()
	switch exit := w.exitCode(); {
	case exit != 3 && exit != 130 || w.result.Reconciled:
		w.fatalf("false green")
	case !named:
		w.fatalf("the last round lacks a fault")
	}
}

// mutationSeen reports whether all faults were found, or any if one of them is hidden.
func mutationSeen(findings []converge.Finding, faults []fault, hidden bool) bool {
	seen := 0
	for _, f := range faults {
		if slices.ContainsFunc(findings, f.sight.matches) {
			seen++
		}
	}
	return seen == len(faults) || hidden && seen > 0
}
