// Package checkup collects the input of package health: the state of the members, of the backups and of this
// machine. [Checkup.Examine] does that for one cluster, and [ReadFleet] for every cluster in a store.
//
// # Fleets
//
// [ReadFleet] reads each cluster's backups, its drills and the findings that its daemons have published. It
// writes nothing to the store. Any cluster may be damaged or hostile, so each one is read on its own, with
// its own keys, and within bounds of time and size.
//
// # Finding members
//
// [MemberSources] find members of a cluster when none of its configured endpoints answers, as on a machine
// whose own etcd is dead. What a daemon or a store says about them is data: these members are only asked,
// never changed.
//
// # Lost keys
//
// [FindKeyDrop] finds out whether a restore point has lost most of the keys of the hours before it, as after
// a mistaken deletion. It reads the counts in manifests and in the names of segments. It downloads few
// segments, and no snapshot. A [KeyCounter] asks a member instead.
package checkup
