// Package cluster has the steps that restore a whole cluster: what each of its machines does, and in which
// order. [Draft] makes the plan from a [Basis], and [Site.Actions] executes it on the machine of a member.
// Package restore/planner decides the restore point, the members and the node kits.
//
// The order keeps a way back for as long as possible. Every machine first rebuilds the data beside the
// present ones. Nothing is stopped before all of them have the same result, and directories are renamed only
// once nothing of the old cluster answers any more. The old state can be brought back until the first API
// server starts on the new one.
//
// Every action can be repeated after a crash: it first checks what is already so. Undoing it brings back the
// data, the configuration and the processes as they were, by renaming. The actions are in step_*.go.
//
// # Handover
//
// Masters can write backups, but have neither the rights nor the identity to read them. With a
// [HandoverMachine], the first machine of a restore gives the others access to the objects that the plan
// reads, and to no others.
//
// The links to the objects are encrypted with the plan's code. Their file keys are also encrypted to a
// one-time age recipient of each machine. Once the machines have forgotten their one-time identities, the
// code and old versions in the store decrypt no backup.
package cluster
