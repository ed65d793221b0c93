package kubedrill

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

const applyCRDs = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"

// applyCases have namespaces of their own, and mostly wait for deletions.
func applyCases(_ *testing.T, r *rig) {
	for name, test := range map[string]func(*testing.T, *rig){
		"operator": applyOperator, "finished": applyFinished, "workloads": applyWorkloads,
		"webhook": applyWebhook, "old version": applyOldVersion, "snapshots": applySnapshots,
		"unreadable": applyUnreadable, "only missing": applyOnlyMissing, "edited": applyEditedInBurst,
		"overwritten": applyOverwritten, "operated release": applyOperatedRelease,
	} {
		r.run(name, func(t *testing.T, r *rig) {
			t.Parallel()
			test(t, r)
		})
	}
}

// applyFill creates a namespace with objects, and returns its path.
func applyFill(r *rig, name, documents string) string {
	home := "/api/v1/namespaces/" + name
	r.Create(r.t, "/api/v1/namespaces", "metadata: {name: "+name+"}")
	r.Await(r.t, home+"/serviceaccounts/default", nil)
	r.ApplyIn(r.t, name, documents)
	return home
}

func applyRemove(r *rig, paths ...string) {
	for _, path := range paths {
		r.Delete(r.t, path)
		r.AwaitGone(r.t, path)
	}
}

