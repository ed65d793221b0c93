package release

import (
	"path/filepath"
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
	"etcd-steward/integration/manual"
)

// apiShell returns a shell with helm, kubectl and the chart, for a new API server that runs no pods.
func apiShell(t *testing.T) *shell {
	p := controlplane.Start(t, controlplane.Options{APIOnly: true})
	s := newShell(t, "KUBECONFIG="+p.Kubeconfig)
	s.env[0] = strings.Replace(s.env[0], "PATH=", "PATH="+filepath.Join(s.dir, "bin")+":", 1)
	s.env = append(s.env, "HOME="+s.dir)
	s.run(`mkdir -p bin systemd/helm; ln -s "$1" bin/helm; ln -s "$2" bin/kubectl; cp -rL "$3" systemd/helm`,
		lab.Tool(t, "helm"), lab.KubeTool(t, "kubectl"), lab.Path("systemd/helm/etcd-steward"))
	return s
}

// TestChartUpgradeNeedsOneValue installs the packed chart of 0.7.0, and upgrades it in each of Helm's ways.
func TestChartUpgradeNeedsOneValue(t *testing.T) {
	lab.System(t)
	s := apiShell(t)
	const (
		upgrade = `helm upgrade "$1" systemd/helm/etcd-steward $2`
		objects = `kubectl get service,statefulset,deployment,pdb,configmap -l app.kubernetes.io/instance="$1" -o \
			jsonpath='{range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.spec} {.data}{"\n"}{end}'`
	)
	for name, c := range map[string]struct{ etcd, way, value string }{
		"file":        {"storage: {size: 20Gi, className: ssd}", "-f values.yaml", optOut},
		"reused":      {"replicas: 5, settings: {snapshot-count: 9}", "--reuse-values", optOut},
		"only-tls":    {"tlsSecret: tls, clientCertificates: false", "--reset-then-reuse-values", optOut},
		"certificate": {"tlsSecret: tls", "--reuse-values", ""},
		"both":        {"tlsSecret: tls, auth: true", "-f values.yaml", ""},
		"password":    {"auth: true", "--reuse-values", ""},
	} {
		s.run(`echo "$3" >values.yaml; helm install "$1" "$2" -f values.yaml`, name,
			lab.Path("integration/release/testdata/etcd-steward-0.7.0.tgz"),
			"{mode: StatefulSet, etcd: {"+c.etcd+"}, "+minimalConfig+"}")
		before := s.run(objects, name)
		contains(t, name, before, "volumeClaimTemplates", "ETCD_INITIAL_CLUSTER", "steward.yaml")
		if c.value != "" {
			_, message, err := s.try(upgrade, name, c.way)
			if err == nil || !strings.Contains(message, c.value) {
				t.Errorf("%s, without a choice: %v: %s", name, err, message)
			}
			c.way += " --set " + c.value
		}
		notes := s.run(upgrade, name, c.way)
		if strings.Contains(notes, openRefusal) != (c.value == optOut) {
			t.Errorf("%s: the notes say:\n%s", name, notes)
		}
		after := s.run(objects, name)
		if name == "password" { // its members now wait for the Secret's key
			after = regexp.MustCompile(`,\{("mountPath":"[^"]*",)?"name":"password"(,"secret":.*?"etcd-steward"\})?\}`).
				ReplaceAllString(after, "")
		}
		if diff := cmp.Diff(before, after); diff != "" {
			t.Errorf("%s (-0.7.0 +now):\n%s", name, diff)
		}
	}
	if got := s.run("kubectl get networkpolicy -o jsonpath={.items[*].metadata.name}"); got != "password-peers" {
		t.Errorf("the policies are %q", got)
	}
}

// blockWith returns the first block of a page that has some text.
func blockWith(t *testing.T, page, text string) string {
	t.Helper()
	for _, b := range regexp.MustCompile("(?s)```.*?\n(.*?)```").FindAllStringSubmatch(read(t, lab.Path(page)), -1) {
		if strings.Contains(b[1], text) {
			return b[1]
		}
	}
	t.Fatalf("%s has no block with %q", page, text)
	return ""
}

// TestManualInstallsClosedEtcd types the examples of both pages, and finds each key that the members mount.
func TestManualInstallsClosedEtcd(t *testing.T) {
	lab.System(t)
	needPrograms(t, "openssl")
	const helm, pods = "docs/start/helm.md", "docs/operate/pods.md"
	s := apiShell(t)
	s.env = append(s.env, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret")
	recipient := regexp.MustCompile(`age1\w+`).FindString(s.run(blockWith(t, helm, "steward identity new")))
	write := func(file, text string) {
		s.run(`echo "$2" >"$1"`, file, strings.ReplaceAll(text, "age1…", recipient))
	}
	check := func() {
		var set apps.StatefulSet
		if err := yaml.Unmarshal([]byte(s.run("kubectl get statefulset etcd -o yaml")), &set); err != nil {
			t.Fatal(err)
		}
		var files []string
		for _, v := range set.Spec.Template.Spec.Volumes {
			if v.Secret != nil {
				files = append(files, mountedFiles(s, v.Secret.SecretName, v.Secret.Items)...)
			} else if v.Projected != nil {
				for _, source := range v.Projected.Sources {
					if source.Secret != nil {
						files = append(files, mountedFiles(s, source.Secret.Name, source.Secret.Items)...)
					}
				}
			}
		}
		if set.Spec.Template.Spec.Containers[0].StartupProbe == nil ||
			!slices.Contains(files, "etcd-password") || !slices.Contains(files, "age-identity") {
			t.Errorf("the members have no password, or cannot restore; they mount %v", files)
		}
	}

	write("values.yaml", blockWith(t, helm, "image: registry")+blockWith(t, helm, "mode: StatefulSet"))
	s.run(blockWith(t, helm, "openssl rand"))
	s.run(blockWith(t, helm, "openssl req"))
	s.run(`for purpose in sslserver sslclient; do
		openssl verify -CAfile ca.crt -purpose $purpose -verify_hostname etcd-0.etcd-members.default.svc tls.crt; done`)
	_, message, _ := s.try("helm install etcd systemd/helm/etcd-steward -f values.yaml --set etcd.auth=false,etcd.tlsSecret=")
	manual.Shows(t, "helm-open", message)
	install, _, _ := strings.Cut(blockWith(t, helm, "--set etcd.new=true"), "kubectl exec")
	s.run(strings.ReplaceAll(install, " --wait", ""))
	check()
	s.run("helm uninstall etcd; kubectl delete secret etcd-steward etcd-tls; rm etcd-password")

	write("steward.yaml", blockWith(t, pods, "endpoints:"))
	write("statefulset.yaml", read(t, lab.Path(plainExample)))
	s.run(blockWith(t, pods, "kubectl apply"))
	check()
	s.run("kubectl get networkpolicy etcd-peers")
}

// mountedFiles returns the files that a Secret gives to a volume. A missing Secret or key fails the test.
func mountedFiles(s *shell, secret string, items []core.KeyToPath) []string {
	s.t.Helper()
	keys := strings.Fields(s.run(
		`kubectl get secret "$1" -o go-template='{{range $k, $v := .data}}{{if $v}}{{$k}} {{end}}{{end}}'`, secret))
	if len(items) == 0 {
		return keys
	}
	var files []string
	for _, item := range items {
		if files = append(files, item.Path); !slices.Contains(keys, item.Key) {
			s.t.Errorf("the Secret %s lacks %s", secret, item.Key)
		}
	}
	return files
}
