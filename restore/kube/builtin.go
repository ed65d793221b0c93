package kube

import (
	"cmp"
	"maps"
	"strings"
	"sync"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	certificatesv1beta1 "k8s.io/api/certificates/v1beta1"
	coordinationv1 "k8s.io/api/coordination/v1"
	coordinationv1beta1 "k8s.io/api/coordination/v1beta1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	discoveryv1beta1 "k8s.io/api/discovery/v1beta1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	lifecyclev1alpha1 "k8s.io/api/lifecycle/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
	networkingv1beta1 "k8s.io/api/networking/v1beta1"
	nodev1 "k8s.io/api/node/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	resourcev1 "k8s.io/api/resource/v1"
	resourcev1beta1 "k8s.io/api/resource/v1beta1"
	resourcev1beta2 "k8s.io/api/resource/v1beta2"
	schedulingv1 "k8s.io/api/scheduling/v1"
	schedulingv1alpha3 "k8s.io/api/scheduling/v1alpha3"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	storagev1 "k8s.io/api/storage/v1"
	storagemigrationv1beta1 "k8s.io/api/storagemigration/v1beta1"
	apiextensionsv1 "k8s.io/apiextensions-api/pkg/apis/apiextensions/v1"
	apiextensionsv1beta1 "k8s.io/apiextensions-api/pkg/apis/apiextensions/v1beta1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	crdserverv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	crdserverv1beta1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1beta1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
)