// applyOpenCRD returns a CRD that accepts all fields, with or without the subresource for the status.
func applyOpenCRD(group, kind, scope string, status bool) string {
	return fmt.Sprintf(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %ss.%s, annotations: {api-approved.kubernetes.io: unapproved}}
spec:
  group: %[2]s
  names: {plural: %[1]ss, kind: %[3]s}
  scope: %s
  versions:
  - {name: v1, served: true, storage: true, subresources: {%s},
     schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
`, strings.ToLower(kind), group, kind, scope, map[bool]string{true: "status: {}"}[status])
}

func applyDeployment(name string) string {
	return "\n---\n" + strings.ReplaceAll("{apiVersion: apps/v1, kind: Deployment, metadata: {name: NAME}, "+graphWorkload+"}", "NAME", name)
}

// applyFinished has Velero's reports 1687, 3519, 6015 and 8800.
func applyFinished(t *testing.T, r *rig) {
	const custom, jobs = "/apis/apply.example/v1/namespaces/ci/", "/apis/batch/v1/namespaces/ci/jobs/"
	home := applyFill(r, "ci", applyOpenCRD("apply.example", "Run", "Namespaced", true)+
		applyOpenCRD("apply.example", "Flow", "Namespaced", false)+`
{apiVersion: apply.example/v1, kind: Run, metadata: {name: done}}
---
{apiVersion: apply.example/v1, kind: Run, metadata: {name: open}}
---
{apiVersion: apply.example/v1, kind: Flow, metadata: {name: done}, status: {phase: Succeeded}}
---
{apiVersion: v1, kind: Pod, metadata: {name: once, labels: {lab/manual: "true"}}, spec: {containers: [{name: a, image: a}]}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: good}, spec: {ttlSecondsAfterFinished: 9000,
  template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: bad}, spec: {activeDeadlineSeconds: 1,
  template: {spec: {restartPolicy: Never, nodeSelector: {a: b}, containers: [{name: a, image: a}]}}}}`)
	r.Patch(t, custom+"runs/done/status", `status: {conditions: [{type: Succeeded, status: "True"}]}`)
	r.Patch(t, custom+"runs/open", "spec: {a: 1}")
	r.Patch(t, custom+"runs/open/status", "status: {ticket: 7, observedGeneration: 2}")
	r.Patch(t, home+"/pods/once/status", "status: {phase: Succeeded}")
	r.AwaitField(t, jobs+"good", "status.conditions.Complete.status", "True")
	r.AwaitField(t, jobs+"bad", "status.conditions.Failed.status", "True")
	before := r.mark()
	applyRemove(r, home)
	from := r.Revision(t)

	applyAt(r, 0, before, "-n ci").fits().has("runs.apply.example/open -n ci its status is dropped")
	done := applyAt(r, 0, before, "-n ci --keep-status --yes").has("left out runs.apply.example/done -n ci finished",
		"left out jobs.batch/bad -n ci finished", "left out pods/once -n ci finished")
	applyWantsNone(r, custom+"runs/done", jobs+"good", jobs+"bad", home+"/pods/once")
	applyWants(r, custom+"flows/done", "status.phase", "Succeeded")
	applyWants(r, custom+"runs/open", "status.ticket", "7", "status.observedGeneration", "1")

	done.follow("runs.apply.example/done", 0).has("^warning .* may start it again").follow("to proceed:", 0)
	applyWants(r, custom+"runs/done", "status.conditions.Succeeded.status", "True")
	for _, want := range []string{"3 created", "3 unchanged"} {
		applyAt(r, 0, before, "job/good job/bad pod/once -n ci --yes").fits().has(want)
	}
	applyWants(r, jobs+"good", "status.conditions.Complete.status", "True", "spec.suspend", "false")
	applyWants(r, jobs+"bad", "status.conditions.Failed.status", "True")
	applyWants(r, home+"/pods/once", "status.phase", "Succeeded", "spec.nodeName", "")
	pods, err := r.KV.Get(t.Context(), r.Key("pods/ci/"), clientv3.WithPrefix(), clientv3.WithMinCreateRev(from))
	if must(t, err); len(pods.Kvs) != 1 {
		t.Errorf("%d pods: a Job has run again", len(pods.Kvs))
	}
}

// applyWorkloads has Velero's reports 879, 2308, 3419, 4201, 6376 and 7862.
func applyWorkloads(t *testing.T, r *rig) {
	const classes, apps = "/apis/scheduling.k8s.io/v1/priorityclasses", "/apis/apps/v1/namespaces/load/"
	const pod = "{metadata: {name: %s}, spec: {priorityClassName: %[1]s, containers: [{name: a, image: a}]}}"
	home := applyFill(r, "load", `
{apiVersion: v1, kind: Service, metadata: {name: edge}, spec: {type: LoadBalancer, externalTrafficPolicy: Local,
  healthCheckNodePort: 30061, ports: [{port: 80, nodePort: 30060}]}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: load}, spec: {accessModes: [ReadWriteOnce],
  capacity: {storage: 1Gi}, csi: {driver: lab, volumeHandle: load}, claimRef: {namespace: load, name: data-db-0}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: db}]}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`+
		applyDeployment("rolled")+applyDeployment("paused"))
	for _, name := range []string{"changed", "deleted", "unknown"} {
		r.Create(t, classes, "{metadata: {name: "+name+"}, value: 10}")
		controlplane.Eventually(t, "admission knows the class", func() error {
			_, err := r.Do(t.Context(), "POST", home+"/pods", fmt.Sprintf(pod, name))
			return err
		})
	}
	for _, name := range []string{"deployments/rolled", "deployments/paused", "statefulsets/db"} {
		r.AwaitField(t, apps+name, "status.readyReplicas", 1)
	}
	r.Patch(t, apps+"deployments/paused", "spec: {paused: true}")
	r.Patch(t, apps+"deployments/rolled", "spec: {template: {metadata: {labels: {v: two}}}}")
	r.Await(t, apps+"deployments/rolled", func(o *controlplane.Object) bool {
		return o.GetAnnotations()["deployment.kubernetes.io/revision"] == "2"
	})
	r.AwaitField(t, home+"/persistentvolumeclaims/data-db-0", "metadata.ownerReferences.db.kind", "StatefulSet")
	applyRemove(r, classes+"/unknown")
	before := r.mark()
	applyRemove(r, classes+"/changed", classes+"/deleted")
	r.Create(t, classes, "{metadata: {name: changed}, value: 20}")
	applyRemove(r, home)
	r.AwaitField(t, applyVolumes+"load", "status.phase", "Released")

	applyAt(r, 1, before, "-n load --yes").fits().has("created priorityclasses.scheduling.k8s.io/deleted",
		"failed pods/unknown -n load .*no PriorityClass", " 1 failed",
		"deployments.apps/rolled -n load starts without earlier revisions").lacks("pending")
	applyWants(r, home+"/pods/changed", "spec.priority", "20")
	applyWants(r, home+"/pods/deleted", "spec.priority", "10")
	applyWants(r, home+"/persistentvolumeclaims/data-db-0", "spec.volumeName", "load",
		"metadata.ownerReferences.db.uid", string(r.Get(t, apps+"statefulsets/db").GetUID()))
	r.AwaitField(t, apps+"deployments/paused", "status.readyReplicas", 1)
	r.Patch(t, home+"/services/edge", "metadata: {labels: {a: b}}")
	applyAt(r, 0, before, "svc/edge -n load --force-conflicts --yes").has("1 changed")
	applyWants(r, home+"/services/edge", "spec.healthCheckNodePort", "30061", "spec.ports.0.nodePort", "30060")
}

// applyWebhook has Velero's reports 2443 and 5068. The webhook answers only while its Deployment is ready.
func applyWebhook(t *testing.T, r *rig) {
	const server, gadgets = "/apis/apps/v1/namespaces/hooked/deployments/hook", "/apis/apply.example/v1/namespaces/hooked/gadgets"
	pair := r.CA.IssueFor(t, "hook", time.Now().Add(time.Hour), "hook.hooked.svc")
	cert, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	must(t, err)
	listener, err := net.Listen("tcp", net.JoinHostPort(r.Kubelets.IP("node-0"), "0"))
	must(t, err)
	hook := &httptest.Server{Listener: listener, TLS: &tls.Config{Certificates: []tls.Certificate{cert}}}
	hook.Config = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		var review struct{ Request struct{ UID string } }
		o, err := r.Do(q.Context(), "GET", server, "")
		if err != nil || controlplane.Field(o, "status.readyReplicas") != "1" || json.NewDecoder(q.Body).Decode(&review) != nil {
			http.Error(w, "not ready", http.StatusBadGateway)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","response":{"uid":%q,"allowed":true}}`,
			review.Request.UID)
	})}
	hook.StartTLS()
	defer hook.Close()
	ca, err := os.ReadFile(r.CA.File)
	must(t, err)
	ip, port, _ := net.SplitHostPort(listener.Addr().String())
	home := applyFill(r, "hooked", fmt.Sprintf(`
{apiVersion: apply.example/v1, kind: Gadget, metadata: {name: issuer}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: own},
  spec: {defaultBackend: {service: {name: hook, port: {number: 443}}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: hook}, spec: {ports: [{port: 443}]}}
---
{apiVersion: v1, kind: Endpoints, metadata: {name: hook}, subsets: [{addresses: [{ip: %s}], ports: [{port: %s}]}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: hooked}
webhooks:
- name: hook.apply.example
  admissionReviewVersions: [v1]
  sideEffects: None
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: hooked}}
  clientConfig: {service: {namespace: hooked, name: hook}, caBundle: %s}
  rules: [{apiGroups: ["*"], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [gadgets, ingresses]}]`,
		ip, port, base64.StdEncoding.EncodeToString(ca))+applyDeployment("hook"))
	defer r.Delete(t, "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/hooked")
	before := r.mark()
	applyRemove(r, home)
	applyAt(r, 0, before, "-n hooked --yes").has("waiting to write", "7 of 7 objects converged").lacks("not restored")

	applyRemove(r, gadgets+"/issuer", server)
	applyAt(r, 4, before, "gadget/issuer -n hooked --yes").has("blocked .* failed calling webhook")
	applyAt(r, 0, before, "-n hooked --yes").has("is written once its webhook answers", "2 created")
	applyWants(r, gadgets+"/issuer", "metadata.name", "issuer")
}

