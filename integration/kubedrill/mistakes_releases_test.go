package kubedrill

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"etcd-steward/integration/controlplane"
)

// undoReleases has the mistakes that only a release's records explain.
func undoReleases(r *rig) {
	for _, c := range []struct {
		name string
		test func(*app)
	}{
		{"adopted", releaseAdopted},
		{"secret", func(a *app) { releasePurged(a, "secret") }},
		{"configmap", func(a *app) { releasePurged(a, "configmap") }},
		{"dropped", releaseDropped},
		{"aborted", releaseAborted},
		{"flux", releaseElsewhere},
		{"held", releaseHeld},
	} {
		r.run(c.name, func(_ *testing.T, r *rig) {
			a := &app{rig: r, name: c.name, helm: true}
			a.shell("kubectl create namespace NAME")
			c.test(a)
		})
	}
}

const installSmall = "helm upgrade --install NAME testdata/small -n NAME "

// listSince returns the list of deletions, which must have one row, and the undo of that.
func (a *app) listSince(revision int64) (applyOutput, string) {
	a.t.Helper()
	a.mark()
	list := a.shell(fmt.Sprint("steward kube history --deleted --from-revision ", revision+1)).fits()
	rows := printedUndo.FindAllStringSubmatch(list.stdout, -1)
	if len(rows) != 1 {
		a.t.Fatalf("%d commands are listed", len(rows))
	}
	return list, rows[0][1]
}

// undoTwice types a command twice, and wants the app as it was after each time.
func (a *app) undoTwice(line string, before map[string]string) {
	a.t.Helper()
	for range 2 {
		_, exit := a.try(line)
		if left := a.differences(before); exit != 0 || len(left) > 0 {
			a.t.Fatalf("exit code %d, and %q differ", exit, left)
		}
	}
}

func releaseAdopted(a *app) {
	a.ApplyIn(a.t, a.name, drillCustom("Adopter"))
	a.shell(installSmall)
	owner := a.Get(a.t, "/apis/example.com/v1/namespaces/adopted/adopters/first").GetUID()
	const secret = "/api/v1/namespaces/adopted/secrets/login"
	a.Patch(a.t, secret, fmt.Sprintf(
		"metadata: {ownerReferences: [{apiVersion: example.com/v1, kind: Adopter, name: first, uid: %s, controller: true}]}", owner))
	a.settle()
	before, from := a.content(), a.mark()
	a.shell("helm uninstall NAME -n NAME")
	_, undo := a.listSince(from)
	a.undoTwice(undo, before)
	applyWants(a.rig, secret, "metadata.ownerReferences.0.uid", string(owner))
}

func releasePurged(a *app, driver string) {
	helm := "env HELM_DRIVER=" + driver + " "
	for i := range 3 {
		a.shell(fmt.Sprint(helm, installSmall, "--set unused=", i))
	}
	a.settle()
	before, from := a.content(), a.mark()
	a.shell("kubectl delete " + driver + " -n NAME -l owner=helm")
	list, undo := a.listSince(from)
	list.has(`Helm release \w+ -n \w+ 2 gone`).lacks(`routine.* (secrets|configmaps) \(`)
	a.undoTwice(undo, before)
	a.shell(helm + "helm rollback NAME 1 -n NAME")
}

var printedThen = regexp.MustCompile(`(?m)^ +then: (.*)$`)

// releaseDropped upgrades without the earlier values. Helm cannot render what was added to the ConfigMap.
func releaseDropped(a *app) {
	a.shell(installSmall + "--set extras=true")
	a.shell(`kubectl patch -n NAME cm/notes -p '{"data":{"by":"hand"}}'`)
	a.settle()
	before, from := a.content(), a.mark()
	a.shell(installSmall + "--set image=v2")
	list, undo := a.listSince(from)
	list.has("Helm upgrade of dropped -n dropped 2 gone dropped 2 objects", "undo: helm rollback dropped 1 -n dropped "+
		"then: steward kube apply configmaps/notes -n dropped --undo")
	applyAt(a.rig, 4, from, "--release dropped -n dropped --undo --yes").has("next: helm rollback dropped 1 -n dropped")
	applyType(a.rig, 3, "steward kube apply --release dropped -n dropped").has("objects back: " + undo)
	a.shell(undo)
	applyType(a.rig, 3, printedThen.FindStringSubmatch(list.stdout)[1]+" --yes").
		follow("next:", 0).follow("to proceed:", 0)
	a.settle()
	if left := a.differences(before); !slices.Equal(left, []string{`secrets\S*/sh.helm.release.v1.dropped.v1`}) {
		a.t.Errorf("%q differ, and only the superseded record should", left)
	}
}

