package doctor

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
		ID: "removed-member", Severity: Fatal,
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
		ID: "cluster-id", Severity: Serious,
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
		ID: "stale-log", Severity: Serious, Any: or("ignored snapshot [index:"),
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
			"start the previous version",
			"etcdutl check v2store",
		),
	},
}
