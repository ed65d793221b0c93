package release

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

const (
	plainExample = "systemd/container/statefulset.yaml"
	withMembers  = undecided + "," + optOut
	production   = withPassword + ",etcd.tlsSecret=tls,etcd.peerTLSSecret=peer,withholdIdentity=true"
)

const exampleHeader = `# Three etcd members that heal themselves, and the stewardd that backs them up (docs/operate/pods.md).
#
# It needs the Secret etcd-steward, with steward.yaml and the credentials that the page lists. With notify-urls
# in that Secret, stewardd sends notifications. etcd requires the Secret's etcd-password, and a NetworkPolicy
# closes its peer port. For TLS, use the Helm chart (docs/start/helm.md).
#
# Over an installation without a password, first read docs/reference/upgrading.md.
#
# In the sources, this file is rendered from the chart, with systemd/helm/statefulset-values.yaml.
`

// TestExampleIsRendered compares the plain example with the chart. STEWARD_UPDATE=1 writes the example.
func TestExampleIsRendered(t *testing.T) {
	lab.System(t)
	out, err := exec.CommandContext(t.Context(), lab.Tool(t, "helm"), "template", "etcd",
		lab.Path("systemd/helm/etcd-steward"), "-f", lab.Path("systemd/helm/statefulset-values.yaml"),
		"-s", "templates/networkpolicy.yaml", "-s", "templates/etcd.yaml", "-s", "templates/stewardd.yaml").Output()
	if err != nil {
		t.Fatal(err)
	}
	// The example is for any namespace.
	want := regexp.MustCompile(`(?m)^(# Source: .*|  namespace: .*|)\n`).ReplaceAllString(string(out), "")
	want = exampleHeader + want
	if os.Getenv("STEWARD_UPDATE") != "" {
		if err := os.WriteFile(lab.Path(plainExample), []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(want, read(t, lab.Path(plainExample))); diff != "" {
		t.Errorf("change the chart, and run this test with STEWARD_UPDATE=1 (-chart +example):\n%s", diff)
	}
}

// TestExampleOverRelease applies the example over that of 0.5.0, and the chart's mode under Pod Security.
func TestExampleOverRelease(t *testing.T) {
	lab.System(t)
	p := controlplane.Start(t, controlplane.Options{APIOnly: true})
	p.Apply(t, "{apiVersion: v1, kind: Namespace, metadata: {name: shop, "+
		"labels: {pod-security.kubernetes.io/warn: restricted}}}")
	kubectl := func(args ...string) string {
		return p.Kubectl(t, append([]string{"-n", "shop", "--warnings-as-errors"}, args...)...)
	}
	// What the volumes, the member list and the user's Secret depend on.
	kept := func() string {
		return kubectl("get", "service,statefulset,deployment", "-o", "jsonpath={range .items[*]}"+
			`{.metadata.name} {.metadata.uid} {.spec.selector} {.spec.volumeClaimTemplates} {.spec.replicas} `+
			`{..hostname} {..env[?(@.name=="DOMAIN")]} {..env[?(@.name=="ETCD_DATA_DIR")]} `+
			`{..env[?(@.name=="ETCD_INITIAL_ADVERTISE_PEER_URLS")]} {..volumeMounts[?(@.name=="data")]}{"\n"}{end}`)
	}
	kubectl("apply", "-f", "testdata/statefulset-0.5.0.yaml")
	before := kept()
	contains(t, "0.5.0", before, "8Gi", "etcd-members.$(NAMESPACE).svc", "stewardd")
	kubectl("apply", "-f", lab.Path(plainExample))
	if diff := cmp.Diff(before, kept()); diff != "" {
		t.Errorf("(-0.5.0 +now):\n%s", diff)
	}
	secrets := kubectl("get", "statefulset,deployment", "-o", "jsonpath={..secretName} {..secret.name} {..configMap}")
	if got := slices.Compact(strings.Fields(secrets)); !slices.Equal(got, []string{"etcd-steward"}) {
		t.Errorf("the pods mount %v", got)
	}
	contains(t, "the budget", kubectl("get", "pdb", "etcd", "-o", "jsonpath={.spec.selector}"), `{"app":"etcd"}`)

	chart, err := helmTemplate(t, production, "-n", "shop", "--output-dir", t.TempDir()).Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, wrote := range regexp.MustCompile(`wrote (.*)`).FindAllSubmatch(chart, -1) {
		kubectl("apply", "-f", string(wrote[1]))
	}
	kubectl("get", "statefulset/backup", "deployment/backup-stewardd", "pdb/backup")
}

// memberPod returns the pod of the chart's StatefulSet. Fields that Kubernetes lacks are errors.
func memberPod(t *testing.T, values string) core.PodSpec {
	t.Helper()
	out, err := helmTemplate(t, values).Output()
	for document := range strings.SplitSeq(string(out), "\n---\n") {
		var set apps.StatefulSet
		if strings.Contains(document, "\nkind: StatefulSet\n") {
			if err = yaml.UnmarshalStrict([]byte(document), &set); err == nil {
				return set.Spec.Template.Spec
			}
		}
	}
	t.Fatalf("no StatefulSet with %s: %v", values, err)
	return core.PodSpec{}
}

func TestChartMembers(t *testing.T) {
	lab.System(t)
	for values, want := range map[string]string{
		"etcd.replicas=5":                  "--restore",
		"etcd.new=true,etcd.restore=false": "--new",
		"etcd.restoreFrom=s3://b/shop":     "--restore --restore-from s3://b/shop",
	} {
		pod := memberPod(t, withMembers+","+values)
		c := pod.Containers[0]
		if got := strings.Join(c.Command, " "); c.Name != "etcd" || got != "/steward/steward member start "+want+" -- etcd" {
			t.Errorf("%s: container %s runs %s", values, c.Name, got)
		}
		if c.LivenessProbe != nil || c.StartupProbe != nil || c.Resources.Requests.Memory().IsZero() ||
			len(pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution) != 1 {
			t.Errorf("%s: %v", values, pod)
		}
	}
	for values, want := range map[string]map[string]string{
		withMembers + ",etcd.tlsSecret=tls,etcd.settings.quota-backend-bytes=8589934592": {
			"CLIENT_CERT_AUTH": "true", "PEER_KEY_FILE": "/etc/steward/etcd-key",
			"QUOTA_BACKEND_BYTES": "8589934592", "AUTO_COMPACTION_RETENTION": "1h",
		},
		production: {
			"CLIENT_CERT_AUTH": "false", "TRUSTED_CA_FILE": "/etc/steward/etcd-ca",
			"PEER_TRUSTED_CA_FILE": "/etc/etcd-peer/etcd-ca",
		},
		production + ",etcd.clientCertificates=false": {"TRUSTED_CA_FILE": "", "PEER_CLIENT_CERT_AUTH": "true"},
	} {
		got := map[string]string{}
		for _, v := range memberPod(t, values).Containers[0].Env {
			got[v.Name] = v.Value
		}
		for name, value := range want {
			if got["ETCD_"+name] != value {
				t.Errorf("%s: ETCD_%s is %q, want %q", values, name, got["ETCD_"+name], value)
			}
		}
	}
}

// TestChartWithholdsIdentity: stewardd gets every other credential of the manual, and the members get all.
func TestChartWithholdsIdentity(t *testing.T) {
	lab.System(t)
	const values = withMembers + ",withholdIdentity=true,config.s3.ca_file=/etc/steward/own.pem," +
		"config.copies[0].name=far"
	var got []string
	for _, v := range rendered[apps.Deployment](t, "stewardd.yaml", values).Spec.Template.Spec.Volumes {
		if v.Name == "config" {
			for _, item := range v.Projected.Sources[1].Secret.Items {
				got = append(got, item.Key)
			}
		}
	}
	_, table, _ := strings.Cut(read(t, lab.Path("docs/reference/configuration.md")), "| Credential |")
	table, _, _ = strings.Cut(table, "\n\n")
	want := regexp.MustCompile(`[a-z0-9]+(-[a-z]+)+`).FindAllString(table, -1)
	for _, name := range append(want, "age-identity", "own.pem", "copy-ca.far", "etcd-password.main") {
		if slices.Contains(got, name) == (name == "age-identity") {
			t.Errorf("%s is wrong in %v", name, got)
		}
	}
	if secret := memberPod(t, values).Volumes[1].Projected.Sources[1].Secret; secret.Items != nil {
		t.Errorf("the members get only %v", secret)
	}
}

func TestChartTLSKeys(t *testing.T) {
	lab.System(t)
	for values, want := range map[string]string{
		"etcd.tlsKeys.ca=ca.pem": "ca.pem tls.crt tls.key",
		"etcd.tlsKeys=null":      "ca.crt tls.crt tls.key", // as after `helm upgrade --reuse-values`
	} {
		pod := rendered[apps.DaemonSet](t, "stewardd.yaml", "etcd.tlsSecret=tls,"+values).Spec.Template.Spec
		items := pod.Volumes[0].Projected.Sources[2].Secret.Items
		if got := items[0].Key + " " + items[1].Key + " " + items[2].Key; got != want {
			t.Errorf("%s: got %s", values, got)
		}
	}
}
