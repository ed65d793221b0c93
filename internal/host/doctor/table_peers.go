package doctor

import "time"

// peers has failures of the messages between members that are connected.
var peers = []Signature{
	{ // server/etcdserver/api/rafthttp/snapshot_sender.go, http.go
		ID: "snapshot-transfer", Severity: Serious,
		Any:   or("failed to send database snapshot", "failed to save incoming database snapshot"),
		Over:  []string{"sent database snapshot", "received and saved database snapshot"},
		Brief: time.Minute, Rare: time.Hour,
		Means: "a member that is far behind does not receive the database, and cannot catch up",
		Cause: "its disk is full or slow, it has stopped, or the network or a proxy cuts long transfers",
		Next: steps(
			"{steward health}  # which member lags",
			"{steward doctor}  # on that member: why it does not save the database",
		),
	},
	{ // server/etcdserver/api/rafthttp/http.go, peer.go
		ID: "raft-message", Severity: Warning,
		Any: or("failed to read Raft message", "failed to unmarshal Raft message",
			"failed to decode Raft message", "failed to process Raft message", "unexpected Raft message type"),
		// of a member that stops, or that has just been removed
		Not:   []string{"stopped", "context canceled", "removed member"},
		Rare:  time.Hour,
		Means: "messages from another member arrive incomplete, or cannot be processed",
		Cause: "the network or a proxy cuts connections, or something that is no member writes to the peer port",
		Next:  steps("{steward health}", "check the network between the peer ports, and its MTU"),
	},
	{ // server/etcdserver/api/rafthttp/http.go
		ID: "peer-unknown", Severity: Warning, Any: or("failed to find remote peer in cluster"),
		Over:  []string{"added remote peer", "peer became active"},
		Brief: time.Minute, Rare: time.Hour,
		Means: "an etcd that is not in this member's list connects to it",
		Cause: "this member has not yet learnt of a new one, or the other has data of an earlier cluster",
		Next: steps(
			"{steward member list}",
			"{steward doctor}  # on the host with the ID in the line, if it persists",
		),
	},
}
