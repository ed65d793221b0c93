// Package control changes how etcd and the control plane run on this machine: their settings, and whether
// they run. It keeps every file that it changes, checks that etcd will see exactly the changes, and refuses
// to touch an etcd that a distribution manages. Package host detects workloads.
//
// A [Control] starts, stops and holds workloads. [Configure] changes the settings of an etcd, [CreateEtcd]
// writes a new one, and [UndoEdits] restores the files. [FindProgram] finds an etcd program that can replay a
// member's write-ahead log. [ForceNewCluster] sets --force-new-cluster for one start; restore/survivor
// decides when.
package control
