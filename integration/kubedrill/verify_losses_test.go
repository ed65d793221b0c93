package kubedrill

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/restore/kube/converge"
)

// verifyMidDeletion restores to the revision at which a namespace is marked for deletion, and still full.
func verifyMidDeletion(t *testing.T, r *rig) {
	const namespace = "/api/v1/namespaces/guestbook"
	r.Create(t, "/api/v1/namespaces", "metadata: {name: guestbook}")
	r.Patch(t, namespace, "metadata: {labels: {team: a}}")
	r.Create(t, namespace+"/configmaps", "metadata: {name: entries}")
	r.Apply(t, drillCustom("Widget")+"---\n"+drillCustom("Gadget"))
	operated := fmt.Sprintf("metadata: {name: operated, ownerReferences: [{apiVersion: example.com/v1, "+
		"kind: Widget, name: first, uid: %s, controller: true}]}\n", r.Get(t, drillWidget).GetUID())
	r.Create(t, verifyPath+"secrets", operated+"stringData: {password: first}")
	r.Create(t, verifyPath+"serviceaccounts", operated)
	r.Patch(t, "/apis/example.com/v1/namespaces/default/gadgets/first", "metadata: {finalizers: [example.com/hold]}")
	r.Delete(t, drillDefinitions+"gadgets.example.com")
	r.KillControllers()
	r.Delete(t, namespace)
	marked, err := r.KV.Get(t.Context(), r.Key("namespaces/guestbook"))
	must(t, err)
	began := marked.Kvs[0].ModRevision
	r.Patch(t, namespace, "metadata: {labels: {team: b}}")
	point, file := r.mark(), filepath.Join(t.TempDir(), "snapshot.db")
	warns := func(args ...string) {
		t.Helper()
		if args[0] == "restore" {
			args = append(args, "--data-dir", t.TempDir()+"/unused", "--name=m",
				"--initial-cluster=m=http://127.0.0.1:1", "--initial-advertise-peer-urls=http://127.0.0.1:1")
		}
		_, notes, exit := r.steward(args...)
		t.Logf("%s\n%s", args, notes)
		for _, want := range []string{
			"namespaces/guestbook is being deleted", "gadgets.example.com is being deleted",
			fmt.Sprintf("--to-revision %d\n", began-1),
		} {
			if exit != 0 || strings.Count(notes, want) != 1 {
				t.Errorf("%s: exit code %d, want %q once", args, exit, want)
			}
		}
	}
	warns("restore", "data-dir", "--dry-run", toRevision(point))
	warns("restore", "data-dir", "--yes", toRevision(began))
	r.mustSteward("backup", "export", toRevision(point), "--to", file)
	warns("restore", "data-dir", "--dry-run", "--from-file", file)
	warns("drill", "--no-api", "--from-file", file)
	_, err = r.KV.Compact(t.Context(), point, clientv3.WithCompactPhysical())
	must(t, err)
	r.mustSteward("backup", "create") // only the change log has the beginning now
	warns("drill", "--no-api", "newest")

	r.restore(point, restoreOptions{})
	r.Delete(t, verifyPath+"serviceaccounts/operated")
	r.Delete(t, verifyPath+"secrets/operated")
	r.Create(t, verifyPath+"secrets", operated+"stringData: {password: second}")
	r.Kubectl(t, "patch", "secret/password", "--field-manager=cert-manager-certificates-issuing",
		"-p", `{"stringData": {"tls.crt": "renewed"}}`)
	verifySees(r, []string{verifyKeyFlag(r)},
		sight{"object-missing", converge.Failed, "", "namespaces/guestbook"},
		sight{"object-missing", "", "", "gadgets.example.com"},
		sight{"object-missing", converge.Waiting, converge.Controller, "Widget first has not created it again"},
		sight{"object-changed", converge.Failed, "", "secrets/operated"},
		sight{"object-changed", converge.Note, converge.Controller, "secrets/password"})
	r.Kubectl(t, "describe", "-n", "default", "--", "Widget.example.com/first")
}
