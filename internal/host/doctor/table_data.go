package doctor

// data has problems of what is on the disk.
var data = []Signature{
	{ // server/etcdserver/corrupt.go
		ID: "divergence", Severity: Fatal, Lasts: true, OfData: true,
		Any: or(
			"found data inconsistency with peers",
			"found hash mismatch",
			"Detected compaction hash mismatch",
			"etcdserver: corrupt cluster",
			"alarm raised…CORRUPT",
			"found different hash values from remote peer",
			"found different hash values",
		),
		Over:  []string{"initial corruption checking passed"},
		Means: "this member's data differs from the others'",
		Cause: "a member was started with data from before a restore, " +
			"a bug of an old version (3.5.0 to 3.5.2), or a disk that returns wrong data",
		Next: steps(
			"{steward health}  # which member differs",
			"{steward backup create}, from the majority, and steward backup verify --deep",
			"keep the data of the member that differs, then: {steward member replace NAME}",
			"{steward alarm disarm}, once all hashes are equal",
		),
	},
	{ // raft raft.go, log.go
		ID: "raft-log", Severity: Fatal, OfData: true, Any: or(
			"state.commit…is out of range [",
			"applied(…is out of range [prevApplied(",
			"applied index…is newer than",
		), Over: started,
		Means: "this member's write-ahead log and database do not match",
		Cause: "one of them was lost, truncated or copied alone",
		Next: steps(
			"{steward member list}  # the name of this member",
			"{steward member replace NAME}",
			"without a quorum of others, here: {steward restore survivor}",
			"to copy a data directory, stop etcd first; of a running etcd: {steward backup create}",
		),
	},
	{ // raft confchange/confchange.go
		ID: "forced-non-voter", Severity: Fatal, OfData: true, Any: or("removed all voters"), Over: started,
		Means: "the write-ahead log leaves this cluster without a voter",
		Cause: "force-new-cluster was used on the data of a learner or of a removed member",
		Next:  steps("{steward restore survivor --dry-run}  # what the data directory still has"),
	},
	{ // server/etcdserver/bootstrap.go
		ID: "forced-discarded", Severity: Warning, Any: or("discarding uncommitted WAL entries"),
		Means: "etcd dropped the end of its write-ahead log, which can include acknowledged writes",
		Cause: "it was started with force-new-cluster after a crash",
		Next:  steps("{steward health}  # whether the flag is still set"),
	},
	{ // server/storage/wal
		ID: "wal-damaged", Severity: Fatal, Over: started,
		Any: or(
			"walpb: crc mismatch",
			"wal: crc mismatch",
			"wal: file not found",
			"wal: slice bounds out of range",
			"max entry size limit exceeded",
			"cannot use none as id",
			"failed to open WAL",
			"failed to read WAL",
			"snap: crc mismatch",
		),
		Not:   append([]string{"permission denied", "too many open files"}, unwritable...),
		Means: "this member's write-ahead log is damaged",
		Cause: "a failing disk, a power failure on storage that does not honor fsync, or removed files",
		Next: steps(
			"{steward member list}", "with a quorum of others: {steward member replace NAME}",
			"without one, here: {steward restore survivor}",
			"check the disk: dmesg, smartctl",
		),
	},
	{ // bbolt, server/storage/backend
		ID: "db-damaged", Severity: Fatal, OfData: true, Over: started,
		Any: or(
			"failed to open database…invalid database",
			"failed to recover v3 backend from snapshot",
			"page…already freed",
			"snap: snapshot file doesn't exist",
			"assertion failed: Page expected to be",
			"unexpected fault address",
			"failed to open snapshot backend",
			"file size too small",
			"failed to open database…version mismatch",
			"failed to open database…checksum error",
			"invalid page type",
			"invalid freelist page",
			"invalid meta pages",
			"cannot free page 0 or 1",
			"inode overflow",
			"above high water mark",
			"failed to get all reachable pages",
			"invalid page allocation",
			"invalid revision length",
		),
		Means: "this member's database file is damaged",
		Cause: "a power failure, a failing disk, or a file that was truncated, or copied while etcd ran",
		Next: steps(
			"{steward member list}", "with a quorum of others: {steward member replace NAME}",
			"without one, do not restart etcd, which overwrites what can be saved; here: {steward restore survivor}",
			"if that finds nothing usable, on one of the masters: {steward restore plan}",
		),
	},
	{ // server/etcdserver/apply
		ID: "nospace", Severity: Serious, Lasts: true, Any: or(
			"mvcc: database space exceeded",
			"alarm raised…NOSPACE",
			"message exceeded backend quota",
			"etcdserver: no space",
		),
		Over:  []string{"alarm disarmed"},
		Means: "the database has reached its quota, and etcd accepts no writes",
		Cause: "history is not compacted, the file is fragmented, " +
			"or there is too much data for quota-backend-bytes",
		Next: steps("{steward nospace}"),
	},
	{ // server/storage/quota.go
		ID: "quota-large", Severity: Warning, Any: or("quota exceeds the maximum value"),
		Means: "quota-backend-bytes is larger than etcd recommends", Cause: "more than 8 GiB are configured",
		Next: steps(
			"{steward health}",
			"expect slow starts and defragmentations with such a file",
		),
	},
	{ // etcdutl/snapshot/v3_snapshot.go
		ID: "snapshot-file", Severity: Fatal,
		Any: or(
			"expected sha256…got",
			"snapshot missing hash but --skip-hash-check=false",
			"snapshot file integrity check failed",
		),
		Means: "a snapshot file is damaged or truncated, or is a copy of a database file",
		Cause: "an incomplete download, a failing disk, or a copy of member/snap/db, which has no checksum",
		Next: steps(
			"{steward backup list}  # other copies",
			"{steward backup verify}",
			"never use --skip-hash-check for a file that has a checksum",
		),
	},
}

