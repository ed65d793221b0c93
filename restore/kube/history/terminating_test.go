package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/kubetest"
)

// A history passes changes to a TerminatingFinder, in the form in which an API server stores them.
type history struct {
	*TerminatingFinder
	t        *testing.T
	revision int64
	versions map[string]int64
}

func (h *history) write(document string, isRemoval bool) {
	u := kubetest.Parse(document)[0]
	key := kubetest.Key(u)
	h.revision++
	h.versions[key]++
	kv := &mvccpb.KeyValue{Key: []byte(key)}
	if !isRemoval {
		kv.Value, kv.ModRevision, kv.Version = kubetest.Value(u), h.revision, h.versions[key]
	}
	value, err := proto.Marshal(kv)
	if err == nil {
		at := revision.Revision(h.revision)
		err = h.follow(revision.Record{Revision: at, Tombstone: isRemoval, Value: value})
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

// TestLosses takes each volume of a cluster to a random stage of a random deletion. Exactly those are lost
// whose claim is going, whose policy deletes, and which are not ephemeral.
func TestLosses(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		h := &history{TerminatingFinder: &TerminatingFinder{}, t: t, versions: map[string]int64{}}
		var want, got []string
		for i := range 12 {
			if before, isLost := h.deleteAtRandom(random, fmt.Sprint("v", i)); isLost {
				want = append(want, fmt.Sprint("v", i, " after ", before))
			}
		}
		for _, l := range h.Losses() {
			got = append(got, fmt.Sprint(l.Volume, " after ", l.Before))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: lost %q, want %q", seed, got, want)
		}
	}
}

func (h *history) deleteAtRandom(random *rand.Rand, name string) (before int64, isLost bool) {
	const marked = `deletionTimestamp: "2026-01-02T03:00:00Z"`
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	pod, policy := pick("", "", "web-0", "data"), pick("Delete", "Delete", "Recycle", "Retain")
	owners := "ownerReferences: []"
	if pod != "" { // of a StatefulSet, or of an ephemeral volume
		owners = "ownerReferences: [{apiVersion: v1, kind: Pod, uid: u, name: " + pod + "}]"
	}
	namespace := func(mark string) string {
		return fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: %s, %s}}", name, mark)
	}
	claim := func(mark string) string {
		return fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, spec: {volumeName: %s}, status: {phase: Bound},
			metadata: {name: data-web-0, namespace: %[1]s, %s, %s}}`, name, owners, mark)
	}
	volume := func(phase, mark string) string {
		return fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s, %s}, status: {phase: %s},
			spec: {persistentVolumeReclaimPolicy: %s, claimRef: {name: data-web-0, namespace: %[1]s}}}`,
			name, mark, phase, policy)
	}
	for _, document := range []string{namespace(""), claim(""), volume("Bound", "")} {
		h.write("---\n"+document, false)
	}
	before = h.revision
	put := func(document string) func() { return func() { h.write("---\n"+document, false) } }
	remove := func(document string) func() { return func() { h.write("---\n"+document, true) } }
	steps := []func(){put(claim(marked)), remove(claim("")), put(volume("Released", ""))}
	switch pick("namespace", "claim", "volume", "cancelled", "finished") {
	case "namespace":
		steps = slices.Insert(steps, 0, put(namespace(marked)))
		fallthrough
	case "claim":
		steps = steps[:random.IntN(len(steps)+1)]
		isLost = len(steps) > 0 && policy != "Retain" && pod != "data"
	case "volume":
		steps = []func(){put(volume("Bound", marked))}
	case "cancelled":
		steps = append(steps, put(claim("")), put(volume("Bound", "")))
	case "finished": // and its namespace is stuck
		steps = append(steps, remove(volume("Released", "")), put(namespace(marked)))
	}
	for _, step := range steps {
		step()
	}
	return before, isLost
}

func TestControllersRan(t *testing.T) {
	h := &history{TerminatingFinder: &TerminatingFinder{}, t: t, versions: map[string]int64{}}
	if got := h.ControllersRan(); !got.IsZero() {
		t.Errorf("without a lease: %v", got)
	}
	h.write(`---
{apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {renewTime: "2026-01-02T03:00:09.000000Z"},
  metadata: {name: kube-controller-manager, namespace: kube-system}}`, false)
	if got, want := h.ControllersRan(), time.Date(2026, 1, 2, 3, 0, 9, 0, time.UTC); !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