// builtinTable lists the types that kube-apiserver stores, below their apiVersion. A row has the resource,
// the kind and the scope. Short names, a +category, and a /path that differs from the resource may follow.
// integration/kubedrill compares the table with the discovery of real API servers.
const builtinTable = `
v1
	configmaps              ConfigMap              namespaced  cm
	endpoints               Endpoints              namespaced  ep /services/endpoints
	events                  Event                  namespaced  ev
	limitranges             LimitRange             namespaced  limits
	namespaces              Namespace              cluster     ns
	nodes                   Node                   cluster     no /minions
	persistentvolumeclaims  PersistentVolumeClaim  namespaced  pvc
	persistentvolumes       PersistentVolume       cluster     pv
	pods                    Pod                    namespaced  po +all
	podtemplates            PodTemplate            namespaced
	replicationcontrollers  ReplicationController  namespaced  rc +all /controllers
	resourcequotas          ResourceQuota          namespaced  quota
	secrets                 Secret                 namespaced
	serviceaccounts         ServiceAccount         namespaced  sa
	services                Service                namespaced  svc +all /services/specs
	masterleases            Endpoints              internal
	peerserverleases        Endpoints              internal
	ranges                  RangeAllocation        internal
admissionregistration.k8s.io/v1
	mutatingadmissionpolicies          MutatingAdmissionPolicy           cluster  +api-extensions
	mutatingadmissionpolicybindings    MutatingAdmissionPolicyBinding    cluster  +api-extensions
	mutatingwebhookconfigurations      MutatingWebhookConfiguration      cluster  +api-extensions
	validatingadmissionpolicies        ValidatingAdmissionPolicy         cluster  +api-extensions
	validatingadmissionpolicybindings  ValidatingAdmissionPolicyBinding  cluster  +api-extensions
	validatingwebhookconfigurations    ValidatingWebhookConfiguration    cluster  +api-extensions
apiextensions.k8s.io/v1
	customresourcedefinitions  CustomResourceDefinition  cluster  crd crds +api-extensions /` + crdPath + `
apiregistration.k8s.io/v1
	apiservices  APIService  cluster  +api-extensions /apiregistration.k8s.io/apiservices
apps/v1
	controllerrevisions  ControllerRevision  namespaced
	daemonsets           DaemonSet           namespaced  ds +all
	deployments          Deployment          namespaced  deploy +all
	replicasets          ReplicaSet          namespaced  rs +all
	statefulsets         StatefulSet         namespaced  sts +all
autoscaling/v2
	horizontalpodautoscalers  HorizontalPodAutoscaler  namespaced  hpa +all
batch/v1
	cronjobs  CronJob  namespaced  cj +all
	jobs      Job      namespaced  +all
certificates.k8s.io/v1
	certificatesigningrequests  CertificateSigningRequest  cluster  csr
certificates.k8s.io/v1beta1
	clustertrustbundles     ClusterTrustBundle     cluster
	podcertificaterequests  PodCertificateRequest  namespaced
coordination.k8s.io/v1
	leases  Lease  namespaced
coordination.k8s.io/v1beta1
	leasecandidates  LeaseCandidate  namespaced
discovery.k8s.io/v1
	endpointslices  EndpointSlice  namespaced
flowcontrol.apiserver.k8s.io/v1
	flowschemas                  FlowSchema                  cluster
	prioritylevelconfigurations  PriorityLevelConfiguration  cluster
networking.k8s.io/v1
	ingressclasses   IngressClass   cluster
	ingresses        Ingress        namespaced  ing /ingress
	ipaddresses      IPAddress      cluster     ip
	networkpolicies  NetworkPolicy  namespaced  netpol
	servicecidrs     ServiceCIDR    cluster
node.k8s.io/v1
	runtimeclasses  RuntimeClass  cluster
policy/v1
	poddisruptionbudgets  PodDisruptionBudget  namespaced  pdb
rbac.authorization.k8s.io/v1
	clusterrolebindings  ClusterRoleBinding  cluster
	clusterroles         ClusterRole         cluster
	rolebindings         RoleBinding         namespaced
	roles                Role                namespaced
resource.k8s.io/v1
	deviceclasses           DeviceClass            cluster
	resourceclaims          ResourceClaim          namespaced
	resourceclaimtemplates  ResourceClaimTemplate  namespaced
	resourceslices          ResourceSlice          cluster
resource.k8s.io/v1beta2
	devicetaintrules  DeviceTaintRule  cluster
scheduling.k8s.io/v1
	priorityclasses  PriorityClass  cluster  pc
storage.k8s.io/v1
	csidrivers               CSIDriver              cluster
	csinodes                 CSINode                cluster
	csistoragecapacities     CSIStorageCapacity     namespaced
	storageclasses           StorageClass           cluster  sc
	volumeattachments        VolumeAttachment       cluster
	volumeattributesclasses  VolumeAttributesClass  cluster  vac
storagemigration.k8s.io/v1beta1
	storageversionmigrations  StorageVersionMigration  cluster
`

const crdPath = "apiextensions.k8s.io/customresourcedefinitions"

// origin is how a type became known.
type origin int

const (
	fromObjects origin = iota // its CRD is gone, or it belongs to another release of Kubernetes
	fromTable
	fromCRD
)

// storedType is a type and its place in etcd. It does not change once a Reader has it.
type storedType struct {
	Type
	path     string // between the prefix and the namespace or name
	origin   origin
	internal bool
	versions []string // all that its CRD defines; nil without a readable CRD
}

var builtinTypes = sync.OnceValue(func() (all []*storedType) {
	var in schema.GroupVersionKind
	for line := range strings.Lines(strings.TrimSpace(builtinTable)) {
		words := strings.Fields(line)
		if len(words) == 1 {
			in = schema.FromAPIVersionAndKind(words[0], "")
			continue
		}
		t := &storedType{path: words[0], origin: fromTable, internal: words[2] == "internal", Type: Type{
			Group: in.Group, Version: in.Version, Resource: words[0], Kind: words[1],
			Namespaced: words[2] == "namespaced",
		}}
		for _, word := range words[3:] {
			switch word[0] {
			case '/':
				t.path = word[1:]
			case '+':
				t.Categories = append(t.Categories, word[1:])
			default:
				t.ShortNames = append(t.ShortNames, word)
			}
		}
		all = append(all, t)
	}
	return all
})

