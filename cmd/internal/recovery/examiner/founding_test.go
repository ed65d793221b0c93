package examiner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/kubetest"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

// newStartupRule is that of a master with two static pods, one of which is held.
func newStartupRule(t *testing.T, apiFlags string) func(key string, value []byte) bool {
	root := t.TempDir()
	const pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: %s, namespace: %s}\n"
	fixture.Put(t, root, "etc/hostname", "Host1\n")
	fixture.Put(t, root, "etc/kubernetes/manifests/lb.yaml", fmt.Sprintf(pod, "haproxy", "lb"))
	fixture.Put(t, root, "etc/kubernetes/steward-parked/vip.yaml", fmt.Sprintf(pod, "kube-vip", "kube-system"))
	fixture.Put(t, root, "etc/kubernetes/keys.yaml", kubetest.EncryptionConfig("aesgcm:here"))
	fixture.Put(t, root, "etc/systemd/system/etcd.service", "[Service]\nExecStart=/bin/etcd --name m1\n")
	fixture.Put(t, root, "etc/systemd/system/kube-apiserver.service",
		"[Service]\nExecStart=/bin/kube-apiserver --encryption-provider-config=/etc/kubernetes/keys.yaml "+apiFlags)
	m := host.Detect(root)
	return startupRule(m, forge.Must(m.Etcd("")))
}

// A storedObject is one that Kubernetes has made by itself. name may begin with a namespace.
type storedObject struct {
	apiVersion, kind, name string
	managers               []string // each may end with /SUBRESOURCE
	metadata               string
}

func (o storedObject) stored() (key string, value []byte) {
	namespace, name, isNamespaced := strings.Cut(o.name, "/")
	if !isNamespaced {
		namespace, name = "", o.name
	}
	var fields []string
	for _, m := range o.managers {
		manager, subresource, _ := strings.Cut(m, "/")
		fields = append(fields, fmt.Sprintf("{manager: %q, subresource: %q}", manager, subresource))
	}
	u := kubetest.Parse(fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {namespace: %q, name: %q, "+
		"managedFields: [%s], %s}}", o.apiVersion, o.kind, namespace, name, strings.Join(fields, ","), o.metadata))[0]
	return kubetest.Key(u), kubetest.Value(u)
}

const (
	rbac      = "rbac.authorization.k8s.io/v1"
	mirror    = "annotations: {kubernetes.io/config.mirror: 1a2b}, ownerReferences: [{kind: Node, name: m2}]"
	bootstrap = "labels: {kubernetes.io/bootstrapping: rbac-defaults}"
)

var apiServer = []string{"kube-apiserver"}

// startupObjects are in the order of their creation. Some are of a release that does not exist yet.
var startupObjects = []storedObject{
	{"v1", "Namespace", "default", apiServer, ""},
	{"v1", "Namespace", "kube-future", apiServer, ""},
	{"future.k8s.io/v1", "Widget", "standard", apiServer, ""},
	{rbac, "ClusterRole", "system:node", apiServer, bootstrap},
	{rbac, "ClusterRoleBinding", "system:controller:widget-filler", apiServer, bootstrap},
	{rbac, "ClusterRole", "view", []string{"widget-filler", "kube-apiserver"}, bootstrap},
	{"v1", "ServiceAccount", "kube-system/widget-filler", nil, ""},
	{"v1", "ServiceAccount", "kube-public/default", nil, ""},
	{"v1", "ConfigMap", "default/kube-root-ca.crt", []string{"kube-controller-manager"}, ""},
	{"networking.k8s.io/v1", "ServiceCIDR", "kubernetes", []string{"kube-apiserver", "cidr-controller/status"}, ""},
	{
		"flowcontrol.apiserver.k8s.io/v1", "FlowSchema", "exempt",
		[]string{"api-priority-and-fairness-config-producer-v1"},
		"",
	},
	{"v1", "Node", "m1", []string{"kubelet", "kube-controller-manager", "kubelet/status"}, ""},
	{"v1", "Pod", "lb/keepalived-m2", []string{"kubelet"}, mirror},
}

// TestStartupObjects: what Kubernetes makes counts, and no longer once anybody else has written any of it.
func TestStartupObjects(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	isStartup := newStartupRule(t, "")
	counts := func(o storedObject) bool {
		key, value := o.stored()
		if random.IntN(2) == 0 {
			value = kubetest.Encrypt("aesgcm:here", key, value)
		}
		return isStartup(key, value)
	}
	others := []string{"kubectl-edit", "kubectl-patch/status", "helm", "kubeadm", "", "kubelet2", "my-controller"}
	for range 50 {
		for _, o := range startupObjects {
			if !counts(o) {
				t.Fatalf("%+v does not count", o)
			}
			changed := o
			switch random.IntN(4) {
			case 0: // a workload's controller has made it
				changed.managers = []string{"kube-controller-manager"}
				changed.metadata = "ownerReferences: [{kind: Deployment, name: web}]"
			case 1: // an object without any field has no manager
				changed.name, changed.managers, changed.metadata = o.name+"-2", nil, ""
			default:
				at, other := random.IntN(len(o.managers)+1), others[random.IntN(len(others))]
				changed.managers = slices.Insert(slices.Clone(o.managers), at, other)
			}
			if counts(changed) {
				t.Fatalf("%+v counts", changed)
			}
		}
	}
	for _, o := range []storedObject{
		{"v1", "Pod", "lb/haproxy-m1", []string{"kube-controller-manager"}, ""},
		{"v1", "Pod", "lb/haproxy-m1", nil, ""},
		{rbac, "ClusterRole", "system:mine", nil, bootstrap},
	} {
		if counts(o) {
			t.Errorf("%+v counts", o)
		}
	}
}

// TestUnreadableStartupObjects has values that only an external service could decrypt.
func TestUnreadableStartupObjects(t *testing.T) {
	const value = "k8s:enc:kms:v2:vault:x"
	usual, moved := newStartupRule(t, ""), newStartupRule(t, "--etcd-prefix /prod")
	for key, want := range map[string]bool{
		"masterleases/10.0.0.1":                          true,
		"clusterroles/system:node":                       true,
		"apiregistration.k8s.io/apiservices/v1.":         true,
		"configmaps/default/kube-root-ca.crt":            true,
		"leases/lb/plndr-cp-lock":                        true,
		"events/shop/web.18f6":                           true,
		"pods/kube-system/kube-vip-m1":                   true,
		"pods/lb/haproxy-host1":                          true,
		"pods/kube-system/haproxy-m1":                    false,
		"pods/kube-system/kube-vip-x7k2p":                false,
		"pods/kube-system/etcd-backup-29m1":              false,
		"pods/default/web":                               false,
		"serviceaccounts/kube-system/mine":               false,
		"apiregistration.k8s.io/apiservices/v1.acme.com": false,
		"acme.com/leases/shop/flat":                      false,
		"clusterroles/kubeadm:get-nodes":                 false,
		"configmaps/kube-system/kubeadm-config":          false,
		"namespaces/default-2":                           false,
		"secrets/kube-system/bootstrap-token-abcdef":     false,
		"namespaces/default\n/registry/secrets/a/b":      false,
	} {
		if usual("/registry/"+key, []byte(value)) != want || moved("/prod/"+key, []byte(value)) != want {
			t.Errorf("%q: got %t", key, !want)
		}
		if usual("/service/"+key, []byte(value)) {
			t.Errorf("%q counts outside of Kubernetes' prefix", key)
		}
	}
}
