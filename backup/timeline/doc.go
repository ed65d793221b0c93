// Package timeline decides whether data continues a history, and which of a repository's timelines is the
// history that people care about. docs/backup/histories.md explains the rules and their limits.
//
// Begin reading at [History], [Compare] and [Inventory].
//
// # Breaks
//
// A timeline that does not continue that history, and that no restore by steward explains, is a [Break]. It
// stays open until a person restores or accepts it. Breaks follow from manifests and recorders' marks, so
// they are also found in copies and in what earlier releases wrote. Notes add what only the writer knew.
//
// # Continuity
//
// [Compare] decides whether a cluster continues the history that was backed up. The recorder, snapshots and
// imports gather evidence in their own ways, and Compare judges it for all of them. Evidence consists of
// checksums and counts, so it needs no identity.
//
// # Contradictions
//
// [Overlap] and [Succession] find evidence that a snapshot and a change log are of two histories, as after a
// disk was rolled back. Each object is then intact, but together they give a state that etcd never had.
//
// These checks never object to one history. They cannot prove one either: only a member's hash does. Their
// memory is bounded, and what exceeds the bounds is not compared.
//
// # Inventories
//
// An [Inventory] knows what a repository held at one listing, and which backup is meant if none is named.
//
// An inventory travels with its Repo. Whoever is given that repository, and asks for an inventory, gets the
// same one. So all steps of a command rest on one listing, and read each manifest once. Marks, leases and all
// other objects are still read from the store. Code that removes or records data must not use an inventory.
package timeline
