package doctor

import "time"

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
