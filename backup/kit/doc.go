// Package kit collects and stores what an empty machine needs beside a snapshot to become the same master
// again: certificates, configurations, units and manifests. What belongs to a kit follows from the command
// lines of etcd, the Kubernetes control plane and the kubelet, and from the files that they name.
//
// A kit that was read is a claim of whoever wrote it. [Read] refuses what no collected kit contains, and
// [Allowed] has the places of a machine that a kit can change.
//
// Begin reading at [Kit] and [Collect].
//
// # Stored kits
//
// A [Store] keeps node kits in a repository: encrypted, signed by their own hosts, and each version once. It
// does not know what a kit contains. A [Manifest] describes one stored version.
package kit
