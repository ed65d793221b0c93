package kubedrill

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	policyField   = "spec.persistentVolumeReclaimPolicy"
	deletionField = "metadata.deletionTimestamp"
)

// A usedClaim is the claim "data" of the pod "db". Its namespace and its volume have one name.
type usedClaim struct {
	*rig
	name, uid                     string
	namespace, claim, volume, pod string // paths of the API
	before                        int64
}

// useClaim binds a claim to a volume that would go with it.
func useClaim(r *rig, name string) *usedClaim {
	home := "/api/v1/namespaces/" + name
	c := &usedClaim{
		rig: r, name: name, namespace: home, claim: home + "/persistentvolumeclaims/data",
		volume: applyVolumes + name, pod: home + "/pods/db",
	}
	r.Create(r.t, "/api/v1/namespaces", "metadata: {name: "+name+"}")
	r.Await(r.t, home+"/serviceaccounts/default", nil)
	r.ApplyIn(r.t, name, strings.ReplaceAll(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: NAME, annotations: {pv.kubernetes.io/provisioned-by: lab}}
spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: lab, volumeHandle: NAME},
  persistentVolumeReclaimPolicy: Delete}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: NAME}}
---
{apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {nodeName: node-0, containers: [{name: c, image: v1}],
  volumes: [{name: d, persistentVolumeClaim: {claimName: data}}]}}`, "NAME", name))
	c.uid = string(r.AwaitField(r.t, c.claim, "status.phase", "Bound").GetUID())
	c.before = r.mark()
	return c
}

func (c *usedClaim) undoLine(flags string) string {
	return fmt.Sprintf("steward kube apply pvc/data -n %s --undo %s %s", c.name, toRevision(c.before), flags)
}

func (c *usedClaim) undo(exit int, flags string) applyOutput {
	c.t.Helper()
	return applyType(c.rig, exit, c.undoLine(flags))
}

func (c *usedClaim) wantCancelled() {
	c.t.Helper()
	applyWants(c.rig, c.claim, "metadata.uid", c.uid, deletionField, "", "status.phase", "Bound")
	applyWants(c.rig, c.volume, deletionField, "", policyField, "Retain", "status.phase", "Bound")
}

// wantRefused types the cancellation, which must retain the volume and leave the claim's value alone.
func (c *usedClaim) wantRefused(flags, why string) applyOutput {
	c.t.Helper()
	version := c.Get(c.t, c.claim).GetResourceVersion()
	out := c.undo(4, "--cancel-deletion --yes "+flags).has(why).lacks("cancelled the", "proven")
	applyWants(c.rig, c.claim, "metadata.resourceVersion", version)
	applyWants(c.rig, c.volume, policyField, "Retain", "metadata.annotations.etcd-steward-proof", "")
	return out
}

// wantNeverReclaimable reads every version of the volume: a provisioner acts on a released one.
func (c *usedClaim) wantNeverReclaimable() {
	c.t.Helper()
	key, reader := c.Key("persistentvolumes/"+c.name), kube.NewReader(kube.Options{})
	for at := c.Revision(c.t); at > c.before; {
		r, err := c.KV.Get(c.t.Context(), key, clientv3.WithRev(at))
		must(c.t, err)
		o, _ := reader.Object(revision.KeyValue{Key: []byte(key), Value: r.Kvs[0].Value})
		u, err := o.Decode()
		must(c.t, err)
		if converge.StoredBinding(o).Volume.Name == "" && controlplane.Field(u, policyField) != "Retain" &&
			r.Kvs[0].ModRevision > c.before {
			c.t.Errorf("revision %d: the volume is released with the policy Delete", at)
		}
		at = r.Kvs[0].ModRevision - 1
	}
}

// undoClaim deletes a claim that a pod uses, and types what is printed.
func undoClaim(t *testing.T, r *rig) {
	c := useClaim(r, "used")
	r.Delete(t, c.claim)
	changed := r.Patch(t, c.claim, "metadata: {labels: {set: later}}")
	r.mark()
	const fate = `data -n used is being deleted, and goes as soon as no pod uses it. .*DELETES THE DATA of volume used, `
	const retain = ` reclaim policy is Delete.*kubectl patch persistentvolumes/used .*Retain`
	list := applyType(r, 0, "steward kube history --deleted -n used").has(fate + "whose" + retain)
	applyType(r, 0, "steward kube history pvc/data -n used").has(fate + "if its" + retain)
	applyType(r, 3, fmt.Sprintf("steward kube diff %d live -n used", c.before)).has(fate + "if its" + retain)
	list.follow("undo:", 3).has(fate+"whose"+retain, "--cancel-deletion")
	applyWants(r, c.volume, policyField, "Delete")

	retained := c.undo(4, "--yes").fits().lacks("nothing was changed", "proven")
	applyWants(r, c.volume, policyField, "Retain")
	applyWants(r, c.claim, "metadata.resourceVersion", changed.GetResourceVersion())
	cancelled := retained.follow("hint:", 0).has("backup .* proven.*cancelled the deletion of persistentvolumeclaims/data")
	c.wantCancelled()
	want, got := changed.DeepCopy(), r.Get(t, c.claim)
	want.SetDeletionTimestamp(nil)
	want.SetDeletionGracePeriodSeconds(nil)
	if want.SetResourceVersion(got.GetResourceVersion()); !reflect.DeepEqual(got, want) {
		t.Errorf("more than the marks has changed:\n got %v\nwant %v\n%s", got, want, cancelled.stderr)
	}
	retained.follow("hint:", 0).lacks("proven", "cancelled")
	retained.follow("to set it back", 0)
	applyWants(r, c.volume, policyField, "Delete")
}

// TestClaims has the other ways in which the deletion of a claim can be under way.
func TestClaims(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{Nodes: 1})
	for _, test := range []struct {
		name string
		run  func(*usedClaim)
	}{
		{"shown", claimShown},
		{"volume", claimVolume},
		{"both", claimBoth},
		{"no-recorder", claimWithoutRecorder},
		{"terminal", claimOnTerminal},
		{"unknown-field", claimUnknownField},
		{"other-etcd", claimOtherEtcd},
		{"no-etcd", claimWithoutEtcd},
		{"namespace", claimInNamespace},
		{"owner", claimOfOwner},
		{"released", claimReleased},
		{"other-kind", claimOtherKind},
		{"volume-gone", claimVolumeGone},
	} {
		r.run(test.name, func(_ *testing.T, r *rig) { test.run(useClaim(r, test.name)) })
	}
	random := rand.New(rand.NewPCG(lab.Seed(t), 0)) //nolint:gosec // no secret
	for i := range 12 {
		name, pause := fmt.Sprint("race-", i), time.Duration(random.IntN(30))*time.Millisecond
		r.run(name, func(_ *testing.T, r *rig) { claimRaced(useClaim(r, name), i, pause) })
	}
	r.run("encrypted", claimEncrypted)
}

func claimShown(c *usedClaim) {
	c.Delete(c.t, c.claim)
	during, fate := c.mark(), "data -n shown is being deleted, and goes .*DELETES THE DATA of volume shown"
	applyType(c.rig, 0, "steward kube get pvc -n shown").has("shown: is being deleted.*DELETES THE DATA")
	applyType(c.rig, 3, fmt.Sprintf("steward kube diff live %d -n shown", c.before)).has(fate)
	applyAt(c.rig, 4, c.before, "pvc/data -n shown --yes").has(fate, "nothing was changed")
	c.undo(3, "--cancel-deletion --yes --dry-run").has(fate).has("a real run retains the volume")
	applyAt(c.rig, 4, during+1e6, "pvc/data -n shown --cancel-deletion --yes").
		has(`no volume was retained.* patch persistentvolumes?[ /]VOLUME .*"Retain"`)
	applyWants(c.rig, c.volume, policyField, "Delete")
	for _, how := range []string{"--dry-run", "--yes"} {
		applyType(c.rig, 0, fmt.Sprintf("steward restore data-dir %s %s --data-dir %s/unused --name=m "+
			"--initial-cluster=m=http://127.0.0.1:1 --initial-advertise-peer-urls=http://127.0.0.1:1",
			how, toRevision(during), c.t.TempDir())).has(fate+", whose", "Before the deletion: ")
	}
	applyAt(c.rig, 3, during, "pvc/data -n shown --cancel-deletion --yes").has("cannot be cancelled: the restore point")
	applyType(c.rig, 0, "steward kube apply pvc/data -n shown --cancel-deletion --yes").has("1 of 1 object converged")
	c.wantCancelled()
	c.mark()
	applyType(c.rig, 0, "steward kube history --deleted -n shown").has(`data -n shown 0 back`).lacks("warning")
}

func claimVolume(c *usedClaim) {
	c.Delete(c.t, c.volume)
	c.mark()
	applyType(c.rig, 0, "steward kube history --deleted pv/volume").
		has("goes as soon as persistentvolumeclaims/data -n volume is gone").
		follow("undo:", 3).follow("hint:", 0).has("cancelled the deletion of persistentvolumes/volume")
	c.wantCancelled()
}

func claimBoth(c *usedClaim) {
	applyType(c.rig, 0, "kubectl delete -n both pvc/data pv/both --cascade=foreground --wait=false")
	for _, path := range []string{c.claim, c.volume} { // the garbage collector would race with the write
		c.Await(c.t, path, func(o *controlplane.Object) bool {
			return !strings.Contains(fmt.Sprint(o.GetFinalizers()), "foregroundDeletion")
		})
	}
	c.undo(0, "--cancel-deletion --yes -o json").has(`"cancelled": true`, `"safety_backup": "`).
		lacks("repair_backup")
	c.wantCancelled()
}

