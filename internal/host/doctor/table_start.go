package doctor

// starting has reasons why etcd does not start: its configuration, its files or its host.
var starting = []Signature{
	{ // server/config/config.go
		ID: "initial-cluster", Severity: Fatal, Any: or("but missing from --initial-advertise-peer-urls",
			"but missing from --initial-cluster=", "cannot find local etcd member", "has duplicate url"),
		Over:  started,
		Means: "initial-cluster and this member's own peer URLs contradict each other",
		Cause: "only one of the two was changed, or the configuration is from another member",
		Next: steps(
			"{steward config show}  # initial-cluster and initial-advertise-peer-urls",
			"set both to the same peer URL, then start etcd",
		),
	},
	{ // server/etcdserver/bootstrap.go, cluster_util.go
		ID: "members-unreachable", Severity: Fatal, Over: started,
		Any: or("could not retrieve cluster information from the given URLs",
			"cannot fetch cluster info from peer urls"),
		Means: "this member cannot join its cluster: it reaches none of the members",
		Cause: "the other members are down, initial-cluster " +
			"has wrong addresses, or the network is interrupted",
		Next: steps(
			"{steward health}  # which members are reachable",
			"start another member first: this one gets the member list from it",
		),
	},
	{ // server/etcdmain/etcd.go, server/etcdserver/api/v2discovery, v3discovery
		ID: "discovery", Severity: Fatal, Over: started,
		Any: or("retry connecting to discovery service", "discovery token was already used",
			"discovery: cluster is full"),
		Means: "the discovery service cannot bring this member into a cluster",
		Cause: "the service is down or unreachable, its token was used by another cluster, or the data " +
			"directory of a member that had joined is empty",
		Next: steps(
			"{steward config show}  # the discovery settings, and the data directory",
			"set initial-cluster instead of using discovery; to join an existing cluster: {steward member add}",
		),
	},
	{ // pkg/netutil/netutil.go
		ID: "name-resolution", Severity: Serious, Any: or("failed to resolve URL Host"), Over: started,
		Means: "a host name in a peer URL cannot be resolved, and etcd waits for it",
		Cause: "DNS is down or does not have the name, or the URL has a typo",
		Next: steps(
			"{steward config show}  # the peer URLs",
			"getent hosts NAME; if DNS itself depends on this cluster, add the name to /etc/hosts",
		),
	},
	{ // server/embed/etcd.go
		ID: "file-missing", Severity: Fatal, Over: started,
		Any: or(
			"listener failed…no such file or directory",
			"discovery failed…no such file or directory",
			"failed to set up TLS…no such file or directory",
		),
		Means: "a configured file does not exist",
		Cause: "a certificate, a key or a CA was moved, never issued, or not mounted into the container",
		Next:  steps("{steward config show}  # the files and what is wrong with them"),
	},
	{ // server/storage/mvcc/kvstore_txn.go
		ID: "revision-missing", Severity: Fatal, OfData: true, Over: started,
		Any:   or("range failed to find revision pair", "range cannot find rev"),
		Means: "this member's database lacks a revision that is in its index",
		Cause: "a damaged or truncated database file, or an etcd that was killed during a defragmentation",
		Next: steps(
			"{steward health}  # whether the other members have a quorum",
			"with a quorum of others: {steward member replace NAME}",
			"without one, on one of the masters: {steward restore plan}",
		),
	},
	{ // pkg/pbutil/pbutil.go, server/storage/mvcc, server/etcdserver/api/membership
		ID: "foreign-record", Severity: Fatal, Over: started,
		Any: or("unmarshal should never fail", "failed to unmarshal mvccpb.KeyValue",
			"failed to unmarshal member"),
		Means: "this etcd cannot read the data of the cluster or on its disk",
		Cause: "it is more than one minor version apart from the other members, or the data is damaged",
		Next: steps(
			"{steward member list}  # the version of each member",
			"start this member with the others' version; upgrade one minor version at a time",
		),
	},
	{ // server/etcdserver/api/rafthttp/http.go
		ID: "member-id", Severity: Serious, Any: or("ignored streaming request; ID mismatch",
			"streaming request ignored (ID mismatch"),
		Means: "another member addresses this one by a wrong member ID",
		Cause: "a member was replaced, and the old one at this address was not removed; " +
			"or two members have the same peer URL",
		Next: steps(
			"{steward member list}  # the peer URLs",
			"remove the member that no longer exists: {steward member remove ID}",
		),
	},
	{ // systemd
		ID: "not-executed", Severity: Fatal, Any: or("Failed at step ", "Failed to load environment files"),
		Over:  started,
		Means: "systemd cannot start etcd's program",
		Cause: "the program, the unit's user, working directory or environment file does not exist, or " +
			"SELinux denies the execution",
		Next: steps("systemctl status etcd --no-pager", "{steward config show}  # what the unit needs"),
	},
	{ // systemd, the kubelet
		ID: "restart-loop", Severity: Serious, Over: started,
		Any: or(
			"tart request repeated too quickly",
			"start-limit-hit",
			"Back-off restarting failed container…etcd",
			"CrashLoopBackOff…etcd",
			"ontainer etcd failed liveness probe",
			"ontainer etcd failed startup probe",
		),
		Means: "etcd is restarted again and again",
		Cause: "it exits soon after each start; " +
			"see the other findings, and etcd's last lines before each exit",
		Next: steps("systemctl status etcd --no-pager", "{steward health}"),
	},
}
