package doctor

import (
	"time"
)

// clients has problems that Kubernetes and other clients report about etcd.
var clients = []Signature{
	{ // kube-apiserver
		ID: "apiserver-ca", Severity: Serious, Over: []string{"Serving securely on"},
		Any:   or("logging.go:…authentication handshake failed…certificate signed by unknown authority"),
		Means: "an API server does not trust etcd's certificate",
		Cause: "--etcd-cafile lacks etcd's CA, or has changed since the API server started",
		Next:  steps(checkTLS, "once the file is right, restart the API server: it never reads it again"),
	},
	{ // kube-apiserver
		ID: "apiserver-certificate", Severity: Serious, Over: []string{"Serving securely on"},
		Any: or("logging.go:…remote error: tls: expired certificate",
			"logging.go:…tls: unknown certificate authority"),
		Means: "etcd refuses the client certificate of an API server",
		Cause: "--etcd-certfile has expired, or is from a CA that etcd has not loaded",
		Next:  steps(checkTLS, "{steward tls issue}  # the API server uses the new file without a restart"),
	},
	{ // google.golang.org/grpc
		ID: "connection-closed", Severity: Warning, Rare: time.Hour,
		Any: or("error reading server preface…EOF", "error reading server preface…connection reset by peer",
			"rpc error: code = …broken pipe"),
		Means: "etcd closed a client's connection without a reason",
		Cause: "the client uses http:// where etcd has https://, its certificate was refused, or etcd stopped",
		Next:  steps("{steward doctor}  # on that member: its log has the reason", checkTLS),
	},
	{ // kube-apiserver
		ID: "etcd-unreachable", Severity: Serious,
		Any: or(
			"logging.go:…addrConn.createTransport failed to connect",
			"error creating storage factory",
			"[-]etcd failed", "[-]etcd-readiness failed", "error getting data from etcd",
			"logging.go:…Error while dialing",
			"retrying of unary invoker failed…connection refused",
		),
		// a connection that is no longer needed
		Not:   []string{"operation was canceled", "context canceled"},
		Over:  []string{"Serving securely on"},
		Rare:  time.Hour,
		Means: "an API server cannot reach etcd",
		Cause: "etcd is down at that address, the API server has a wrong address or certificate, or the " +
			"network is interrupted",
		Next: steps("{steward health}", "{steward doctor}  # on the masters: why etcd is down", checkTLS),
	},
	{ // api/v3rpc/rpctypes/error.go, as a client logs it
		ID: "requests-interrupted", Severity: Warning,
		Any:   or("etcdserver: leader changed", "retrying of unary invoker failed…etcdserver: server stopped"),
		Rare:  time.Hour,
		Means: "requests of clients fail while the leader changes or a member stops",
		Cause: "members are being restarted, or a slow disk or network causes elections",
		Next:  steps("{steward health}", "{steward doctor}  # on the masters: why the leader changes"),
	},
	{ // client/v3/retry_interceptor.go
		ID: "requests-time-out", Severity: Warning,
		Any:   or("retrying of unary invoker failed…DeadlineExceeded"),
		Not:   []string{"connection error", "etcdserver: "}, // these name a cause
		Rare:  time.Hour,
		Means: "etcd does not answer a client in time",
		Cause: "etcd has no quorum or a slow disk, or packets to it are dropped",
		Next:  steps("{steward health}", "{steward doctor}  # on the masters"),
	},
	{ // api/v3rpc/rpctypes/error.go, as a client logs it
		ID: "client-at-learner", Severity: Warning, Any: or("etcdserver: rpc not supported for learner"),
		Rare:  time.Hour,
		Means: "a client sends its requests to a learner, which serves none",
		Cause: "a new member is in the client's endpoints, and has not been promoted",
		Next:  steps("{steward health}  # which member is a learner"),
	},
	{ // api/v3rpc/rpctypes/error.go, as a client logs it
		ID: "lease-missing", Severity: Warning, Any: or("etcdserver: requested lease not found"),
		Rare:  time.Hour,
		Means: "a client uses a lease that etcd no longer has",
		Cause: "the lease has expired during an outage, or a restore has gone back to before it",
		Next:  steps("{steward health}", "restart the clients that repeat it for minutes, such as API servers"),
	},
}

