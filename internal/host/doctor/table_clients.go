package doctor

import "time"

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