// claimWithoutRecorder uses a copy of the store, to which stewardd does not write.
func claimWithoutRecorder(c *usedClaim) {
	store := c.t.TempDir()
	applyType(c.rig, 0, "steward backup copy --to "+store)
	c.Delete(c.t, c.claim)
	undo := "--cancel-deletion --yes --store " + store
	get := "steward kube get pvc/data -n no-recorder -o yaml --store " + store
	c.undo(0, undo).has("has the repair")
	applyType(c.rig, 0, get).lacks("deletionTimestamp")
	c.undo(0, undo).lacks("proven")

	// A run that is killed leaves only its safety backup.
	second, err := filepath.Glob(store + "/main/*/snapshots/*/*.json")
	must(c.t, err)
	must(c.t, os.Remove(slices.Max(second)))
	applyType(c.rig, 0, get).has("deletionTimestamp")
	c.undo(0, undo).has("has the repair")
	applyType(c.rig, 0, get).lacks("deletionTimestamp")
}

func claimOnTerminal(c *usedClaim) {
	c.Delete(c.t, c.claim)
	answer := func(s *applySession, question, line string) {
		s.await(question)
		_, err := io.WriteString(s.keyboard, line+"\n")
		must(c.t, err)
	}
	s := applyOnTerminal(c.rig, c.before, "pvc/data -n terminal --undo")
	answer(s, "Keep the data", "yes")
	answer(s, "Cancel the deletion", "no")
	s.ends(false, "--cancel-deletion")
	s = applyOnTerminal(c.rig, c.before, "pvc/data -n terminal --undo")
	answer(s, "Cancel the deletion", "yes")
	s.ends(true, "1 of 1 object converged")
	c.wantCancelled()
}

