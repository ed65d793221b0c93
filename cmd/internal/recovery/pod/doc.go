// Package pod has `steward member start`, which stands before etcd's own command in a pod or a container, and
// what `steward recover` does there. Package recovery decides. There is no plan, since a journal and a
// machine's ID would vanish with the pod: every step leaves the data directory in a state that decides the
// next.
package pod