func releaseAborted(a *app) {
	a.shell(installSmall + "--set hook=true")
	a.settle()
	before, from := a.content(), a.mark()
	applyType(a.rig, 1, a.expand("helm uninstall NAME -n NAME --timeout 1s"))
	a.shell("kubectl scale -n NAME deploy/web --replicas 0")
	_, undo := a.listSince(from)
	applyType(a.rig, 0, "steward kube apply --release aborted -n aborted --only-missing --yes "+toRevision(from))
	applyType(a.rig, 3, undo+" --yes --wait 0").has("differs deployments.apps/web")
	out := applyType(a.rig, 3, undo+" --yes").fits().has("spec.replicas: 0 -> 2", "1 object differs", "check again: .* --to-revision")
	list, _ := a.listSince(from)
	list.has("replaced 1 object has other content now, such as deployments.apps/web")
	applyType(a.rig, 3, "steward kube apply --release aborted -n aborted --yes").has("was not undone")
	out.follow("next:", 0).follow("to proceed:", 0)
	a.undoTwice(undo, before)
	list, _ = a.listSince(from)
	list.has("-n aborted 0 back")
}

// releaseElsewhere keeps the record as Flux does with a targetNamespace, and deletes in Helm's order.
func releaseElsewhere(a *app) {
	const name = "sh.helm.release.v1.flux.v1"
	a.shell(installSmall)
	a.shell("kubectl create namespace records")
	record := a.Get(a.t, "/api/v1/namespaces/flux/secrets/"+name)
	record.SetNamespace("records")
	record.SetResourceVersion("")
	text, err := json.Marshal(record.Object)
	must(a.t, err)
	a.Create(a.t, "/api/v1/namespaces/records/secrets", string(text))
	a.shell("kubectl delete -n NAME secret/" + name)
	a.settle()
	before := a.content()
	for _, line := range []string{"", "steward kube apply --release flux -n flux"} {
		from := a.mark()
		a.shell("kubectl label -n records --overwrite secret/" + name + " status=uninstalling")
		a.shell("kubectl delete -n NAME deploy/web secret/login")
		a.shell("kubectl delete -n records secret/" + name)
		list, undo := a.listSince(from)
		list.has(`Helm release flux -n records [2-9] gone`)
		if line != "" {
			// Once only: a repeat would rightly report the record that this test has moved as still deleted.
			a.shell(line + " --yes").has("3 created")
		}
		a.undoTwice(undo, before)
		applyWants(a.rig, "/api/v1/namespaces/records/secrets/"+name, "metadata.labels.status", "deployed")
	}
}

// releaseHeld has a CRD that waits for the finalizer of a resource.
func releaseHeld(a *app) {
	const crd = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/disks.example.com"
	a.ApplyIn(a.t, a.name, drillCustom("Disk"))
	a.Patch(a.t, "/apis/example.com/v1/namespaces/held/disks/first", "metadata: {finalizers: [example.com/wipe]}")
	a.shell("kubectl create -n NAME cm operator")
	from := a.mark()
	a.shell("kubectl delete -n NAME cm/operator crd/disks.example.com --wait=false")
	a.Await(a.t, crd, func(o *controlplane.Object) bool { return o.GetDeletionTimestamp() != nil })
	const objects = "cm/operator crd/disks.example.com -n held --undo --yes"
	applyAt(a.rig, 4, from, objects).fits().lacks("--yes --partial").
		has("waits for disks.example.com/first -n held, which has the finalizer example.com/wipe", "can destroy data").
		follow("skip its cleanup:", 0)
	a.AwaitGone(a.t, crd)
	applyAt(a.rig, 0, from, objects).has("created disks.example.com/first")
}
