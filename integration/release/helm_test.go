package release

import (
	"os/exec"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/manual"
	"etcd-steward/integration/provider"
)

const behindService = "mode=CronJob,etcd.onMasters=false,cluster.endpoints={https://etcd.db.svc:2379}"

func helmTemplate(t *testing.T, values string, more ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), lab.Tool(t, "helm"), append([]string{
		"template", "backup", lab.Path("systemd/helm/etcd-steward"),
		"--set", "config.store=s3://backups/prod,config.encryption.none=true", "--set", values,
	}, more...)...)
}

// rendered returns the one object of a template. Fields that Kubernetes lacks are errors.
func rendered[T apps.DaemonSet | apps.Deployment | batch.CronJob | core.ConfigMap | core.ServiceAccount](
	t *testing.T, file, values string,
) (o T) {
	t.Helper()
	helm := helmTemplate(t, values, "-s", "templates/"+file)
	helm.Stderr = t.Output()
	text, err := helm.Output()
	if err == nil {
		err = yaml.UnmarshalStrict(text, &o)
	}
	if err != nil {
		t.Fatalf("%s with %s: %v", file, values, err)
	}
	return o
}

func TestChartPrivileges(t *testing.T) {
	lab.System(t)
	daemon := rendered[apps.DaemonSet](t, "stewardd.yaml", "port=7380").Spec.Template.Spec
	cron := rendered[batch.CronJob](t, "cronjob.yaml", behindService+",etcd.tlsSecret=client")
	job := cron.Spec.JobTemplate.Spec.Template.Spec
	for _, pod := range []core.PodSpec{daemon, job} {
		for _, c := range append(pod.InitContainers, pod.Containers...) {
			if s := c.SecurityContext; *pod.AutomountServiceAccountToken || *s.AllowPrivilegeEscalation ||
				!*s.ReadOnlyRootFilesystem || s.Capabilities.Drop[0] != "ALL" {
				t.Errorf("container %s has privileges", c.Name)
			}
		}
	}
	for _, v := range job.Volumes {
		if v.HostPath != nil || job.HostNetwork || !*job.SecurityContext.RunAsNonRoot {
			t.Errorf("a job behind a Service uses its host: %v", v)
		}
	}
	cron = rendered[batch.CronJob](t, "cronjob.yaml", "mode=CronJob,cronJob.prune=false")
	if job = cron.Spec.JobTemplate.Spec.Template.Spec; job.InitContainers != nil || job.Containers[0].Name != "create" {
		t.Errorf("without pruning: %v", job)
	}
}

func TestChartMonitoring(t *testing.T) {
	lab.System(t)
	board := rendered[core.ConfigMap](t, "monitoring.yaml", "monitoring.dashboard=true")
	if board.Data["etcd-steward.json"] != read(t, lab.Path("docs/monitoring/dashboard.json")) {
		t.Error("the dashboard differs from its source")
	}
	got, err := helmTemplate(t, "monitoring.rules=true,monitoring.podMonitor=true").Output()
	want := read(t, lab.Path("docs/monitoring/alerts.yaml")) + read(t, lab.Path("docs/monitoring/recording.yaml"))
	if n := strings.Count(string(got), " expr:"); err != nil || n != strings.Count(want, " expr:") {
		t.Errorf("%d rules, %v", n, err)
	}
}

func TestChartRefuses(t *testing.T) {
	lab.System(t)
	for values, want := range map[string]string{
		"cluster.retention.dayly=3":                   "dayly",
		"config.s3.endpont=https://s3":                "endpont",
		"resources.request.cpu=1":                     "request",
		"mode=cronjob":                                "CronJob",
		"schedule=@daily":                             "schedule",
		"config.store=/var/backups":                   "s3://",
		"config.encryption.none=false":                "recipients",
		"config.encryption.recipients={age1…}":        "placeholder",
		"etcd.onMasters=false,mode=CronJob":           "set cluster.endpoints",
		behindService + ",mode=DaemonSet":             "set mode to Deployment or CronJob",
		"mode=Deployment":                             "turn etcd.onMasters off",
		"mode=CronJob,monitoring.rules=true":          "no metrics",
		"mode=CronJob,cluster.defrag.schedule=@daily": "needs mode DaemonSet",
		"mode=CronJob,config.notify.after=1m":         "needs mode DaemonSet",

		"distribution=k4s":                                               "rke2",
		"config.store=/store":                                            "set volume",
		"volume.hostPath.path=/mnt":                                      "no store is on it",
		"config.store=/storefront,volume.hostPath.path=/mnt":             "/store",
		"config.store=/store/../tmp,volume.hostPath.path=/mnt":           "/store",
		"volume.hostPath.path=/a,volume.nfs.server=b,volume.nfs.path=/c": "maxProperties",

		"config.store=az://backups":                 "needs azure.account",
		inAzure + ",config.azure.identity=workload": "needs azure.client_id",
		inAzure + ",config.azure.key_file=/a2V5+Q":  "key_file",

		"enabled=false":                                                      "parent chart's condition",
		"fullnameOverride=Etcd":                                              "fullnameOverride",
		"podSecurityContext.enabled=true":                                    "enabled",
		withMembers + ",podLabels.app=shop":                                  "would replace",
		withMembers + ",fullnameOverride=1st":                                "names a Service",
		"seLinuxOptions.level=s0,podSecurityContext.seLinuxOptions.level=s1": "only one of",

		"etcd.auth=true":      "needs mode StatefulSet",
		optOut:                "needs mode StatefulSet",
		"configInSecret=true": "needs mode StatefulSet",

		withMembers + ",configInSecret=true":                    "neither config",
		withMembers + ",cluster.endpoints={http://other:2379}":  "remove cluster.endpoints",
		withMembers + ",etcd.new=true,etcd.restoreFrom=s3://b":  "only one of",
		withMembers + ",etcd.peerTLSSecret=peer":                "needs etcd.tlsSecret",
		withMembers + ",etcd.settings.data-dir=/tmp":            "would replace",
		withMembers + ",daemonName=backup":                      "must differ",
		production + ",config.encryption.identity_file=/secret": "remove config.encryption.identity_file",
	} {
		out, err := helmTemplate(t, values).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want %q:\n%s", values, err, want, out)
		}
	}
}