// claimUnknownField has a value as a later Kubernetes may write it.
func claimUnknownField(c *usedClaim) {
	const field = "\xfa\x7f\x05later" // number 2047
	key := c.Key("persistentvolumeclaims/unknown-field/data")
	read := func() []byte {
		r, err := c.KV.Get(c.t.Context(), key)
		must(c.t, err)
		return r.Kvs[0].Value
	}
	want := append(read(), field...)
	c.Delete(c.t, c.claim)
	_, err := c.KV.Put(c.t.Context(), key, string(read())+field)
	must(c.t, err)
	c.undo(0, "--cancel-deletion --yes")
	if got := read(); !bytes.Equal(got, want) {
		c.t.Errorf("got %q, want %q", got, want)
	}
}

// claimOtherEtcd names an etcd that has the same values.
func claimOtherEtcd(c *usedClaim) {
	c.Delete(c.t, c.claim)
	other := lab.StartEtcd(c.t, lab.EtcdOptions{UnsafeNoFsync: true})
	flags, kv := "--endpoints "+other.Endpoint(0), other.Client(c.t)
	c.wantRefused(flags, "this etcd is not the API server's")
	all, err := c.KV.Get(c.t.Context(), c.Key("persistentvolume"), clientv3.WithPrefix())
	must(c.t, err)
	for _, x := range all.Kvs {
		_, err := kv.Put(c.t.Context(), string(x.Key), string(x.Value))
		must(c.t, err)
	}
	c.wantRefused(flags, "lacks what the API server has just written")
	if now, err := kv.Get(c.t.Context(), "any"); err != nil || now.Header.Revision != 1+all.Count {
		c.t.Errorf("the other etcd was written to: %v, %v", now, err)
	}
}

