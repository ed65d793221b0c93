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
)

const behindService = "mode=CronJob,etcd.onMasters=false,cluster.endpoints={https://etcd.db.svc:2379}"

func helmTemplate(t *testing.T, values string, more ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), lab.Tool(t, "helm"), append([]string{
		"template", "backup", inTree("systemd/helm/etcd-steward"),
		"--set", "config.store=s3://backups/prod,config.encryption.none=true", "--set", values,
	}, more...)...)
}

// rendered returns the one object of a template. Fields that Kubernetes lacks are errors.
func rendered[T apps.DaemonSet | batch.CronJob | core.ConfigMap](t *testing.T, file, values string) (o T) {
	t.Helper()
	text, err := helmTemplate(t, values, "-s", "templates/"+file).Output()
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
	daemon := rendered[apps.DaemonSet](t, "daemonset.yaml", "port=7380").Spec.Template.Spec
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
	if board.Data["etcd-steward.json"] != read(t, inTree("docs/monitoring/dashboard.json")) {
		t.Error("the dashboard differs from its source")
	}
	got, err := helmTemplate(t, "monitoring.rules=true,monitoring.podMonitor=true").Output()
	want := read(t, inTree("docs/monitoring/alerts.yaml")) + read(t, inTree("docs/monitoring/recording.yaml"))
	if n := strings.Count(string(got), " expr:"); err != nil || n != strings.Count(want, " expr:") {
		t.Errorf("%d rules, %v", n, err)
	}
}

func TestChartRefuses(t *testing.T) {
	lab.System(t)
	for values, want := range map[string]string{
		"mode=cronjob":                                "CronJob",
		"schedule=@daily":                             "schedule",
		"config.store=/var/backups":                   "s3://",
		"config.encryption.none=false":                "recipients",
		"etcd.onMasters=false,mode=CronJob":           "set cluster.endpoints",
		behindService + ",mode=DaemonSet":             "set mode to CronJob",
		"mode=CronJob,monitoring.rules=true":          "no metrics",
		"mode=CronJob,cluster.defrag.schedule=@daily": "needs mode DaemonSet",
		"mode=CronJob,config.notify.after=1m":         "needs mode DaemonSet",
	} {
		out, err := helmTemplate(t, values).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want %q:\n%s", values, err, want, out)
		}
	}
}