// Builtin returns a built-in type by its resource, such as "deployments". It is meant for constants, and
// panics if the type does not exist.
func Builtin(resource string) Type {
	for _, t := range builtinTypes() {
		if t.Resource == resource {
			return t.Type
		}
	}
	panic("kube: no built-in type " + resource)
}

// scheme has the Go types that decode what API servers store: see NewestKind. It is built on first use,
// so that other commands do not pay for it.
var scheme = sync.OnceValue(func() *runtime.Scheme {
	s := runtime.NewScheme()
	all := runtime.NewSchemeBuilder(
		admissionregistrationv1.AddToScheme,
		appsv1.AddToScheme,
		autoscalingv1.AddToScheme,
		autoscalingv2.AddToScheme,
		batchv1.AddToScheme,
		certificatesv1.AddToScheme,
		certificatesv1beta1.AddToScheme,
		coordinationv1.AddToScheme,
		coordinationv1beta1.AddToScheme,
		corev1.AddToScheme,
		discoveryv1.AddToScheme,
		discoveryv1beta1.AddToScheme,
		flowcontrolv1.AddToScheme,
		lifecyclev1alpha1.AddToScheme,
		networkingv1.AddToScheme,
		networkingv1beta1.AddToScheme,
		nodev1.AddToScheme,
		policyv1.AddToScheme,
		rbacv1.AddToScheme,
		resourcev1.AddToScheme,
		resourcev1beta1.AddToScheme,
		resourcev1beta2.AddToScheme,
		schedulingv1.AddToScheme,
		schedulingv1alpha3.AddToScheme,
		schedulingv1beta1.AddToScheme,
		storagev1.AddToScheme,
		storagemigrationv1beta1.AddToScheme,
		apiextensions.AddToScheme,
		crdserverv1.AddToScheme, // with the defaults and conversions
		crdserverv1beta1.AddToScheme,
	)
	utilruntime.Must(all.AddToScheme(s))
	return s
})

// A Message is a value of a Go type of k8s.io/api.
type Message interface {
	runtime.Object
	Marshal() ([]byte, error)
	Unmarshal(data []byte) error
}

// NewMessage returns an empty value of a built-in kind, if this build knows it in that version. Versions
// with the same fields share the Go type of the newest.
func NewMessage(kind schema.GroupVersionKind) (Message, bool) {
	object, err := scheme().New(NewestKind(kind))
	m, ok := object.(Message)
	return m, ok && err == nil
}

// asServed converts a stored value to the version that API servers serve.
func asServed(m Message, kind schema.GroupVersionKind) (runtime.Object, error) {
	if old, ok := m.(*apiextensionsv1beta1.CustomResourceDefinition); ok {
		hub, crd := &apiextensions.CustomResourceDefinition{}, &apiextensionsv1.CustomResourceDefinition{}
		scheme().Default(old)
		if err := scheme().Convert(old, hub, nil); err != nil {
			return nil, err
		}
		if err := scheme().Convert(hub, crd, nil); err != nil {
			return nil, err
		}
		m, kind.Version = crd, "v1"
	}
	fillOnRead(m)
	return PromoteVersion(m, kind)
}

// fillOnRead sets the fields that an API server serves without having stored them.
func fillOnRead(m Message) {
	switch o := m.(type) {
	case *appsv1.StatefulSet:
		for i := range o.Spec.VolumeClaimTemplates {
			claim := &o.Spec.VolumeClaimTemplates[i]
			claim.APIVersion, claim.Kind = "v1", "PersistentVolumeClaim"
		}
	case *batchv1.Job:
		if len(o.Labels) == 0 {
			o.Labels = maps.Clone(o.Spec.Template.Labels)
		}
	case *corev1.PersistentVolumeClaim:
		o.Status.Phase = cmp.Or(o.Status.Phase, corev1.ClaimPending)
	}
}
