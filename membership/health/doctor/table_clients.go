package doctor

import "time"

// clients has problems that Kubernetes and other clients report about etcd.
var clients = []Signature{
	{ // kube-apiserver
		ID: "apiserver-ca", Severity: Serious, Over: []string{"Serving securely on"},
		Any:   or("logging.go:…authentication handshake failed…certificate signed by unknown authority"),
		Means: "an API server does not trust etcd's certificate",
		Cause: "--etcd-cafile lacks etcd's CA, or has changed since the API server started",
		Next:  []string{checkTLS, "once the file is right, restart the API server: it never reads it again"},
	},
	{ // kube-apiserver
		ID: "apiserver-certificate", Severity: Serious, Over: []string{"Serving securely on"},
		Any: or("logging.go:…remote error: tls: expired certificate",
			"logging.go:…tls: unknown certificate authority"),
		Means: "etcd refuses the client certificate of an API server",
		Cause: "--etcd-certfile has expired, or is from a CA that etcd has not loaded",
		Next:  []string{checkTLS, "steward tls issue  # the API server uses the new file without a restart"},
	},
	{ // google.golang.org/grpc
		ID: "connection-closed", Severity: Warning, Rare: time.Hour,
		Any: or("error reading server preface…EOF", "error reading server preface…connection reset by peer",
			"rpc error: code = …broken pipe"),
		Means: "etcd closed a client's connection without a reason",
		Cause: "the client uses http:// where etcd has https://, its certificate was refused, or etcd stopped",
		Next:  []string{"steward doctor  # on that member: its log has the reason", checkTLS},
	},
	{ // kube-apiserver
		ID: "etcd-unreachable", Severity: Serious,
		Any: or(
			"logging.go:…addrConn.createTransport failed to connect",
			"error creating storage factory",
			"[-]etcd failed", "error getting data from etcd",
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
		Next: []string{"steward health", "steward doctor  # on the masters: why etcd is down", checkTLS},
	},
}
