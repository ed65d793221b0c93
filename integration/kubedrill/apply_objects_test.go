package kubedrill

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
)

const applyDefault = "/api/v1/namespaces/default"

func applyObject(r *rig, before int64) {
	const settings, arg = applyShop + "/configmaps/settings", "cm/settings -n shop"
	t := r.t
	r.Patch(t, settings, "data: {a: null}")
	a := applyAt(r, 0, before, arg+" -o json").answer()
	if got := fmt.Sprint(a.DryRun, a.Converged, a.Objects[0].Action, a.Objects[0].Fields); got !=
		"true <nil>changed[{data.a}]" {
		t.Errorf("got %s", got)
	}
	applyAt(r, 0, before, arg+" --yes --dry-run").has(`changed configmaps/settings -n shop data.a: \(none\) -> "one"`)
	applyWants(r, settings, "data.a", "")
	applyType(r, 0, a.Next)
	applyWants(r, settings, "data.a", "one")

	r.Patch(t, settings+"?fieldManager=hotfix", "data: {a: two, b: new}")
	applyAt(r, 4, before, arg+" --yes").has("nothing was changed")
	conflict := applyAt(r, 3, before, arg).fits().has("conflict configmaps/settings -n shop would overwrite "+
		`changes by hotfix data.a: "two" -> "one" data.b: "new" -> \(none\)`, "dry run: 1 conflict")
	applyWants(r, settings, "data.a", "two")
	conflict.follow("hint:", 0).has("overwrites changes by hotfix")
	applyWants(r, settings, "data.a", "one", "data.b", "")

	r.Delete(t, applyShop+"/configmaps/frozen")
	r.Create(t, applyShop+"/configmaps", "{metadata: {name: frozen}, immutable: true, data: {a: two}}")
	frozen := applyAt(r, 3, before, "cm/frozen -n shop --force-conflicts").fits().has("blocked .* immutable")
	frozen.follow("next:", 0)
	frozen.follow("hint:", 0)
	applyWants(r, applyShop+"/configmaps/frozen", "data.a", "one")

	applyAt(r, 3, before, "rs -n shop --yes").has("replicasets", "all selected objects are left out").
		follow("hint:", 0).has("kind: ReplicaSet")
	applyAt(r, 0, before, "ns/shop").has("this is only the Namespace object")
	r.Delete(t, applyBatch+"/cronjobs/due")
	applyAt(r, 0, before, "cj/due -n shop --resume-cronjobs --yes --wait 0").
		has("convergence was not checked")
	applyWants(r, applyBatch+"/cronjobs/due", "spec.suspend", "false")
}

func applySelector(r *rig, before int64) {
	t := r.t
	r.Delete(t, applyShop+"/configmaps/settings")
	r.Delete(t, applyShop+"/configmaps/owned")
	r.Patch(t, applyApps+"/deployments/web?fieldManager=deployer",
		`spec: {template: {spec: {containers: [{name: web, image: "web:2"}]}}}`)
	applyAt(r, 0, before, "-l app=web --force-conflicts --yes -o wide").has("created configmaps/settings",
		`changed deployments.apps/web .*image: "web:2" -> "web:1"`, "unchanged services/web",
		`left out pods/web-\S+ -n shop controlled by ReplicaSet`, "3 of 3 objects converged")
	applyWants(r, applyApps+"/deployments/web", "spec.template.spec.containers.web.image", "web:1",
		"status.updatedReplicas", "2", "status.replicas", "2")
	applyWantsNone(r, applyShop+"/configmaps/owned")

	r.Patch(t, applyApps+"/deployments/web/scale", "spec: {replicas: 3}")
	applyAt(r, 0, before, "deploy,hpa -n shop").has("spec.replicas is left to its autoscaler", "2 unchanged")
}

