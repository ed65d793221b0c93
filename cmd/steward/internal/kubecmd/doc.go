// Package kubecmd has `steward kube`, the commands for Kubernetes objects. Begin at [Command]. [Reconcile] is
// the verification that `kube verify` shares with the restores that end with it.
//
// verify_report.go shows the rounds of a verification: live on a terminal, as lines for a log, and as events
// in JSON. Its text is bounded however large the cluster is, and fits 80 columns, except for names and
// commands.
package kubecmd
