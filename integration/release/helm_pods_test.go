package release

import (
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"etcd-steward/integration/lab"
)

var everyMode = []string{"mode=DaemonSet", "mode=CronJob", behindService, deployment, withMembers}

func TestChartPodValues(t *testing.T) {
	lab.System(t)
	const values = ",podLabels.team=db,podAnnotations.note=mine,priorityClassName=high," +
		"podSecurityContext.runAsUser=,podSecurityContext.runAsGroup=,podSecurityContext.fsGroup=1000000000," +
		"affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=rack"
	for _, mode := range everyMode {
		for _, pod := range chartPods(t, mode+values) {
			spec, name := pod.Spec, pod.Spec.Containers[0].Name
			if pod.Labels["team"] != "db" || pod.Labels["app.kubernetes.io/instance"] != "backup" ||
				pod.Annotations["note"] != "mine" || spec.PriorityClassName != "high" ||
				(pod.Annotations["checksum/config"] != "") != (name == "stewardd") {
				t.Errorf("%s: %s has %v, and the priority %q", mode, name, pod.ObjectMeta, spec.PriorityClassName)
			}
			s := spec.SecurityContext
			if s.RunAsUser != nil || s.RunAsGroup != nil || *s.FSGroup != 1000000000 ||
				s.SeccompProfile == nil {
				t.Errorf("%s: %s has %v", mode, name, s)
			}
			want := 1
			if name == "etcd" { // etcd.onePerNode
				want++
			}
			terms := spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution
			if len(terms) != want || terms[0].TopologyKey != "rack" {
				t.Errorf("%s: %s avoids %v", mode, name, terms)
			}
		}
	}
}

// TestChartAffinityOnMasters checks that an affinity narrows the choice of masters, and does not replace it.
func TestChartAffinityOnMasters(t *testing.T) {
	lab.System(t)
	const match = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution." +
		"nodeSelectorTerms[0].matchExpressions[0]."
	pod := chartPods(t, match+"key=own,"+match+"operator=Exists")[0].Spec
	type labels = map[string]string
	if !fits(pod, labels{"own": "", controlPlaneRole: ""}, "") || fits(pod, labels{"own": ""}, "") ||
		fits(pod, labels{controlPlaneRole: ""}, "") {
		t.Errorf("got %v", pod.Affinity)
	}
}

// TestChartDirectories checks that no command in a pod is left with a default on the read-only root.
func TestChartDirectories(t *testing.T) {
	lab.System(t)
	for _, mode := range everyMode {
		for _, pod := range chartPods(t, mode) {
			c := pod.Spec.Containers[0]
			for _, name := range []string{"STATE_DIRECTORY", "CACHE_DIRECTORY", "TMPDIR"} {
				isWritable := func(m core.VolumeMount) bool {
					return !m.ReadOnly && slices.Contains(c.Env, core.EnvVar{Name: name, Value: m.MountPath})
				}
				if !slices.ContainsFunc(c.VolumeMounts, isWritable) {
					t.Errorf("%s: %s has no volume for %s", mode, c.Name, name)
				}
			}
			if !slices.Contains(c.Env, core.EnvVar{Name: "STEWARD_STATE", Value: "/dev/shm/steward"}) {
				t.Errorf("%s: %s has no directory for journals", mode, c.Name)
			}
		}
	}
	for _, pod := range chartPods(t, withMembers+",env[0].name=STEWARD_STATE,env[0].value=/own") {
		got := slices.DeleteFunc(pod.Spec.Containers[0].Env,
			func(v core.EnvVar) bool { return v.Name != "STEWARD_STATE" })
		if len(got) != 1 || got[0].Value != "/own" {
			t.Errorf("with a variable of the user: got %v", got)
		}
	}
}

// TestKeysInPods undoes a change with the configuration of the chart, where stewardd lacks the identity.
func TestKeysInPods(t *testing.T) {
	needPrograms(t)
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	s := newShell(t, "ETCDCTL_ENDPOINTS="+etcd.Endpoint(0), "ETCDCTL="+lab.Tool(t, "etcdctl"),
		"KUBERNETES_SERVICE_HOST=127.0.0.1")
	s.run(`steward identity new identity; mkdir store
		echo "store: $PWD/store
encryption: {recipients: [$(grep -o 'age1.*' identity)]}
clusters: [{heal: {promote: true}}]" >>"$STEWARD_CONFIG"
		"$ETCDCTL" put /a good; steward backup create; "$ETCDCTL" put /a bad`)
	for _, command := range []string{"get /a", "apply /a --overwrite --yes", "get --prefix -- -a"} {
		_, refusal, _ := s.try("steward keys " + command)
		contains(t, "the hint", refusal, "kubectl exec -it m0 -c etcd -- /steward/steward keys "+command)
	}
	_, refusal, _ := s.try("KUBERNETES_SERVICE_HOST= steward keys get /a")
	if !strings.Contains(refusal, "--identity FILE") || strings.Contains(refusal, "kubectl") {
		t.Errorf("outside of a pod: %s", refusal)
	}

	// Nobody can create a directory in /proc, as on a read-only root.
	const apply = "steward keys apply /a --overwrite --yes --identity identity"
	const snapshots = "find store -name '*.db.*' | grep ."
	before := s.run(snapshots)
	_, refusal, _ = s.try("STEWARD_STATE=/proc/state " + apply)
	contains(t, "the refusal", refusal, "--state-dir")
	if s.run(snapshots) != before {
		t.Error("a run that cannot have a journal has taken a safety backup")
	}
	contains(t, "the key", s.run(apply+` >&2; "$ETCDCTL" get /a`), "good")
}
