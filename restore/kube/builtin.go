package kube

import (
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/runtime/schema"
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
