package doctor

// data has problems of what is on the disk.
var data = []Signature{
	{ // server/etcdserver/corrupt.go
		ID: "divergence", Severity: Fatal, OfData: true,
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
		ID: "nospace", Severity: Serious, Any: or(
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
