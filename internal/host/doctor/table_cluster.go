package doctor

import "time"

// quorumLost has failures of the cluster to commit.
var quorumLost = []Signature{
	{ // server/etcdserver
		ID: "no-quorum", Severity: Serious,
		Any: or(
			"etcdserver: no leader",
			"failed to publish local member to cluster through raft",
			"serving /health false; no leader",
			"timed out waiting for read index response",
			"waiting for ReadIndex response took too long",
			"etcdserver: request timed out",
		),
		Not: []string{"leader transfer took too long"}, // while stopping, it waits in vain for another leader
		Over: []string{
			"published local member to cluster through raft", " elected leader ",
			"ready to serve client requests",
		},
		Brief: time.Minute, Rare: time.Hour,
		Means: "this member cannot commit: it has no leader or no majority, or its own disk hangs",
		Cause: "too many members are down or unreachable, or a disk or network is so slow that they time out",
		Next: steps(
			"{steward health}  # how many voters are reachable",
			"if the others have a quorum, check this member's disk and network, and restore nothing",
			"if there are other members, start those that are missing first",
			"only if they are permanently lost, or this is the only member: {steward restore survivor}",
		),
	},
	{ // server/etcdserver/api/rafthttp
		ID: "peer-unreachable", Severity: Warning,
		Any: or("prober detected unhealthy status", "lost TCP streaming connection with remote peer",
			"peer became inactive", "failed to reach the peer URL"),
		Over: []string{
			"peer became active", "established TCP streaming connection with remote peer",
			"established a TCP streaming connection with peer",
		},
		Brief: time.Minute,
		Means: "another member is unreachable",
		Cause: "it is down, its address changed, or the network is interrupted",
		Next:  steps("{steward health}", "if that member is permanently lost: {steward member replace NAME}"),
	},
	{ // raft node.go, raft.go
		ID: "leader-changes", Severity: Warning, Any: or("lost leader…at term"), Least: 5,
		Rare:  15 * time.Minute,
		Means: "the cluster repeatedly loses its leader",
		Cause: "a slow disk or network, or too short an election-timeout",
		Next:  steps("{steward health}", "check for slow-disk and slow-heartbeat in the same log"),
	},
	{ // raft raft.go
		ID: "elections-fail", Severity: Serious, Any: or("is starting a new election at term"), Least: 5,
		Over:  []string{" elected leader "},
		Means: "this member repeatedly starts elections",
		Cause: "it reaches no majority of the members, or they do not accept it as a member",
		Next: steps(
			"{steward health}  # how many voters are reachable",
			"if there are other members, start those that are missing first",
			"only if they are permanently lost, or this is the only member: {steward restore survivor}",
		),
	},
	{ // server/etcdserver/version/monitor.go
		ID: "version-skew", Severity: Warning, Any: or("remotes server has mismatching etcd version",
			"leader found higher-versioned member", "due to server version incompatibility",
			"failed version compatibility check", "failed to check version compatibility"),
		Over:  []string{"updated cluster version", "cluster version is updated", "updated the cluster version"},
		Brief: time.Hour,
		Means: "the members run different versions", Cause: "an unfinished upgrade",
		Next: steps("{steward member list}", "finish the upgrade, one member at a time"),
	},
}
