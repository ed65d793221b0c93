// Package kubedrill tests the built `steward kube` on real control planes. It has tests only.
//
// # Fire drills
//
// Each drill restores a cluster, and checks what `kube verify` reports. TestDrills has those that name no
// other test.
//
//   - (a) A template is labeled and a pod deleted: the old template and pods are back.
//   - (b) Workloads are scaled during and after the backup: its replicas are back.
//   - (c) The API server is absent, or killed during the check: api-server-ready.
//   - (d) The scheduler is absent: scheduler-lease, and pending pods.
//   - (e) The controller manager is absent: controller-manager-lease, and wrong replicas.
//   - (f) A node's heartbeat stops, or it is drained: node-heartbeat, object-changed.
//   - (g) Rolling updates and a rollback: the backup's images are back.
//   - (h) Secrets and ConfigMaps are created, changed and deleted: only the old values exist.
//   - (i) etcd is restored under a running API server: api-server-restarted, and without a bump
//     api-server-fresh (TestVerify).
//   - (j) Custom resources lack their definition: type-not-served, whose command brings back both.
//   - (k) A namespace is deleted and brought back: object-missing (TestApply).
//   - (l) One of two API servers has a stale watch cache: api-server-fresh (TestVerify).
//   - (m) The key of encryption at rest is lost or rotated: encryption-key (TestVerify).
//   - (n) The service account key has changed: service-account-token, service-account-key (TestIncidents).
//   - (o) A webhook is gone: webhook, and the blocked workload (TestIncidents).
//   - (p) Masters of real kubeadm lose their disks (TestRunbook in integration/cli).
//   - (q) Kubelets are too new or too old: kubelet-version.
//   - (r) Pods are replaced, restarted or orphaned: pods-kept, kubelet-pods (also TestIncidents).
//
// TestApply, TestGet and TestDiff cover the commands that need no restore, against the API server's answers.
//
// # The checker under test
//
// In the soak, TestMutations restores random revisions of a busy cluster, and leaves faults in: each alone,
// random pairs, and none. Without a fault, the verdict must be green. With faults, no round may be green, and
// the last must name each. If a fault of the API server hides the other of a pair, one finding is enough.
package kubedrill
