// Package diagnosis finds out why an etcd of this machine, or its control plane, does not work. It changes
// nothing.
//
// For etcd, it reads the output of the latest start, which the table of package doctor explains, and the
// state of the machine. Begin at [Latest].
//
// [CheckControlPlane] inspects the static pods of Kubernetes' API server, controller manager and scheduler.
//
// A process that is killed writes nothing to its log. So [LastContainerExit] asks the kubelet's container
// runtime how a static pod's container has ended.
package diagnosis