// requests has refused requests of clients.
var requests = []Signature{
	{ // api/v3rpc/rpctypes/error.go
		ID: "auth", Severity: Warning, Any: or("etcdserver: permission denied",
			"authentication failed, invalid user ID or password", "etcdserver: invalid auth token",
			"etcdserver: user name is empty", "etcdserver: revision of auth store is old"),
		Rare:  time.Hour,
		Means: "permission denied for a client's request",
		Cause: "a wrong user or password, a missing role, or a token that an election has made invalid",
		Next: steps(
			"{steward config show}  # which user is used",
			"etcdctl user get USER, etcdctl role get ROLE",
		),
	},
	{ // api/v3rpc/rpctypes/error.go
		ID: "compacted", Severity: Warning, Any: or("mvcc: required revision has been compacted"),
		Rare:  time.Hour,
		Means: "a client requested history that is compacted",
		Cause: "expected after a restore with a bumped revision, " +
			"and from a client that was disconnected for long",
		Next: steps(
			"{steward health}",
			"clients recover by listing again; restart those that repeat it for minutes",
		),
	},
	{ // api/v3rpc/rpctypes/error.go
		ID: "future-revision", Severity: Serious, Any: or("mvcc: required revision is a future revision"),
		Means: "a client knows a newer revision than this member has",
		Cause: "the member lags far behind, or a restore without a bumped revision has cut the history",
		Next: steps(
			"{steward health}",
			"after a restore: restart every client that watches, the API servers first",
		),
	},
	{ // api/v3rpc/rpctypes/error.go
		ID: "request-too-large", Severity: Warning,
		Any: or("etcdserver: request is too large", "trying to send message larger than max",
			"etcdserver: too many operations in txn request"),
		Rare:  time.Hour,
		Means: "a client's request exceeds etcd's size limit",
		Cause: "an object of more than 1.5 MiB (max-request-bytes), or more than 128 operations (max-txn-ops)",
		Next: steps(
			"{steward health}",
			"make the object smaller: large values slow down every member",
		),
	},
	{ // server/etcdserver/v3_server.go
		ID: "too-many-requests", Severity: Serious, Any: or("etcdserver: too many requests"),
		Means: "etcd applies requests slower than they arrive",
		Cause: "a slow disk, or a client that sends too many",
		Next:  steps("{steward health}  # the disk's latency", "check for slow-disk in the same log"),
	},
}

// kubeadmFailed begins the last error of every kubeadm command that has phases.
const kubeadmFailed = "error execution phase "

// kubeadm has what kubeadm init, join, upgrade and reset report about etcd.
var kubeadm = []Signature{
	{ // kubeadm: phase check-etcd of join, and upgrade
		ID: "kubeadm-unhealthy", Severity: Serious,
		Any:   or("etcd cluster is not healthy", "failed to dial endpoint…with maintenance client"),
		Means: "a member does not answer, and kubeadm requires all of them",
		Cause: "a master is down, or was reinstalled or deleted while its member stayed in the cluster",
		Next: steps(
			"{steward health}  # on a working master: which member does not answer",
			"if it is permanently lost: {steward member remove NAME}, then run kubeadm again",
		),
	},
	{ // kubeadm: its etcd client, and the preflight check of an external etcd
		ID: "kubeadm-endpoints", Severity: Serious,
		Any: or("error syncing endpoints with etcd", "could not retrieve the list of etcd endpoints",
			"[ERROR …ExternalEtcdVersion"),
		Means: "kubeadm cannot find or reach etcd",
		Cause: "etcd is down, its pods or kubeadm's configuration name old addresses, or TLS fails",
		Next:  steps("{steward health}  # on a working master", checkTLS),
	},
	{ // kubeadm: the etcd phases of join and upgrade
		ID: "kubeadm-member", Severity: Serious,
		Any: or("timeout waiting for etcd cluster to be available", "error creating local etcd static pod",
			"fatal error when trying to upgrade the etcd", "Failed to upgrade etcd"),
		Means: "kubeadm could not add or restart this master's member",
		Cause: "the cluster refused the member, its pod does not start, or its peer URL is unreachable",
		Next: steps(
			"{steward doctor}  # on this master: etcd's own log",
			"{steward member list}  # on another master: whether an unstarted member was left",
		),
	},
	{ // kubeadm: preflight checks
		ID: "kubeadm-leftover", Severity: Serious,
		Any:   or("DirAvailable-…etcd…is not empty", "[ERROR …-2379]", "[ERROR …-2380]", "[ERROR …etcd.yaml"),
		Means: "kubeadm has found an etcd or its data on this machine",
		Cause: "the machine is or was a master, or its data directory was restored",
		Next: steps(
			"{steward config show}  # which etcd is set up here",
			"keep a copy of the data directory before kubeadm reset, which deletes it",
		),
	},
	{ // kubeadm: phase remove-etcd-member of reset
		ID: "kubeadm-not-removed", Severity: Serious, Any: or("ailed to remove etcd member"),
		Means: "kubeadm reset has left this master's member in the cluster",
		Cause: "etcd was unreachable, or refused the removal",
		Next:  steps("{steward member list}  # on another master", "{steward member remove NAME}"),
	},
}