func claimWithoutEtcd(c *usedClaim) {
	c.Delete(c.t, c.claim)
	out := c.wantRefused("--endpoints http://"+lab.NoListener, "type the command on a master")
	out.follow(" 1. ", 0)
	out.follow(" 2. ", 0)
	out.follow(" 3. ", 0).follow("to proceed:", 0)
	applyWants(c.rig, c.claim, "status.phase", "Bound", "spec.volumeName", c.name)
	c.wantNeverReclaimable()
}

func claimInNamespace(c *usedClaim) {
	c.Patch(c.t, c.pod, "metadata: {finalizers: [example.com/hold]}")
	c.Kubelets.Kill() // the pod is slow to stop
	c.Delete(c.t, c.namespace)
	c.mark()
	const fate = "goes with its namespace, as soon as its pods have stopped.*DELETES THE DATA"
	applyType(c.rig, 0, "steward kube history --deleted -n namespace").has(fate)
	applyAt(c.rig, 4, c.before, "ns/namespace --undo").has(fate)
	applyAt(c.rig, 4, c.before, "-n namespace --undo --yes").has(fate, "to set it back")
	c.Delete(c.t, c.claim) // Kubernetes 1.34 first waits for the pods
	c.wantRefused("", "cannot be cancelled: the namespace is being deleted")
	c.Kubelets.Start(c.t)
	c.Patch(c.t, c.pod, "metadata: {finalizers: null}")
	c.AwaitGone(c.t, c.namespace)
	applyAt(c.rig, 0, c.before, "-n namespace --undo --yes --wait 0")
	c.AwaitField(c.t, c.claim, "status.phase", "Bound")
	c.wantNeverReclaimable()
}

func claimOfOwner(c *usedClaim) {
	owner := c.Create(c.t, c.namespace+"/configmaps", "metadata: {name: owner}")
	c.Patch(c.t, c.claim, fmt.Sprintf("metadata: {ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: owner, uid: %s}]}",
		owner.GetUID()))
	c.before = c.mark()
	c.Delete(c.t, c.claim)
	c.undo(0, "--cancel-deletion --yes")
	c.Delete(c.t, c.namespace+"/configmaps/owner")
	c.Delete(c.t, c.claim) // until it restarts, the garbage collector takes the claim for deleted
	c.wantRefused("", "its owner ConfigMap owner is deleted")
}