// identity has members that are not who the cluster expects: a wiped disk, an old member, another cluster.
var identity = []Signature{
	{ // raft log.go; etcd issues 10951, 13509
		ID: "wiped-disk", Severity: Fatal, OfData: true, Any: or("tocommit(…is out of range [lastIndex("),
		Over:  started,
		Means: "this member lost data that it had acknowledged, and etcd refuses to continue",
		Cause: "its data directory was wiped, or replaced by an older one, while the cluster still relies " +
			"on its data",
		Next: steps(
			"{steward member list}  # the name of this member",
			"{steward member replace NAME}",
			"never start it again under its old identity: remove it, and add it as a new member",
		),
	},
	{ // raft raft.go; etcd issue 12227
		ID: "cluster-begun-anew", Severity: Fatal, Any: or("need non-empty snapshot"), Over: started,
		Means: "this member leads a cluster that was begun anew, and another one has the earlier data",
		Cause: "most members started on empty data directories, with initial-cluster-state new",
		Next: steps(
			"{steward health}  # on the machine that was not wiped: it may have the only data",
			"replace no member; stop etcd everywhere, and on that machine: {steward restore survivor}",
		),
	},
	{ // server/etcdserver/bootstrap.go
		ID: "already-bootstrapped", Severity: Fatal, OfData: true, Any: or("has already been bootstrapped"),
		Over:  started,
		Means: "this member has no data, but the cluster already has a member with its name",
		Cause: "the disk was wiped, or data-dir was changed, and initial-cluster-state is new",
		Next: steps(
			"{steward member list}  # the name of this member",
			"{steward member replace NAME}",
			"if the data directory was only moved: set data-dir to it",
		),
	},
	{ // server/etcdserver/api/rafthttp/util.go
		ID: "removed-member", Severity: Fatal, Over: rejoined,
		Any: or("the member has been permanently removed from the cluster",
			"request sent was ignored by peer", "rejected stream from remote peer because it was removed"),
		Means: "a member that was removed from the cluster still runs, or tries to start",
		Cause: "it was removed while it was down, or its service was never disabled",
		Next: steps(
			"{steward member list}",
			"if another member was started with force-new-cluster, stop that one, and start this one again",
			"on that host: stop and disable etcd; to add it again: {steward member add NAME "+
				"PEER_URL}, with an empty data directory",
		),
	},
	{ // server/etcdserver/api/rafthttp
		ID: "cluster-id", Severity: Serious, Over: rejoined,
		Any: or("request cluster ID mismatch", "due to cluster ID mismatch",
			"etcdserver: cluster ID mismatch"),
		Means: "two members that talk to each other belong to different clusters",
		Cause: "one was started with another token or member list, or holds data from before a restore",
		Next: steps(
			"{steward health}",
			"stop the member outside the majority, "+
				"rename its data directory, then: {steward member replace NAME}",
		),
	},
	{ // raft raft.go
		ID: "stale-log", Severity: Serious, Over: rejoined, Any: or("ignored snapshot [index:"),
		Means: "this member refuses the leader's snapshot, because its own log is ahead of it",
		Cause: "it has data from before a restore that kept the cluster ID of the others",
		Next: steps(
			"{steward health}",
			"{steward member replace NAME}: its data cannot be merged with the others'",
		),
	},
	{ // server/etcdserver/bootstrap.go, server/embed/config.go
		ID: "member-list", Severity: Fatal, Over: started,
		Any:   or("member count is unequal", "couldn't find local name", "error validating peerURLs"),
		Means: "this member's configuration contradicts the cluster's member list",
		Cause: "initial-cluster, the member's name or its peer URL were not updated when the members changed",
		Next: steps(
			"{steward member list}",
			"set initial-cluster to that list, with this member's own name and peer URL",
		),
	},
	{ // server/etcdserver/server.go, api/membership/cluster.go
		ID: "member-unknown", Severity: Fatal, OfData: true, Over: started,
		Any:   or("failed to find local ID in cluster members", "failed to update; member unknown"),
		Means: "this member's log refers to a member that its data does not have",
		Cause: "its data directory belongs to another member, or is from before a membership change",
		Next:  steps("{steward member list}", "with a quorum of others: {steward member replace NAME}"),
	},
	{ // server/etcdserver/version/downgrade.go, server/storage/schema/schema.go
		ID: "downgraded", Severity: Fatal, OfData: true, Over: started,
		Any: or(
			"invalid downgrade; server version is",
			"cannot downgrade storage",
			"Failed to validate schema…is not supported",
			"discovery failed…is not supported",
		),
		Means: "this etcd is older than its data or its cluster",
		Cause: "the package or image was downgraded to an older minor version",
		Next: steps(
			"{steward member list}  # the version of each member",
			"start the newer version again",
			"to downgrade on purpose, with all members up: etcdctl downgrade validate, etcdctl downgrade "+
				"enable, then one member at a time",
		),
	},
	{ // server/etcdserver/bootstrap.go, cluster_util.go
		ID: "version-refused", Severity: Fatal, Over: started,
		Any: or("incompatible with current running cluster",
			"cluster version of remote member is not compatible"),
		Means: "this etcd cannot join: its version does not fit the cluster's",
		Cause: "its program or image is older than the other members' or much newer, or none told its version",
		Next: steps(
			"{steward member list}  # the version of each member",
			"install the others' version on this machine, then start etcd",
		),
	},
	{ // server/etcdserver/bootstrap.go
		ID: "upgrade-too-far", Severity: Fatal, Over: started,
		Any: or("detected disallowed v2 WAL", "detected disallowed custom content in v2store",
			"illegal v2store content"),
		Means: "the data directory has content of etcd's v2 API, which this version no longer reads",
		Cause: "v2 was used, or the upgrade skipped a minor version",
		Next: steps(
			"{steward config show}  # which etcd is set up here",
			"start the previous version again; a new member would get the same content",
			"to finish the upgrade: move the v2 keys to the v3 API, delete them, and restart each member",
			"then this must find nothing on any member: etcdutl check v2store",
		),
	},
}
