package release

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	networking "k8s.io/api/networking/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

const (
	undecided    = "mode=StatefulSet"
	withPassword = undecided + ",etcd.auth=true"
	optOut       = "etcd.openToEveryPod=true"
	openRefusal  = "open to every pod"
	policyKind   = "\nkind: NetworkPolicy\n"
)

// TestChartClosesEtcd tries every combination of the values that decide who can use etcd.
func TestChartClosesEtcd(t *testing.T) {
	lab.System(t)
	for i := range 1 << 5 {
		auth, tls, certificates, open, own := i&1 != 0, i&2 != 0, i&4 != 0, i&8 != 0, i&16 != 0
		values := fmt.Sprintf("%s,etcd.auth=%t,etcd.clientCertificates=%t,etcd.openToEveryPod=%t,"+
			"etcd.ownNetworkPolicy=%t", undecided, auth, certificates, open, own)
		if tls {
			values += ",etcd.tlsSecret=tls"
		}
		needsCertificate := tls && certificates
		out, err := helmTemplate(t, values).CombinedOutput()
		want := auth || needsCertificate || open
		if (err == nil) != want || !want && !strings.Contains(string(out), openRefusal) {
			t.Errorf("%s: accepted should be %t: %v\n%.400s", values, want, err, out)
		}
		if want := auth && !needsCertificate && !own; strings.Contains(string(out), policyKind) != want {
			t.Errorf("%s: having a NetworkPolicy should be %t", values, want)
		}
	}
}

// TestChartOptOutIsTrue: nothing else counts, even where Helm does not apply the schema.
func TestChartOptOutIsTrue(t *testing.T) {
	lab.System(t)
	for _, value := range []string{`"false"`, `"no"`, `""`, `1`, `null`, `[false]`, `{"enabled": false}`} {
		for _, skip := range []string{"--skip-schema-validation=false", "--skip-schema-validation"} {
			out, err := helmTemplate(t, undecided, skip, "--set-json", "etcd.openToEveryPod="+value).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "openToEveryPod") {
				t.Errorf("%s, %s: %v\n%.400s", value, skip, err, out)
			}
		}
		out, err := helmTemplate(t, withPassword, "--skip-schema-validation",
			"--set-json", "etcd.ownNetworkPolicy="+value).CombinedOutput()
		if err != nil || !strings.Contains(string(out), policyKind) {
			t.Errorf("ownNetworkPolicy=%s removes the policy: %v", value, err)
		}
	}
}

// TestChartSettingsThatOpen: a setting of etcd that gets around the choice needs the opt-out.
func TestChartSettingsThatOpen(t *testing.T) {
	lab.System(t)
	const (
		certificates = undecided + ",etcd.tlsSecret=tls"
		gateway      = ",etcd.settings.listen-client-http-urls="
	)
	for values, want := range map[string]string{
		certificates + gateway + "http://0.0.0.0:2382":                              "LISTEN_CLIENT_HTTP_URLS",
		certificates + gateway + "https://0.0.0.0:2382":                             "",
		withPassword + gateway + "http://0.0.0.0:2382":                              "",
		withPassword + ",etcd.settings.enable-v2=true":                              "ENABLE_V2",
		withPassword + ",etcd.settings.enable-v2=false":                             "",
		certificates + ",env[0].name=ETCD_TRUSTED_CA_FILE":                          "TRUSTED_CA_FILE",
		production + ",env[0].name=ETCD_PEER_TRUSTED_CA_FILE,env[0].value=":         "PEER_TRUSTED_CA_FILE",
		production + ",env[0].name=ETCD_CONFIG_FILE,env[0].value=/a":                "CONFIG_FILE",
		withPassword + ",env[0].name=ETCD_LISTEN_PEER_URLS,env[0].value=http://:80": "LISTEN_PEER_URLS",
		certificates + ",env[0].name=HTTPS_PROXY,env[0].value=http://proxy":         "",
	} {
		out, err := helmTemplate(t, values).CombinedOutput()
		if (err == nil) != (want == "") || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v, want %q:\n%.400s", values, err, want, out)
		}
		chartPods(t, values+","+optOut)
	}
}