// applyDefinition has a CRD without a schema, as in Velero's report 2159. Only old servers could store one.
func applyDefinition(t *testing.T, r *rig) {
	const crd, probes = applyCRDs + "probes.old.example", "/apis/old.example/v1/namespaces/probed/probes/"
	_, err := r.KV.Put(t.Context(), r.Key("apiextensions.k8s.io/customresourcedefinitions/probes.old.example"),
		`{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition",
"metadata":{"name":"probes.old.example","uid":"probes","generation":1,"creationTimestamp":"2020-01-01T00:00:00Z"},
"spec":{"group":"old.example","version":"v1","scope":"Namespaced","names":{"plural":"probes","kind":"Probe"}}}`)
	must(t, err)
	applyFill(r, "probed", `
{apiVersion: old.example/v1, kind: Probe, metadata: {name: a}, spec: {port: 1}}
---
{apiVersion: old.example/v1, kind: Probe, metadata: {name: b, finalizers: [old.example/hold]}}`)
	before := r.mark()
	r.Delete(t, crd)
	r.AwaitGone(t, probes+"a")
	during := r.mark()
	r.Patch(t, probes+"b", "metadata: {finalizers: null}")
	r.AwaitGone(t, crd)

	const midway = "CRD probes.old.example was already being deleted at the restore point.* --to-revision"
	applyAt(r, 4, during, "probes -A").has(midway).follow("hint:", 0).has("3 created")
	applyAt(r, 4, during, "crd/probes.old.example").has(midway)
	applyAt(r, 3, during, "probe/a -n probed").has(midway)
	applyAt(r, 0, during, "-n probed").has("warning " + midway)
	applyAt(r, 0, before, "probe/b -n probed").fits().has("had 1 more resource").
		follow("next:", 0).follow("to proceed:", 0).has("3 of 3 objects converged")
	applyWants(r, probes+"a", "spec.port", "1")
}