// applyDeny rejects writes of Secrets named db with a message that quotes a part of their value.
func applyDeny(r *rig) (allow func()) {
	r.Apply(r.t, `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: gossip}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [secrets]}]
  validations:
  - expression: object.metadata.name != 'db'
    messageExpression: "'weak: ' + object.data.password.substring(0, 10)"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: gossip}
spec: {policyName: gossip, validationActions: [Deny]}`)
	await := func(denied bool) {
		controlplane.Eventually(r.t, fmt.Sprint("the policy denies: ", denied), func() error {
			_, err := r.Do(r.t.Context(), "POST", applyDefault+"/secrets?dryRun=All", "metadata: {name: db}")
			if (err != nil) != denied {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
	}
	await(true)
	return func() {
		r.Delete(r.t, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/gossip")
		await(false)
	}
}

// applyFailure is rejected halfway, because no dry run is possible in a namespace that does not exist.
func applyFailure(r *rig, before int64) {
	const half = "/api/v1/namespaces/half"
	allow := applyDeny(r)
	failed := applyAt(r, 1, before, "sa,secrets,cm -n shop --into half --yes").fits().
		has("created serviceaccounts/app", "failed secrets/db .*gossip", "created configmaps/settings")
	applyWantsNone(r, half+"/secrets/db")
	allow()
	failed.follow("hint:", 0).has("unchanged serviceaccounts/app", "created secrets/db",
		"8 of 8 objects converged")
	applyWants(r, half, "metadata.managedFields.0.manager", "lab", "metadata.managedFields.1", "")
}

// applySecret relies on applyType, which searches every output for the values.
func applySecret(r *rig, before int64) {
	const db, arg = applyShop + "/secrets/db", "secret/db -n shop"
	t := r.t
	r.Patch(t, db, `{stringData: {password: hunter-two}, metadata: {annotations:
  {kubectl.kubernetes.io/last-applied-configuration: '{"stringData":{"password":"hunter-two"}}'}}}`)
	applyAt(r, 3, before, arg+" -o wide").has(`data.password: \(hidden\) -> \(hidden\)`)
	applyAt(r, 3, before, arg+" --show-secrets").has("aHVudGVyLW9uZQ==")
	applyAt(r, 0, before, arg+" --force-conflicts --yes -o json").has("hidden")
	applyWants(r, db, "data.password", "aHVudGVyLW9uZQ==")

	r.Patch(t, db, "data: {password: null, other: YQ==}")
	defer applyDeny(r)()
	applyAt(r, 3, before, arg).has("blocked .*gossip.* denied the request").lacks("kubectl delete")
	applyAt(r, 3, before, arg+" --show-secrets").has("weak: aHVudGVy")
}

// applyInterrupted previews an undo that has created its object, and has not yet given it back to its owner.
func applyInterrupted(t *testing.T, r *rig) {
	const half, content = applyDefault + "/configmaps/half", "{metadata: {name: half}, data: {a: old}}"
	r.Create(t, applyDefault+"/configmaps", content)
	before := r.mark()
	r.Delete(t, half)
	r.Create(t, applyDefault+"/configmaps?fieldManager=steward", content)
	applyAt(r, 3, before, "cm/half --undo --dry-run --yes").has("interrupted run")
	applyAt(r, 3, before, "cm/half --undo").follow("hint:", 0)
	applyAt(r, 0, before, "cm/half --undo --dry-run").lacks("interrupted run")
}

// applyTerminal changes the cluster while the command waits for an answer.
func applyTerminal(t *testing.T, r *rig) {
	const note = applyDefault + "/configmaps/note"
	r.Create(t, applyDefault+"/configmaps", "{metadata: {name: note}, data: {a: old}}")
	before := r.mark()
	r.Delete(t, note)
	s := applyOnTerminal(r, before, "cm/note")
	s.reply("n")
	s.ends(false, "aborted; nothing was changed")
	applyWantsNone(r, note)

	for _, meddle := range []func(){
		func() { r.Create(t, applyDefault+"/configmaps", "{metadata: {name: note}, data: {b: new}}") },
		func() { r.Patch(t, note, "data: {b: newer}") },
	} {
		s = applyOnTerminal(r, before, "cm/note --force-conflicts")
		s.await("Apply these objects?")
		meddle()
		s.reply("y")
		s.ends(false, "after the plan was made")
		applyWants(r, note, "data.a", "")
		if strings.Contains(s.process.Tail(1<<16), "--force-conflicts") {
			t.Error("the advised command would overwrite a change that was never shown")
		}
	}
	s = applyOnTerminal(r, before, "cm/note --force-conflicts")
	s.reply("y")
	s.ends(true, "1 of 1 object converged")
	applyWants(r, note, "data.a", "old", "data.b", "")
	applyOnTerminal(r, before, "cm/note").ends(true, "convergence was not checked")

	// An object that needed no write at the time of the question is compared again at the end.
	r.Create(t, applyDefault+"/configmaps", "metadata: {name: second}")
	before = r.mark()
	r.Delete(t, applyDefault+"/configmaps/second")
	s = applyOnTerminal(r, before, "cm/note cm/second")
	s.await("Apply these objects?")
	r.Patch(t, note, "data: {a: meddled}")
	s.reply("y")
	s.await(`data.a: "meddled" -> "old"`)
	s.ends(false, "1 object differs from the restore point")
}

// applyLostVolumes has a volume whose provisioner would delete it with its claim.
func applyLostVolumes(t *testing.T, r *rig) {
	const claim, volume = applyDefault + "/persistentvolumeclaims/scratch", applyVolumes + "scratch"
	r.Apply(t, `
apiVersion: v1
kind: PersistentVolume
metadata: {name: scratch, annotations: {pv.kubernetes.io/provisioned-by: lab}}
spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: lab, volumeHandle: scratch},
  persistentVolumeReclaimPolicy: Delete}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: scratch},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: scratch}}`)
	r.AwaitField(t, claim, "status.phase", "Bound")
	before := r.mark()
	r.Delete(t, claim)
	r.AwaitField(t, volume, "status.phase", "Released")
	doomed := applyAt(r, 4, before, "pvc/scratch --yes").fits().
		has("^warning .* its data is about to be deleted")
	doomed.follow("next:", 0)
	doomed.follow("hint:", 0)
	applyWants(r, claim, "status.phase", "Bound", "spec.volumeName", "scratch")
	applyAt(r, 0, before, "pv/scratch --force-conflicts --yes").
		has("keeps reclaim policy Retain", "1 unchanged")
	applyWants(r, volume, "spec.persistentVolumeReclaimPolicy", "Retain", "status.phase", "Bound")

	retained := r.mark()
	r.Delete(t, volume)
	r.Patch(t, volume, "metadata: {finalizers: null}")
	r.AwaitField(t, claim, "status.phase", "Lost")
	applyAt(r, 0, retained, "pvc/scratch --yes").has("created persistentvolumes/scratch")
	applyWants(r, claim, "status.phase", "Bound")

	r.Delete(t, claim)
	r.Delete(t, volume)
	r.AwaitGone(t, claim)
	r.AwaitGone(t, volume)
	applyAt(r, 4, before, "pvc/scratch --yes").has("^warning .* its data is probably lost", "--new-volumes")
	applyAt(r, 0, before, "pvc/scratch --new-volumes --yes --wait 0").has("without its former data")
	applyWants(r, claim, "spec.volumeName", "")
	applyWantsNone(r, volume)
}

// applyCRD returns a CRD with one version, whose spec has one field.
func applyCRD(kind, version, field string) string {
	return fmt.Sprintf(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %ss.apply.example}
spec:
  group: apply.example
  scope: Namespaced
  names: {plural: %[1]ss, kind: %s}
  versions:
  - {name: %s, served: true, storage: true, schema: {openAPIV3Schema:
      {type: object, properties: {spec: {type: object, properties: {%s: {type: integer}}}}}}}
`, strings.ToLower(kind), kind, version, field)
}

func applyCustom(t *testing.T, r *rig) {
	const (
		crd = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/gizmos.apply.example"
		v1  = "/apis/apply.example/v1/namespaces/default/gizmos"
		v2  = "/apis/apply.example/v2/namespaces/default/gizmos"
	)
	redefine := func(definition string) {
		r.Delete(t, crd)
		r.AwaitGone(t, crd)
		if r.Apply(t, definition); definition != "" {
			r.AwaitField(t, crd, "status.conditions.Established.status", "True")
			r.Await(t, v2, nil)
		}
	}
	r.Apply(t, applyCRD("Gizmo", "v1", "size")+
		"---\n{apiVersion: apply.example/v1, kind: Gizmo, metadata: {name: g}, spec: {size: 1}}")
	before := r.mark()
	r.Delete(t, v1+"/g")
	applyAt(r, 0, before, "gizmo/g --yes").has(" 1 created ")
	applyWants(r, v1+"/g", "spec.size", "1")

	redefine("")
	applyAt(r, 0, before, "gizmo/g --yes").fits().has(
		"^created customresourcedefinitions.apiextensions.k8s.io/gizmos.apply.example created gizmos")
	applyWants(r, v1+"/g", "spec.size", "1")

	redefine(applyCRD("Gizmo", "v2", "weight"))
	applyAt(r, 4, before, "gizmo/g --yes").fits().has(`blocked .*unknown field "spec.size"`)
	redefine(applyCRD("Gizmo", "v2", "size"))
	applyAt(r, 0, before, "gizmo/g --yes").has("converted from v1, which its CRD no longer serves, to v2")
	applyWants(r, v2+"/g", "spec.size", "1")

	_, err := r.KV.Put(t.Context(), r.Key("apply.example/orphans/default/o"),
		`{"apiVersion":"apply.example/v1","kind":"Orphan","metadata":{"name":"o","namespace":"default"}}`)
	must(t, err)
	applyAt(r, 4, r.mark(), "orphans/o --yes").has(`blocked .* needs \S+/orphans.apply.example, which does not exist`)
}

func applyConvergence(t *testing.T, r *rig) {
	const picky = "/apis/apps/v1/namespaces/default/deployments/picky"
	r.Apply(t, `
{apiVersion: v1, kind: ConfigMap, metadata: {name: picky}}
---
{apiVersion: v1, kind: Secret, metadata: {name: picky}, stringData: {a: hunter}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: picky}
spec:
  selector: {matchLabels: {app: picky}}
  template: {metadata: {labels: {app: picky}}, spec: {nodeSelector: {gpu: big}, containers: [{name: a, image: a}]}}`)
	before := r.mark()
	r.Delete(t, picky)
	r.Patch(t, applyDefault+"/secrets/picky", "data: null")
	s := applyOnTerminal(r, before, "deploy,cm,secret/picky --yes")
	s.await("waiting for 1 of 3: deployments.apps/picky")
	r.Delete(t, applyDefault+"/configmaps/picky")
	r.Patch(t, applyDefault+"/secrets/picky", "data: null")
	r.AwaitField(t, picky, "status.replicas", 1)
	r.Await(t, applyDefault+"/pods?labelSelector=app=picky", func(pods *controlplane.Object) bool {
		return controlplane.Field(pods, "items.0.status.conditions.PodScheduled.status") == "False" &&
			controlplane.Field(pods, "items.1") == ""
	})
	stuck := applyAt(r, 3, before, "deploy/picky --yes --wait 1s").fits().has("failed deployments.apps/picky",
		"scheduler: ", "didn't match Pod's node affinity/selector", "0 of 1 object converged")
	stuck.follow("next:", 0)
	a := applyAt(r, 3, before, "deploy/picky --yes --wait 1s -o json").answer()
	if *a.Converged || fmt.Sprint(a.Findings) != "[{scheduler FailedScheduling}]" {
		t.Errorf("got %+v", a)
	}
	r.Patch(t, "/api/v1/nodes/node-0", "metadata: {labels: {gpu: big}}")
	s.await("was deleted again")
	s.await("was changed back")
	s.ends(false, "1 of 3 objects converged")
	stuck.follow("hint:", 0)
}

func applyBadInput(r *rig, before int64) {
	t := r.t
	for _, args := range []string{
		"", "-A", "-l a=b --into x", "-n shop --into shop", "-n shop --into X_", "cms/a",
	} {
		applyAt(r, 2, before, args)
	}
	applyAt(r, 3, before, "-n shop -l app=none").has("no object matches").follow("hint:", 0).has("settings")

	_, err := r.KV.Put(t.Context(), r.Key("apply.example/halves/kube-public/half"), `{"apiVersion":"apply.`)
	must(t, err)
	applyAt(r, 4, r.mark(), "-n kube-public --yes").
		has("blocked halves.apply.example/half -n kube-public malformed")

	r.Delete(t, applyShop+"/configmaps/settings")
	_, err = r.KV.Put(t.Context(), r.Key("namespaces/kube-system"),
		`{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kube-system","uid":"other"}}`)
	must(t, err)
	applyAt(r, 4, before, "cm/settings -n shop --yes").has("belongs to another cluster").follow("hint:", 0)
	applyWantsNone(r, applyShop+"/configmaps/settings")
}
