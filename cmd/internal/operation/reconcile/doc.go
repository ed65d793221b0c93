// Package reconcile is the operation that waits until Kubernetes has reconciled after a restore, and its
// report. Package restore/kube/verify has the checks.
package reconcile