func applySnapshots(t *testing.T, r *rig) {
	const group = "snapshot.storage.k8s.io"
	const snapshots, contents = "/apis/" + group + "/v1/namespaces/snap/volumesnapshots/", "/apis/" + group + "/v1/volumesnapshotcontents/"
	applyFill(r, "snap", applyOpenCRD(group, "VolumeSnapshot", "Namespaced", true)+
		applyOpenCRD(group, "VolumeSnapshotContent", "Cluster", true))
	for _, c := range [][]any{
		{"kept", "Retain", "volumeHandle"},
		{"removed", "Retain", "volumeHandle"},
		{"imported", "Retain", "snapshotHandle"},
		{"lost", "Delete", "volumeHandle"},
	} {
		r.ApplyIn(t, "snap", fmt.Sprintf(`
{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s}, spec: {source: {persistentVolumeClaimName: data}}}
---
{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshotContent, metadata: {name: %[1]s}, spec: {driver: lab,
  deletionPolicy: %s, source: {%s: %[1]s}, volumeSnapshotRef: {namespace: snap, name: %[1]s, uid: old}}}`, c...))
		name := fmt.Sprint(c[0])
		r.Patch(t, snapshots+name+"/status", "status: {readyToUse: true, boundVolumeSnapshotContentName: "+name+"}")
		r.Patch(t, contents+name+"/status", "status: {readyToUse: true, snapshotHandle: "+name+"}")
	}
	before := r.mark()
	applyRemove(r, snapshots+"kept", snapshots+"removed", snapshots+"imported", snapshots+"lost",
		contents+"removed", contents+"lost")
	done := applyAt(r, 3, before, "volumesnapshots -n snap --yes").fits().
		has("^warning .*/lost -n snap: .* its data is probably lost", "1 object is missing")
	for _, name := range []string{"kept", "removed", "imported"} {
		applyWants(r, snapshots+name, "spec.source.persistentVolumeClaimName", "")
		applyWants(r, contents+controlplane.Field(r.Get(t, snapshots+name), "spec.source.volumeSnapshotContentName"),
			"spec.source.snapshotHandle", name, "spec.source.volumeHandle", "", "spec.deletionPolicy", "Retain",
			"spec.volumeSnapshotRef.name", name, "spec.volumeSnapshotRef.uid", "")
	}
	applyWants(r, contents+"kept", "spec.source.volumeHandle", "kept")
	done.follow("if needed:", 0).has("is a new snapshot").follow("to proceed:", 0)
	applyAt(r, 0, before, "volumesnapshots -n snap").has("dry run: 4 unchanged")
}

