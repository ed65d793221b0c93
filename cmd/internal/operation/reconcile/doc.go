// Package reconcile is the operation that waits until Kubernetes has reconciled after a restore, and its
// report. Package restore/kube/verify has the checks.
//
// report.go shows the rounds: live on a terminal, as lines for a log, and as events in JSON. Its text is
// bounded however large the cluster is, and fits 80 columns, except for names and commands.
package reconcile
