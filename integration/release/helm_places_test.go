package release

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

const (
	controlPlaneRole = "node-role.kubernetes.io/control-plane"
	etcdRole         = "node-role.kubernetes.io/etcd"
	deployment       = behindService + ",mode=Deployment"
)

// chartPods returns the pods of all workloads. Fields that Kubernetes lacks are errors.
func chartPods(t *testing.T, values string) (all []core.PodTemplateSpec) {
	t.Helper()
	out, err := helmTemplate(t, values).CombinedOutput()
	for document := range strings.SplitSeq(string(out), "\n---\n") {
		_, kind, _ := strings.Cut(document, "\nkind: ")
		switch kind, _, _ = strings.Cut(kind, "\n"); kind {
		case "DaemonSet":
			var o apps.DaemonSet
			err, all = cmp.Or(err, yaml.UnmarshalStrict([]byte(document), &o)), append(all, o.Spec.Template)
		case "Deployment":
			var o apps.Deployment
			err, all = cmp.Or(err, yaml.UnmarshalStrict([]byte(document), &o)), append(all, o.Spec.Template)
		case "StatefulSet":
			var o apps.StatefulSet
			err, all = cmp.Or(err, yaml.UnmarshalStrict([]byte(document), &o)), append(all, o.Spec.Template)
		case "CronJob":
			var o batch.CronJob
			err = cmp.Or(err, yaml.UnmarshalStrict([]byte(document), &o))
			all = append(all, o.Spec.JobTemplate.Spec.Template)
		}
	}
	if err != nil || len(all) == 0 || len(all[0].Spec.Containers) == 0 {
		t.Fatalf("%s: %v\n%s", values, err, out)
	}
	return all
}

// fits reports whether a pod can run on a node. It knows only the operator Exists.
func fits(pod core.PodSpec, labels map[string]string, taint string) bool {
	for key, value := range pod.NodeSelector {
		if has, ok := labels[key]; !ok || has != value {
			return false
		}
	}
	if pod.Affinity != nil {
		for _, e := range pod.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.
			NodeSelectorTerms[0].MatchExpressions {
			if _, ok := labels[e.Key]; !ok || e.Operator != core.NodeSelectorOpExists {
				return false
			}
		}
	}
	return taint == "" || slices.ContainsFunc(pod.Tolerations, func(t core.Toleration) bool {
		return t.Operator == core.TolerationOpExists && (t.Key == "" || t.Key == taint)
	})
}

func TestChartSelectsMasters(t *testing.T) {
	lab.System(t)
	type labels = map[string]string
	empty, set := labels{controlPlaneRole: ""}, labels{controlPlaneRole: "true"}
	if _, plain := manifests(t); !fits(plain.Spec, empty, "") || !fits(plain.Spec, set, "") || fits(plain.Spec, nil, "") {
		t.Error("daemonset.yaml does not select the masters")
	}
	server := labels{controlPlaneRole: "true", etcdRole: "true"}
	for values, nodes := range map[string]struct{ fit, unfit []labels }{
		"distribution=null":   {[]labels{empty, set, server}, []labels{nil}}, // as after --reuse-values
		"distribution=k0s":    {[]labels{set}, []labels{nil}},
		"distribution=k3s":    {[]labels{server, {etcdRole: "true"}}, []labels{nil, set}},
		"distribution=rke2":   {[]labels{server, {etcdRole: "true"}}, []labels{nil, set}},
		"nodeSelector.own=it": {[]labels{{"own": "it"}}, []labels{empty}},
	} {
		for _, mode := range []string{"DaemonSet", "CronJob"} {
			pod := chartPods(t, values+",mode="+mode)[0].Spec
			for _, node := range nodes.fit {
				for _, taint := range []string{
					controlPlaneRole, etcdRole, "node-role.kubernetes.io/master", "CriticalAddonsOnly",
				} {
					if !fits(pod, node, taint) {
						t.Errorf("%s, %s: not on %v with the taint %s", values, mode, node, taint)
					}
				}
			}
			if slices.ContainsFunc(nodes.unfit, func(node labels) bool { return fits(pod, node, "") }) ||
				fits(pod, nodes.fit[0], core.TaintNodeUnreachable) != (mode == "DaemonSet") {
				t.Errorf("%s, %s: runs on a wrong node", values, mode)
			}
		}
	}
}

