package health

import "etcd-steward/internal/plan"

// UpkeepFacts are those of one repository.
type UpkeepFacts struct {
	// Plan is the unfinished one; nil if there is none, and without a phase if it is unread.
	Plan *plan.Status
	// Policies describe the retention policies that daemons prune by, each with its hosts.
	Policies []string
	// Senders are the masters that have lately said what they send.
	Senders []MessageSender
	// Rename is nil unless this machine has lately backed up the same etcd under another name.
	Rename *ClusterRename
}

// A ClusterRename is a change of a cluster's name, which begins a new repository.
type ClusterRename struct {
	// Name and Repository are the earlier ones.
	Name, Repository string
	// NeedsSetup reports that the configured join code has no roster under the new name.
	NeedsSetup bool
}

// A MessageSender is a master, by whether it sends notifications and pings.
type MessageSender struct {
	Host            string
	Notifies, Pings bool
}
