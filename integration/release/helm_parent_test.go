package release

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"

	"etcd-steward/integration/lab"
)

const (
	inParent      = "parent/charts/etcd-steward"
	minimalConfig = "config: {store: 's3://backups/prod', encryption: {none: true}}"
)

// A chartCopy is a directory with a parent chart, and the chart as its dependency.
type chartCopy struct{ *shell }

func copyChart(t *testing.T) chartCopy {
	s := newShell(t, "HELM="+lab.Tool(t, "helm"))
	s.run(`mkdir -p parent/charts; cp -rL "$1" parent/charts`, lab.Path("systemd/helm/etcd-steward"))
	return chartCopy{s}
}

// renderAlone renders the chart without its parent.
func (c chartCopy) renderAlone(release, values string) string {
	return c.run(`"$HELM" template "$1" "$2" -f - <<<"$3"`, release, inParent, values)
}

// renderParent renders the release shop. dependency has further fields of the chart's entry in Chart.yaml.
func (c chartCopy) renderParent(dependency, values string) string {
	return c.run(`echo "$1" >parent/Chart.yaml; echo "$2" >parent/values.yaml; "$HELM" template shop parent`,
		"{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [{name: etcd-steward, version: '*', "+
			dependency+"}]}", values)
}

// A keptSpec has the fields of an object's spec that an upgrade must not change.
type keptSpec struct {
	Selector             any    `json:"selector,omitempty"`
	ServiceName          string `json:"serviceName,omitempty"`
	VolumeClaimTemplates any    `json:"volumeClaimTemplates,omitempty"`
}

// keptSpecs returns the objects of a rendering by KIND/NAME.
func keptSpecs(t *testing.T, manifests string) map[string]keptSpec {
	t.Helper()
	all := map[string]keptSpec{}
	for document := range strings.SplitSeq(manifests, "\n---\n") {
		var o struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     keptSpec
		}
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			t.Fatal(err)
		}
		all[o.Kind+"/"+o.Metadata.Name] = o.Spec
	}
	return all
}

// TestChartOverRelease compares names, selectors and claims with those that the chart of 0.6.0 has rendered.
func TestChartOverRelease(t *testing.T) {
	lab.System(t)
	var recorded []struct {
		Values  string
		Objects map[string]keptSpec
	}
	err := yaml.UnmarshalStrict([]byte(read(t, "testdata/chart-0.6.0.yaml")), &recorded)
	if err != nil || len(recorded) == 0 {
		t.Fatalf("%d renderings, %v", len(recorded), err)
	}
	chart, reused := copyChart(t), copyChart(t)
	reused.run(`echo "$1" >"$2/values.yaml"`, read(t, "testdata/chart-0.6.0-values.yaml"), inParent)
	const global = "global: {storageClass: a, defaultStorageClass: a, nameOverride: a, fullnameOverride: a}"
	for _, r := range recorded {
		for way, got := range map[string]string{
			"alone":               chart.renderAlone("shop", r.Values),
			"with --reuse-values": reused.renderAlone("shop", r.Values),
			"as a dependency":     chart.renderParent("", fmt.Sprintf("{%s, etcd-steward: %s}", global, r.Values)),
			"under an alias":      chart.renderParent("alias: db", fmt.Sprintf("{%s, db: %s}", global, r.Values)),
		} {
			if diff := cmp.Diff(r.Objects, keptSpecs(t, got)); diff != "" {
				t.Errorf("%s, %s (-0.6.0 +now):\n%s", way, r.Values, diff)
			}
		}
	}
}

