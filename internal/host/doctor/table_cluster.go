package doctor

import (
	"time"
)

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

// changes has membership changes that etcd refuses.
var changes = []Signature{
	{ // server/etcdserver/server.go, --strict-reconfig-check
		ID: "unhealthy-cluster", Severity: Serious, Any: or("etcdserver: unhealthy cluster"),
		Over:  []string{`"added member"`}, // k0s and kubeadm repeat a join until it works
		Means: "etcd refused to change its members",
		Cause: "a voter is down, or has been connected for less than 5 seconds",
		Next: steps(
			"{steward member list}",
			"wait 5 seconds and try again; if a member is dead, replace it before adding another one: "+
				"{steward member replace NAME}",
		),
	},
	{ // server/etcdserver/server.go
		ID: "not-enough-started", Severity: Serious,
		Any:   or("re-configuration failed due to not enough started members"),
		Means: "etcd refused to change its members", Cause: "added members were never started",
		Next: steps(
			"{steward member list}",
			"start them, or remove those that never started: {steward member remove ID}",
		),
	},
	{ // server/etcdserver/api/membership/errors.go
		ID: "too-many-learners", Severity: Warning, Any: or("too many learner members in cluster"),
		Means: "there already is a learner, and etcd allows one", Cause: "an addition that was not finished",
		Next: steps("{steward member list}", "{steward member promote NAME}, or {steward member remove ID}"),
	},
	{ // server/etcdserver/server.go
		ID: "learner-behind", Severity: Warning,
		Any:   or("can only promote a learner member which is in sync"),
		Means: "the learner has not caught up with the leader",
		Cause: "it was added a moment ago, or it makes no progress",
		Next: steps(
			"{steward member list}  # its lag should shrink",
			"{steward member promote NAME}  # waits until it has caught up",
		),
	},
	{ // api/v3rpc/rpctypes/error.go
		ID: "peer-url-taken", Severity: Warning, Any: or("etcdserver: Peer URLs already exists",
			"etcdserver: member ID already exist"),
		Means: "the cluster already has a member with this peer URL",
		Cause: "an unfinished addition, or the old member at this address was not removed",
		Next:  steps("{steward member list}", "{steward member replace NAME}"),
	},
}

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

// slowness has members that work, but too slowly.
var slowness = []Signature{
	{ // server/storage/wal/wal.go
		ID: "slow-disk", Severity: Warning, Any: or("slow fdatasync"),
		Rare:  time.Hour,
		Means: "a write to the log took more than a second",
		Cause: "a slow or shared disk, backups or antivirus on it",
		Next: steps(
			"{steward health}  # the disk's latency",
			"fio --rw=write --ioengine=sync --fdatasync=1 --size=22m --bs=2300 --directory=DATA_DIR: 99 %% "+
				"below 10 ms",
		),
	},
	{ // server/etcdserver/raft.go
		ID: "slow-heartbeat", Severity: Warning, Any: or("leader failed to send out heartbeat on time"),
		Rare:  time.Hour,
		Means: "the leader was too busy to send its heartbeats", Cause: "a slow disk, or too little CPU",
		Next: steps("{steward health}", "check for slow-disk in the same log"),
	},
	{ // server/etcdserver/txn
		ID: "slow-apply", Severity: Warning, Any: or(
			"apply request took too long",
			"request \"…took too long (",
		),
		Rare:  time.Hour,
		Means: "requests take longer than 100 ms",
		Cause: "large ranges, a slow disk, too little CPU, or a defragmentation",
		Next: steps(
			"{steward health}",
			"check the request in the line: large lists should be read in pages",
		),
	},
	{ // server/etcdserver/api/rafthttp/peer.go
		ID: "raft-buffer-full", Severity: Warning,
		Any: or("dropped internal Raft message since sending buffer is full",
			"dropped Raft message since sending buffer is full",
			"dropped internal Raft message since receiving buffer is full",
			"dropped Raft message since receiving buffer is full"),
		Rare:  time.Hour,
		Means: "messages between members are dropped",
		Cause: "one of them is overloaded, or the network is too slow",
		Next:  steps("{steward health}"),
	},
}