// applyUnreadable has PodTemplates, which this plane encrypts with a key that steward does not get.
func applyUnreadable(t *testing.T, r *rig) {
	home := applyFill(r, "sealed", `
{apiVersion: v1, kind: ConfigMap, metadata: {name: plain, labels: {app: sealed}}}
---
{apiVersion: v1, kind: PodTemplate, metadata: {name: a}, template: {spec: {containers: [{name: a, image: a}]}}}`)
	key, value := r.Key("kms.example/vaults/elsewhere/v"), "k8s:enc:kms:v2:lab:\x00\xff\n"
	_, err := r.KV.Put(t.Context(), key, value)
	must(t, err)
	before := r.mark()
	applyRemove(r, home+"/configmaps/plain")
	applyAt(r, 0, before, "-n sealed").has("unchanged podtemplates/a", "1 created")
	applyAt(r, 0, before, "-n sealed -l app=sealed").lacks("podtemplates")
	r.Patch(t, home+"/podtemplates/a", "metadata: {labels: {a: b}}")
	applyAt(r, 3, before, "-n sealed").has("blocked podtemplates/a -n sealed encrypted")
	applyAt(r, 0, before, "-n sealed --only-missing --yes").has("left out podtemplates/a -n sealed exists")

	_, err = r.KV.Delete(t.Context(), key)
	must(t, err)
	put := applyAt(r, 3, before, "vaults/v -n elsewhere -o json").answer().Objects[0].Next
	etcdctl := lab.Path("bin/tools/etcdctl") + " --endpoints " + r.Etcd.Endpoint(0)
	applyType(r, 0, strings.Replace(put, "| etcdctl", "| "+etcdctl, 1))
	got, err := r.KV.Delete(t.Context(), key, clientv3.WithPrevKV())
	if must(t, err); len(got.PrevKvs) != 1 || string(got.PrevKvs[0].Value) != value {
		t.Errorf("etcd had %v", got.PrevKvs)
	}
}

func applyOldVersion(t *testing.T, r *rig) {
	const ingress = "/apis/networking.k8s.io/v1/namespaces/aged/ingresses/web"
	applyFill(r, "aged", "")
	_, err := r.KV.Put(t.Context(), r.Key("ingress/aged/web"), `{"apiVersion":"networking.k8s.io/v1beta1","kind":"Ingress",
"metadata":{"name":"web","namespace":"aged","uid":"aged"},"spec":{"backend":{"serviceName":"web","servicePort":80}}}`)
	must(t, err)
	before := r.mark()
	applyAt(r, 0, before, "-n aged").has("unchanged ingresses")
	applyRemove(r, ingress)
	applyAt(r, 0, before, "-n aged --yes").has("created ingresses")
	applyWants(r, ingress, "spec.defaultBackend.service.port.number", "80")
}

// applyTwoMaps creates a namespace with the ConfigMaps a and b, and returns the path of its ConfigMaps.
func applyTwoMaps(t *testing.T, r *rig, namespace string) string {
	maps := applyFill(r, namespace, "") + "/configmaps"
	for _, name := range []string{"a", "b"} {
		r.Create(t, maps, "{metadata: {name: "+name+"}, data: {v: old}}")
	}
	return maps
}

func applyOnlyMissing(t *testing.T, r *rig) {
	maps := applyTwoMaps(t, r, "some")
	before := r.mark()
	r.Delete(t, maps+"/a")
	r.Patch(t, maps+"/b?fieldManager=rollout", "data: {v: new}")
	applyAt(r, 3, before, "cm a typo -n some").has("configmaps/typo -n some not found")
	applyAt(r, 2, before, "-n some --only-missing --force-conflicts")
	applyAt(r, 3, before, "cm a b a -n some").follow("only the missing objects:", 0).has("1 created, 1 left out")
	applyWants(r, maps+"/a", "data.v", "old")
	applyWants(r, maps+"/b", "data.v", "new")
}

// applyEditedInBurst edits an object between two deletions, so that no single restore point has both objects
// as they were deleted.
func applyEditedInBurst(t *testing.T, r *rig) {
	maps := applyTwoMaps(t, r, "edited")
	before := r.mark()
	r.Delete(t, maps+"/a")
	r.Patch(t, maps+"/b", "data: {v: new}")
	r.Delete(t, maps+"/b")
	applyAt(r, 0, before, fmt.Sprint("cm -n edited --dry-run --deleted-until ", r.mark())).
		has("configmaps/b -n edited, or an object in it, comes back without its last edit").lacks("/a -n edited, or")
	list := applyType(r, 0, fmt.Sprint("steward kube history --deleted cm -n edited --from-revision ", before+1))
	for _, undo := range printedUndo.FindAllStringSubmatch(list.lacks("undo all").stdout, -1) {
		applyType(r, 0, undo[1]+" --yes")
	}
	applyWants(r, maps+"/a", "data.v", "old")
	applyWants(r, maps+"/b", "data.v", "new")
}
