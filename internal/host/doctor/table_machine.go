package doctor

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