func TestChartNetworkAndLabels(t *testing.T) {
	lab.System(t)
	for values, want := range map[string]core.DNSPolicy{
		"config.s3.endpoint=https://s3.svcs.example.com":              core.DNSDefault,
		"config.s3.endpoint=http://minio.minio.svc:9000":              core.DNSClusterFirstWithHostNet,
		"config.s3.endpoint=https://minio.minio.svc.cluster.local":    core.DNSClusterFirstWithHostNet,
		"config.s3.endpoint=http://minio.minio.svc,dnsPolicy=Default": core.DNSDefault,
	} {
		pod := rendered[apps.DaemonSet](t, "stewardd.yaml", values).Spec.Template.Spec
		if pod.DNSPolicy != want || pod.SecurityContext.SELinuxOptions.Type != "spc_t" {
			t.Errorf("%s: got %s and %v, want %s", values, pod.DNSPolicy, pod.SecurityContext, want)
		}
	}
	cron := rendered[batch.CronJob](t, "cronjob.yaml", behindService+",seLinuxOptions.level=s0:c1")
	if got := cron.Spec.JobTemplate.Spec.Template.Spec.SecurityContext.SELinuxOptions; *got != (core.SELinuxOptions{Level: "s0:c1"}) {
		t.Errorf("behind a Service: got %v", got)
	}
}

// schema is the part of a JSON schema that names keys.

// TestPackedSources renders the packed chart, whose alerts are links in the sources, and finds the playbooks.
func TestPackedSources(t *testing.T) {
	lab.System(t)
	dir := pack(t, "1.2.3", "chart", "playbooks")
	s := newShell(t)
	contains(t, "the chart", s.run(`"$1" template backup "$2" --set monitoring.rules=true \
		--set config.store=s3://backups/prod,config.encryption.none=true`,
		lab.Tool(t, "helm"), only(t, dir, "etcd-steward-1.2.3.tgz")), " expr:")
	s.run(`tar -xzf "$1"; diff -r etcd-steward-ansible "$TOP/systemd/ansible"`, only(t, dir, "*ansible*"))
}

// TestChartJobWithoutLock runs the commands of the CronJob on a store that rejects conditional writes.
func TestChartJobWithoutLock(t *testing.T) {
	lab.System(t)
	needPrograms(t)
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	s3 := lab.StartS3(t, lab.S3Options{PlainHTTP: true})
	s := newShell(t, "ETCDCTL_ENDPOINTS="+etcd.Endpoint(0), "STEWARD_STORE="+s3.URL(),
		"STEWARD_S3_ENDPOINT="+provider.Start(t, s3, provider.B2()).Endpoint,
		"AWS_ACCESS_KEY_ID="+s3.Access, "AWS_SECRET_ACCESS_KEY="+s3.Secret)
	s.run(`echo 'encryption: {none: true}' >>"$STEWARD_CONFIG"`)
	job := rendered[batch.CronJob](t, "cronjob.yaml", "mode=CronJob").Spec.JobTemplate.Spec.Template.Spec
	for _, c := range append(job.InitContainers, job.Containers...) {
		s.run(`"$@"`, c.Command...)
	}
	_, refusal, err := s.try("steward backup prune --yes")
	if err == nil || !strings.Contains(refusal, "prune.host") {
		t.Errorf("a prune without the job's promise: %v: %s", err, refusal)
	}
	manual.Shows(t, "prune-without-lock", refusal)
}