// TestChartRefusalCanBeTyped adds each of the three choices to the command that was refused.
func TestChartRefusalCanBeTyped(t *testing.T) {
	lab.System(t)
	const values = "{mode: StatefulSet, etcd: {clientCertificates: false}, " + minimalConfig + "}"
	chart := copyChart(t)
	chart.run(`mkdir -p top/charts
		echo "{apiVersion: v2, name: top, version: 1.0.0, dependencies: [{name: parent, version: '*'}]}" >top/Chart.yaml
		echo "{apiVersion: v2, name: parent, version: 1.0.0,
			dependencies: [{name: etcd-steward, version: '*', alias: db}]}" >parent/Chart.yaml
		cp -r parent top/charts`)
	for dir, values := range map[string]string{
		inParent: values, "parent": "db: " + values, "top": "parent: {db: " + values + "}",
	} {
		const render = `"$HELM" template shop "$1" -f - $3 <<<"$2"`
		_, message, err := chart.try(render, dir, values, "")
		choices := regexp.MustCompile(`--set \S+`).FindAllString(message, -1)
		if err == nil || len(choices) != 3 {
			t.Fatalf("%s: %v: %s", dir, err, message)
		}
		for i, want := range []string{"enable-auth", `ETCD_CLIENT_CERT_AUTH, value: "true"`, "http://0.0.0.0:2379"} {
			contains(t, choices[i], chart.run(render, dir, values, choices[i]), want)
		}
	}
}

// admits reports whether a policy lets a pod reach a TCP port of the pods that it selects. A pod in another
// namespace has nil labels.
func admits(policy networking.NetworkPolicy, from labels.Set, port int32, knowsRanges bool) bool {
	isSource := func(p networking.NetworkPolicyPeer) bool {
		isInScope := from != nil || p.NamespaceSelector != nil
		return p.PodSelector == nil || isInScope && selects(p.PodSelector, from)
	}
	isPort := func(p networking.NetworkPolicyPort) bool {
		isInRange := p.EndPort != nil && p.Port.IntVal < port && port <= *p.EndPort
		return p.Port.IntVal == port || knowsRanges && isInRange
	}
	return slices.ContainsFunc(policy.Spec.Ingress, func(rule networking.NetworkPolicyIngressRule) bool {
		return (len(rule.From) == 0 || slices.ContainsFunc(rule.From, isSource)) &&
			(len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, isPort))
	})
}

func selects(selector *meta.LabelSelector, pod labels.Set) bool {
	return forge.Must(meta.LabelSelectorAsSelector(selector)).Matches(pod)
}

// TestChartNetworkPolicy checks every port of the members.
func TestChartNetworkPolicy(t *testing.T) {
	lab.System(t)
	other := chartPods(t, withPassword+",fullnameOverride=other")
	for _, values := range []string{
		withPassword, withPassword + ",daemonName=1e3,nameOverride=db,podLabels.team=a",
		withPassword + ",etcd.tlsSecret=tls,etcd.clientCertificates=false,monitoring.podMonitor=true",
	} {
		var policy networking.NetworkPolicy
		out, err := helmTemplate(t, values, "-s", "templates/networkpolicy.yaml").Output()
		if err != nil || yaml.UnmarshalStrict(out, &policy) != nil {
			t.Fatalf("%s: %v\n%s", values, err, out)
		}
		if !slices.Equal(policy.Spec.PolicyTypes, []networking.PolicyType{networking.PolicyTypeIngress}) {
			t.Errorf("%s: the policy limits %v", values, policy.Spec.PolicyTypes)
		}
		for _, pod := range chartPods(t, values) {
			c := pod.Spec.Containers[0]
			if selects(&policy.Spec.PodSelector, pod.Labels) != (c.Name == "etcd") {
				t.Errorf("%s: the policy must select only the members, but is wrong about %s", values, c.Name)
			}
			// A member of 0.6.0 has no other label, and must keep its peers during a rolling update.
			if !admits(policy, labels.Set{"app": pod.Labels["app"]}, 2380, false) {
				t.Errorf("%s: %s cannot reach the peer port", values, c.Name)
			}
		}
		for _, stranger := range []labels.Set{nil, {}, other[0].Labels, other[1].Labels} {
			if !admits(policy, stranger, 2379, false) || !admits(policy, stranger, 2381, false) {
				t.Errorf("%s: clients or metrics need a network plugin that knows endPort", values)
			}
			for port := int32(1); port < 1<<16; port++ {
				if admits(policy, stranger, port, true) == (port == 2380) {
					t.Fatalf("%s: port %d is wrong for %v", values, port, stranger)
				}
			}
		}
	}
}