// TestChartHostFiles compares the chart's paths with those that steward finds on a master.
func TestChartHostFiles(t *testing.T) {
	lab.System(t)
	for name, evidence := range map[string]string{
		"k3s": "rancher/k3s/server/db/etcd", "rke2": "rancher/rke2/server/db/etcd", "k0s": "k0s/etcd",
	} {
		root := t.TempDir()
		fixture.Put(t, root, "var/lib/"+evidence+"/member/wal/0.wal", "")
		found := host.Detect(root).Owner
		for own, want := range map[string][]string{
			"":                        {found.CA, found.Cert, found.Key},
			",etcd.hostFiles.ca=/own": {"/own", found.Cert, found.Key},
		} {
			var got []string
			for _, v := range chartPods(t, "distribution="+name+own)[0].Spec.Volumes {
				if strings.HasPrefix(v.Name, "etcd-") {
					got = append(got, v.HostPath.Path)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s%s: got %v, want %v", name, own, got, want)
			}
		}
	}
}

// chartConfig reads the rendered steward.yaml as a pod does whose Secret has these keys, and returns the
// settings.
func chartConfig(t *testing.T, values string, keys ...string) map[string]string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "steward.yaml")
	text := rendered[core.ConfigMap](t, "config.yaml", values).Data["steward.yaml"]
	for _, name := range append(keys, "steward.yaml") {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o400); err != nil {
			t.Fatal(err)
		}
	}
	show := exec.CommandContext(t.Context(), lab.Built("steward"), "config", "show", "--config", file, "-o", "json")
	show.Env, show.Stderr = []string{"CREDENTIALS_DIRECTORY=" + dir}, t.Output()
	var shown struct {
		Settings []struct{ Field, Value string }
	}
	out, err := show.Output()
	if err = cmp.Or(err, json.Unmarshal(out, &shown)); err != nil {
		t.Fatalf("%s: %v", values, err)
	}
	settings := map[string]string{}
	for _, s := range shown.Settings {
		settings[s.Field] = s.Value
	}
	return settings
}

// TestChartVolume finds the store in every container that reads the configuration.
func TestChartVolume(t *testing.T) {
	lab.System(t)
	for _, values := range []string{
		"config.store=/store,volume.persistentVolumeClaim.claimName=backups",
		"config.store=/store/a,volume.nfs.server=nas,volume.nfs.path=/etcd,mode=CronJob",
		"config.store=file:///store,volume.hostPath.path=/mnt/nas," + deployment,
		"config.store=/store/a,etcd.restoreFrom=/store/b,volume.persistentVolumeClaim.claimName=b," + withMembers,
		"config.copies[0].store=/store,volume.persistentVolumeClaim.claimName=backups",
	} {
		chartConfig(t, values)
		for _, pod := range chartPods(t, values) {
			i := slices.IndexFunc(pod.Spec.Volumes, func(v core.Volume) bool { return v.Name == "store" })
			if i < 0 {
				t.Fatalf("%s: no volume", values)
			}
			if h := pod.Spec.Volumes[i].HostPath; h != nil && *h.Type != core.HostPathDirectory {
				t.Errorf("%s: a missing directory would be created", values)
			}
			for _, c := range append(pod.Spec.InitContainers, pod.Spec.Containers...) {
				hasConfig := slices.ContainsFunc(c.VolumeMounts, func(m core.VolumeMount) bool { return m.Name == "config" })
				isStore := func(m core.VolumeMount) bool {
					return m.Name == "store" && m.MountPath == "/store" && !m.ReadOnly
				}
				if hasConfig != slices.ContainsFunc(c.VolumeMounts, isStore) {
					t.Errorf("%s: %s mounts %v", values, c.Name, c.VolumeMounts)
				}
			}
		}
	}
}

const inAzure = "config.store=az://backups/prod,config.azure.account=shop"

func TestChartAzureSecret(t *testing.T) {
	lab.System(t)
	cfg := chartConfig(t, inAzure+",config.copies[0].store=az://far,config.copies[0].azure.account=other",
		"azure-key", "copy-azure-sas-token")
	if filepath.Base(cfg["azure.key_file"]) != "azure-key" ||
		filepath.Base(cfg["copies[0].azure.sas_token_file"]) != "copy-azure-sas-token" {
		t.Errorf("got %v", cfg)
	}
	if pod := chartPods(t, inAzure)[0]; pod.Spec.ServiceAccountName != "" || len(pod.Labels) != 2 {
		t.Errorf("a pod with a key has an identity: %v", pod)
	}
}

func TestChartAzureIdentity(t *testing.T) {
	lab.System(t)
	const identity = inAzure + ",config.azure.identity=workload"
	for values, account := range map[string]string{
		identity + ",config.azure.client_id=a1":                "backup",
		identity + ",config.azure.client_id=a1," + withMembers: "backup",
		identity + ",serviceAccountName=own,mode=CronJob":      "own",
		"config.copies[0].store=az://far,config.copies[0].azure.account=other," +
			"config.copies[0].azure.identity=workload,config.copies[0].azure.client_id=a1": "backup",
	} {
		chartConfig(t, values)
		for _, pod := range chartPods(t, values) {
			if pod.Labels["azure.workload.identity/use"] != "true" || pod.Spec.ServiceAccountName != account {
				t.Errorf("%s: labels %v, account %q", values, pod.Labels, pod.Spec.ServiceAccountName)
			}
		}
		if account == "own" {
			continue
		}
		made := rendered[core.ServiceAccount](t, "serviceaccount.yaml", values)
		if made.Name != account || made.Annotations["azure.workload.identity/client-id"] != "a1" {
			t.Errorf("%s: got %v", values, made)
		}
	}
}

// stewardd would refuse these values only in its pod.
func TestChartAzureWithS3(t *testing.T) {
	lab.System(t)
	out, err := helmTemplate(t, inAzure+",config.s3.endpoint=https://s3.example.com").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "remove the s3 settings") {
		t.Errorf("got %v:\n%.300s", err, out)
	}
}