// claimReleased comes too late for a cancellation, but before the provisioner.
func claimReleased(c *usedClaim) {
	c.Delete(c.t, c.claim)
	c.Delete(c.t, c.pod)
	c.AwaitField(c.t, c.volume, "status.phase", "Released")
	c.undo(0, "--cancel-deletion --yes").has("was released before it was retained").lacks("proven")
	applyWants(c.rig, c.volume, policyField, "Retain", "status.phase", "Bound")
}

func claimOtherKind(c *usedClaim) {
	c.Create(c.t, c.namespace+"/configmaps", "metadata: {name: held, finalizers: [example.com/hold]}")
	before := c.mark()
	c.Delete(c.t, c.namespace+"/configmaps/held")
	applyAt(c.rig, 4, before, "cm/held -n other-kind --cancel-deletion --yes").
		has("is being deleted", "applies only to claims and volumes").lacks("proven")
}

// claimVolumeGone lets a deleted volume go, which the undo's restore point would call lost.
func claimVolumeGone(c *usedClaim) {
	c.Delete(c.t, c.claim)
	c.Delete(c.t, c.volume)
	out := c.undo(4, "--yes").lacks("to let it go")
	c.Delete(c.t, c.pod)
	c.AwaitGone(c.t, c.volume)
	c.mark()
	out.follow("if volume volume-gone goes", 0).follow("to proceed:", 0)
	c.undo(0, "--yes")
	applyWants(c.rig, c.volume, policyField, "Retain", "status.phase", "Bound")
}

// claimRaced ends the pod, edits the claim or kills the command, soon after one of the command's writes to
// the volume: the policy, and the two of the proof. Typed again, the undo must bring the claim back.
func claimRaced(c *usedClaim, round int, pause time.Duration) {
	t := c.t
	c.Delete(t, c.claim)
	ctx, cancel := context.WithTimeout(t.Context(), controlplane.Patience)
	defer cancel()
	writes := c.KV.Watch(ctx, c.Key("persistentvolumes/"+c.name), clientv3.WithRev(c.Revision(t)+1))
	first := lab.Start(t, "kube-apply", applyShell(c.rig, c.undoLine("--cancel-deletion --yes")))
	for seen := 0; seen <= round%3; {
		seen += len((<-writes).Events)
		must(t, ctx.Err())
	}
	time.Sleep(pause * time.Duration(1+round%3*5))
	switch round / 3 {
	case 0:
		first.Kill()
	case 1:
		c.Patch(t, c.claim, "metadata: {labels: {set: meanwhile}}")
	default:
		_, err := c.Do(ctx, http.MethodDelete, c.pod+"?gracePeriodSeconds=0", "")
		must(t, err)
	}
	<-first.Done()
	t.Log(first.Tail(1 << 16))
	if round/3 > 1 {
		controlplane.Eventually(t, "the claim is back or gone", func() error {
			if o := c.Get(t, c.claim); o != nil && o.GetDeletionTimestamp() != nil {
				return fmt.Errorf("%s is being deleted", c.claim)
			}
			return nil
		})
	}
	c.undo(0, "--cancel-deletion --yes")
	if round/3 < 2 {
		c.wantCancelled()
	}
	if round/3 == 1 {
		applyWants(c.rig, c.claim, "metadata.labels.set", "meanwhile")
	}
	applyWants(c.rig, c.claim, deletionField, "", "status.phase", "Bound", "spec.volumeName", c.name)
	c.wantNeverReclaimable()
}

func claimEncrypted(t *testing.T, r *rig) {
	r.SetEncryption(t, strings.NewReplacer("secrets", "persistentvolumeclaims", "]}}]", "]}}, {identity: {}}]").
		Replace(verifyKeys("first")))
	r.KillAPIServers()
	r.StartAPIServers(t)
	r.KillControllers()
	r.StartControllers(t)
	c := useClaim(r, "encrypted")
	r.Delete(t, c.claim)
	c.wantRefused("--encryption-config "+r.EncryptionFile, "is encrypted at rest")
	c.wantRefused("", "cannot be cancelled")
}
