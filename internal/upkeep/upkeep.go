// Package upkeep has facts about a repository for health.Backup.
package upkeep

import "etcd-steward/internal/plan"

// Facts are those of one repository.
type Facts struct {
	// Plan is the unfinished one; nil if there is none, and without a phase if it is unread.
	Plan *plan.Status
	// Policies describe the retention policies that daemons prune by, each with its hosts.
	Policies []string
	// Senders are the masters that have lately said what they send.
	Senders []Sender
	// Rename is nil unless this machine has lately backed up the same etcd under another name.
	Rename *Rename
}

// A Rename is a change of a cluster's name, which begins a new repository.
type Rename struct {
	// Name and Repository are the earlier ones.
	Name, Repository string
	// NeedsSetup reports that the configured join code has no roster under the new name.
	NeedsSetup bool
}

// A Sender is a master, by whether it sends notifications and pings.
type Sender struct {
	Host            string
	Notifies, Pings bool
}
