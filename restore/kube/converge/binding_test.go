package converge

import (
	"strings"
	"testing"

	"etcd-steward/integration/kubetest"
)

// TestVolumeEvidence: the finding about a deleted claim or volume begins with what becomes of the data.
func TestVolumeEvidence(t *testing.T) {
	const (
		meta   = "apiVersion: v1, metadata: {name: one, deletionTimestamp: '2026-01-01T00:00:00Z', finalizers: [f]}"
		claim  = "kind: PersistentVolumeClaim, spec: {volumeName: disk}, status: {phase: "
		volume = "kind: PersistentVolume, status: {phase: Bound}, spec: {claimRef: {name: data}, persistentVolumeReclaimPolicy: "
	)
	for fields, want := range map[string]string{
		claim + "Bound}":    "DELETES THE DATA of volume disk, if its reclaim policy is Delete. To keep the data: kubectl",
		claim + "Pending}":  "finalizer f",
		volume + "Delete}":  "DELETES THE DATA of volume one, whose reclaim policy is Delete",
		volume + "Recycle}": "DELETES THE DATA of volume one, whose reclaim policy is Recycle",
		volume + "Retain}":  "as soon as persistentvolumeclaims/data is gone. The data of volume one stays",
	} {
		f := Judge(kubetest.Parse("{" + meta + ", " + fields + "}")[0], Env{})
		if !strings.Contains(f.Evidence[0], want) {
			t.Errorf("%s: got %q, want %q", fields, f.Evidence, want)
		}
	}
}