// TestChartNames checks that an override replaces the release's name everywhere.
func TestChartNames(t *testing.T) {
	lab.System(t)
	chart := copyChart(t)
	sources := regexp.MustCompile(`(?m)^# Source: .*\n`)
	for _, values := range []string{
		minimalConfig + ", monitoring: {podMonitor: true, rules: true, dashboard: true}",
		minimalConfig + ", mode: CronJob",
		"mode: StatefulSet, etcd: {auth: true}, config: {store: 'az://backups', encryption: {none: true}, " +
			"azure: {account: backups, identity: workload, client_id: a1}}",
	} {
		want := chart.renderAlone("own", "{"+values+"}")
		got := chart.renderParent("alias: etcd, condition: etcd.enabled",
			"etcd: {enabled: true, fullnameOverride: own, "+values+"}")
		if diff := cmp.Diff(sources.ReplaceAllString(want, ""), sources.ReplaceAllString(got, "")); diff != "" {
			t.Errorf("%s (-release +fullnameOverride):\n%s", values, diff)
		}
	}
	for release, name := range map[string]string{"shop": "shop-etcd", "etcd-a": "etcd-a"} {
		labels := map[string]any{"app.kubernetes.io/name": "etcd", "app.kubernetes.io/instance": name}
		want := map[string]keptSpec{
			"ConfigMap/" + name: {}, "DaemonSet/" + name: {Selector: map[string]any{"matchLabels": labels}},
		}
		got := keptSpecs(t, chart.renderAlone(release, "{nameOverride: etcd, "+minimalConfig+"}"))
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("nameOverride in the release %s (-want +got):\n%s", release, diff)
		}
	}
}

func TestChartAsDependency(t *testing.T) {
	lab.System(t)
	chart := copyChart(t)
	const values = "etcd: {mode: StatefulSet, etcd: {auth: true}, imagePullSecrets: [{name: own}], " +
		minimalConfig + "}"
	for dependency, off := range map[string]string{
		"alias: etcd, condition: etcd.enabled":             "etcd: {enabled: false}",
		"alias: etcd, condition: etcd.enabled, tags: [db]": "{tags: {db: false}, " + values + "}",
	} {
		if got := chart.renderParent(dependency, off); strings.TrimSpace(got) != "" {
			t.Errorf("%s renders:\n%s", off, got)
		}
	}
	// Templates have one namespace in a release, and the parent's win.
	chart.run(`mkdir parent/templates
		echo '{{ define "etcd.url" }}{{ fail "the parent has this name" }}{{ end }}' >parent/templates/_own.tpl`)
	got := chart.renderParent("alias: etcd", "{global: {imagePullSecrets: [a, {name: b}, own]}, "+values+"}")
	if n := strings.Count(got, `imagePullSecrets: [{"name":"own"},{"name":"a"},{"name":"b"}]`); n != 2 {
		t.Errorf("%d pods have all pull secrets, want 2:\n%s", n, got)
	}
}

// TestChartMonitorsMembers follows the PodMonitor to the ports of the pods.
func TestChartMonitorsMembers(t *testing.T) {
	lab.System(t)
	const values = withMembers + ",monitoring.podMonitor=true"
	out, err := helmTemplate(t, values, "-s", "templates/monitoring.yaml").Output()
	var monitor struct {
		Spec struct {
			Selector            struct{ MatchLabels map[string]string }
			PodMetricsEndpoints []struct{ Port string }
		}
	}
	if err != nil || yaml.Unmarshal(out, &monitor) != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	scraped := map[string]int32{}
	for _, pod := range chartPods(t, values) {
		labels, c := maps.Clone(pod.Labels), pod.Spec.Containers[0]
		maps.Copy(labels, monitor.Spec.Selector.MatchLabels)
		for _, port := range c.Ports {
			for _, endpoint := range monitor.Spec.PodMetricsEndpoints {
				if endpoint.Port == port.Name && maps.Equal(labels, pod.Labels) {
					scraped[c.Name] = port.ContainerPort
				}
			}
		}
	}
	if want := map[string]int32{"stewardd": 7379, "etcd": 2381}; !maps.Equal(scraped, want) {
		t.Errorf("got %v, want %v", scraped, want)
	}
}
