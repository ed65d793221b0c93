package doctor

import "time"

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
