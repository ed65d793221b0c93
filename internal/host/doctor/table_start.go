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
		ID: "member-id", Severity: Serious, Over: rejoined, Any: or("ignored streaming request; ID mismatch",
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

// unwritable are the kernel's errors for a disk that takes no writes. etcd's own words around them blame its
// files.
var unwritable = []string{"no space left on device", "disk quota exceeded", "read-only file system"}

// machine has problems of the host, and of how etcd is started there.
var machine = []Signature{
	{ // net
		ID: "address-in-use", Severity: Fatal, Any: or("bind: address already in use"), Over: started,
		Means: "another process uses etcd's port",
		Cause: "etcd runs on this host both as a unit and as a static pod, or an old process does not exit",
		Next: steps(
			"ss -ltnp '( sport = :2379 or sport = :2380 )'",
			"{steward config show}  # which etcd is set up here",
		),
	},
	{ // net
		ID: "address-unknown", Severity: Fatal, Any: or("bind: cannot assign requested address"),
		Over:  started,
		Means: "etcd is configured to listen on an address that this host does not have",
		Cause: "the host's address changed, or the configuration is from another host",
		Next: steps(
			"ip address",
			"{steward member update NAME PEER_URL}  # on that host, if the change is permanent",
		),
	},
	{ // server/etcdserver/bootstrap.go, client/pkg/fileutil
		ID: "data-dir-access", Severity: Fatal, Over: started,
		Any: or(
			"cannot access data directory",
			"cannot access member directory",
			"failed to open…: permission denied",
			"failed to create…: permission denied",
			"mkdir /…: permission denied",
			"open /…: permission denied",
		),
		Not:   append([]string{rejected}, unwritable...),
		Means: "permission denied: etcd cannot read or write its files",
		Cause: "wrong owner or mode, often after a restore as root, or SELinux",
		Next: steps(
			"{steward config show}  # the data directory and its owner",
			"ls -ldZ DATA_DIR DATA_DIR/member",
			"namei -l DATA_DIR/member/snap/db  # etcd's user must enter each directory, and write the file",
			"chown -R etcd: DATA_DIR; chmod 700 DATA_DIR; restorecon -R DATA_DIR",
		),
	},
	{ // server/etcdserver/bootstrap.go
		ID: "data-dir-locked", Severity: Fatal, Any: or("db file is flocked by another process",
			"fileutil: file already locked"), Over: started,
		Means: "another etcd uses this data directory",
		Cause: "two services on this host, or an old process that does not exit",
		Next:  steps("{steward config show}  # the data directory", "fuser -v DATA_DIR/member/snap/db"),
	},
	{ // the kernel's ENOSPC
		ID: "disk-full", Severity: Fatal, Any: or("no space left on device", "disk quota exceeded"),
		Over:  started,
		Means: "the disk is full",
		Cause: "other files, old copies of data directories, or too small a volume",
		Next: steps(
			"df -h",
			"df -i",
			"move files that are not etcd's; never delete anything below member/",
		),
	},
	{ // the kernel's EIO, EROFS, EUCLEAN
		ID: "disk-fails", Severity: Fatal, Any: or("input/output error", "read-only file system",
			"structure needs cleaning"),
		Means: "the disk is failing",
		Cause: "hardware, a detached volume, or a file system that was remounted read-only",
		Next: steps(
			"dmesg -T",
			"smartctl -a DEVICE",
			"{steward member replace NAME}, on another disk",
		),
	},
	{ // server/etcdmain/config.go
		ID: "flags", Severity: Fatal, Over: started,
		Any: or(
			"flag provided but not defined",
			"failed to verify flags",
			"conflicting environment variable",
			"error unmarshaling JSON",
			"error setting up initial cluster",
			"invalid boolean value… for -",
			"invalid value… for flag -",
			"flag needs an argument",
			"error verifying flags",
			"unexpected TLS cipher suite",
			"discovery failed…invalid auth options",
			"error parsing CompactionRetention",
			"efusing to run etcd on unsupported architecture",
		),
		Means: "etcd refuses its configuration",
		Cause: "a flag that an upgrade has removed, a typo in a flag or its value, or contradictory flags",
		Next: steps(
			"{steward config show}  # where etcd is configured", "remove or correct the flag that etcd names",
		),
	},
	{ // the kernel's EMFILE
		ID: "open-files", Severity: Serious, Over: started,
		Any:   or("too many open files", "file descriptor limit of etcd process is too low"),
		Means: "etcd cannot open more files or connections",
		Cause: "the limit of its unit or container is too low, or a client does not close its connections",
		Next: steps(
			"{steward health}", "systemctl edit etcd: LimitNOFILE=65536",
			"ss -tnp '( sport = :2379 )'  # which client has so many",
		),
	},
	{ // systemd
		ID: "start-timeout", Severity: Serious, Any: or(".service: start operation timed out"), Over: started,
		Means: "systemd stopped etcd because it was not ready in time",
		Cause: "a unit with Type=notify is ready when its cluster has a leader: too few other members run, " +
			"or a large database takes longer than TimeoutStartSec=",
		Next: steps(
			"{steward health}  # how many voters are reachable",
			"start the other members at the same time", "systemctl edit etcd: TimeoutStartSec=infinity",
		),
	},
	{ // Go's runtime, the kernel
		ID: "killed", Severity: Serious, Over: started,
		Any: or(
			"fatal error: runtime: out of memory",
			"cannot allocate memory",
			"ut of memory: Kill…(etcd)",
			"oom-kill…etcd",
			"OOMKilled…etcd",
			"has been killed by the OOM killer…etcd",
			"victim process: etcd",
		),
		Means: "etcd was killed: out of memory",
		Cause: "the host's memory or the unit's limit is too small for the database",
		Next: steps(
			"journalctl -k -g oom",
			"raise the memory limit: etcd needs several times the database's size",
		),
	},
}
