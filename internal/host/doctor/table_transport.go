package doctor

import (
	"time"
)

const (
	// rejected begins etcd's message about a failed handshake. Only newer patch releases name the port.
	rejected = "rejected connection"

	checkTLS = "steward tls check  # which certificate fails, and why"
	issueTLS = "steward tls issue  # replaces the certificates of this machine"
)

// transport has problems of TLS, between members and with clients.
var transport = []Signature{
	{ // crypto/x509
		ID: "certificate-expired", Severity: Serious, Any: or("certificate has expired or is not yet valid",
			"remote error: tls: expired certificate"),
		Not:   []string{" is before "},
		Means: "a certificate has expired, or is not valid yet",
		Cause: "it was not renewed, or a clock is wrong",
		Next: steps(
			"{steward tls check}  # the expiry of every certificate",
			"{steward tls recover}  # restart nothing: open connections still work",
			"check the clocks of both hosts (date)",
		),
	},
	{ // crypto/x509
		ID: "certificate-early", Severity: Serious,
		Any:   or("certificate has expired or is not yet valid… is before "),
		Means: "a certificate is not valid yet",
		Cause: "this host's clock is behind, or the clock of the issuing host was ahead",
		Next:  steps("timedatectl  # on both hosts", checkTLS),
	},
	{ // crypto/x509
		ID: "certificate-names", Severity: Serious,
		Any: or("certificate is valid for ", "doesn't contain any IP SANs",
			"certificate is not valid for any names"),
		Not:   []string{rejected},
		Means: "a certificate is not valid for the address at which it is used",
		Cause: "a member's address changed, or was missing when the certificate was issued",
		Next:  steps(checkTLS, "{steward tls issue}  # on that member: adds its addresses"),
	},
	{ // client/pkg/transport/listener_tls.go
		ID: "peer-address", Severity: Serious,
		Any:   or(rejected+"…certificate is valid for ", "does not match any of DNSNames"),
		Means: "a peer connects from an address that its certificate does not name",
		Cause: "the peer has several addresses or is behind NAT, or DNS does not map its names to that " +
			"address",
		Next: steps(
			checkTLS, "{steward tls issue}  # on that peer: adds its source addresses",
			"behind NAT, the certificate must name the remote-addr of the line",
		),
	},
	{ // crypto/x509
		ID: "certificate-authority", Severity: Serious,
		Any:   or("certificate signed by unknown authority", "tls: unknown certificate authority"),
		Not:   []string{"insecure algorithm"},
		Means: "one side does not trust the authority that signed the other's certificate",
		Cause: "the CA is not in the bundle that the process loaded, the bundle is empty or damaged, or an " +
			"intermediate was not sent",
		Next: steps(
			"{steward tls check}  # what each bundle and each running process trusts",
			"use the same CA bundle everywhere, old and new together, and restart etcd: it reads CA files "+
				"only at its start",
		),
	},
	{ // crypto/tls
		ID: "bad-certificate", Severity: Serious, Any: or("remote error: tls: bad certificate"),
		Rare:  time.Hour,
		Means: "one side refuses the other's certificate",
		Cause: "another authority, a name that is missing or not allowed, an expired certificate, or one " +
			"without clientAuth or serverAuth",
		Next: steps(checkTLS, "check the log of the other side: it has the reason"),
	},
	{ // crypto/x509
		ID: "certificate-usage", Severity: Serious, Rare: time.Hour,
		Any:   or("x509: certificate specifies an incompatible key usage"),
		Means: "a certificate lacks clientAuth or serverAuth",
		Cause: "peers need both; if the connection is from etcd's own address, its gateway uses the server " +
			"certificate as a client",
		Next: steps(checkTLS, "{steward tls issue}  # members' certificates get both usages"),
	},
	{ // crypto/tls, crypto/x509
		ID: "certificate-weak", Severity: Serious,
		Any: or("certificate RSA key size too small", "unsupported certificate curve",
			"insecure algorithm"),
		Means: "a certificate has a key or a signature that is no longer accepted",
		Cause: "an RSA key below 1024 bits, the curve P-224, or a signature with SHA-1 or MD5",
		Next:  steps(checkTLS, issueTLS),
	},
	{ // client/pkg/transport/listener.go
		ID: "certificate-not-allowed", Severity: Serious, Rare: time.Hour,
		Any:   or("client certificate authentication failed"),
		Means: "a certificate is valid, but its name is not allowed",
		Cause: "it does not match --peer-cert-allowed-cn, --peer-cert-allowed-hostname or " +
			"--client-cert-allowed-hostname",
		Next: steps(checkTLS, "issue it with an allowed name, or extend the list and restart etcd"),
	},
	{ // server/auth/store.go
		ID: "certificate-user", Severity: Warning, Rare: time.Hour,
		Any:   or("cannot find a user for permission check"),
		Means: "a client is denied because its user does not exist",
		Cause: "the common name of its certificate has changed, or the user was removed",
		Next:  steps(checkTLS, "etcdctl user list  # the common name must be one of them"),
	},
	{ // client/pkg/transport/listener_tls.go
		ID: "certificate-revoked", Severity: Serious, Rare: time.Hour,
		Any:   or("transport: certificate serial … revoked"),
		Means: "a certificate's serial number is in etcd's revocation list",
		Cause: "it was revoked, or the list of another CA has the same number: etcd ignores the issuer",
		Next:  steps(checkTLS, "issue a new certificate if that client should have access"),
	},
	{ // crypto/tls
		ID: "tls-negotiation", Severity: Warning, Rare: time.Hour,
		Any: or("no cipher suite supported by both client and server",
			"client offered only unsupported versions", "remote error: tls: protocol version",
			"remote error: tls: handshake failure"),
		Means: "the two sides share no TLS version, cipher suite or signature algorithm",
		Cause: "a client with TLS 1.1 or older, --cipher-suites that do not fit the key type, or a weak key",
		Next: steps(
			checkTLS, "compare --cipher-suites and --tls-min-version with what the client offers",
		),
	},
	{ // server/etcdserver/api/rafthttp/probing_status.go
		ID: "peer-tls", Severity: Serious, Over: []string{"peer became active"}, Brief: time.Minute,
		Any:   or("prober detected unhealthy status…x509: ", "prober detected unhealthy status…remote error"),
		Means: "TLS fails between this member and the one in remote-peer-id",
		Cause: `"remote error" means that the peer ended the handshake; otherwise this member refuses the ` +
			"peer's certificate",
		Next: steps("{steward tls check}  # on both members; restart neither before it passes"),
	},
	{ // server/embed/etcd.go
		ID: "plaintext-open", Severity: Warning, Over: []string{"configuring peer listeners"},
		Any:   or("while --client-cert-auth is enabled"),
		Means: "etcd also serves clients without TLS, and those need no certificate",
		Cause: "--listen-client-urls has an http or unix URL, as it does while TLS is being enabled",
		Next:  steps("{steward plan list}  # whether TLS is still being enabled", checkTLS),
	},
	{ // crypto/tls
		ID: "no-client-certificate", Severity: Warning, Any: or("client didn't provide a certificate",
			"remote error: tls: certificate required"),
		Rare:  time.Hour,
		Means: "a client has sent no certificate, and etcd requires one",
		Cause: "a client or a health check without --cert and --key; --trusted-ca-file alone makes etcd " +
			"require one",
		Next: steps("{steward config show}  # which certificate is used", checkTLS),
	},
	{ // crypto/tls, net/http
		ID: "plaintext", Severity: Warning,
		Any: or("first record does not look like a TLS handshake",
			"server gave HTTP response to HTTPS client", "client sent an HTTP request to an HTTPS server"),
		Rare:  time.Hour,
		Means: "one side uses TLS and the other does not",
		Cause: "http:// in an endpoint or a peer URL where the other has https://, or the reverse",
		Next:  steps("{steward member list}  # the scheme of each URL"),
	},
	{ // server/etcdserver/api/rafthttp/probing_status.go
		ID: "clock", Severity: Warning,
		Any:   or("prober found high clock drift", "the clock difference against peer"),
		Means: "the clocks of two members differ by more than a second",
		Cause: "time synchronisation does not work on one of them",
		Next:  steps("timedatectl  # on both hosts", "{steward health}"),
	},
}

// servesTLS shows that the TLS files of the client port were loaded. The texts of started do not: etcd
// reports that it is ready before it reads them.
var servesTLS = []string{"serving client traffic securely"}

// tlsFiles has problems of etcd's own TLS files and flags.
var tlsFiles = []Signature{
	{ // crypto/tls
		ID: "key-pair", Severity: Fatal, Over: started,
		Any: or("tls: private key does not match public key", "tls: private key type does not match",
			"tls: failed to find any PEM data", "tls: failed to parse private key"),
		Means: "etcd's certificate and key do not match, or cannot be parsed",
		Cause: "only one of the two was renewed, an intermediate precedes the leaf, or a file is empty, " +
			"encrypted, DER or begins with a byte order mark",
		Next: steps(
			checkTLS, "fix the files; if etcd still runs, it needs no restart and would not survive one",
		),
	},
	{ // crypto/x509
		ID: "ca-file", Severity: Fatal, Over: started,
		Any: or("x509: malformed tbs certificate", "x509: trailing data"), Not: []string{rejected},
		Means: "a CA file has a PEM block that is not a certificate",
		Cause: "it contains a private key, or a TRUSTED CERTIFICATE of OpenSSL",
		Next:  steps(checkTLS, "remove all blocks but BEGIN CERTIFICATE from the file"),
	},
	{ // server/embed/serve.go
		ID: "client-tls-files", Severity: Fatal, Over: servesTLS, Any: or("registerGateway failed"),
		Means: "etcd reported that it is ready, and then exited on a TLS file of its client port",
		Cause: "--cert-file, --key-file or --trusted-ca-file is missing, unreadable or invalid",
		Next:  steps(checkTLS, "restart no other member: its files may have the same fault"),
	},
	{ // server/embed/etcd.go
		ID: "peer-tls-files", Severity: Fatal, Over: started,
		Any: or("creating peer listener failed"), Not: []string{"listen tcp"},
		Means: "etcd cannot load a TLS file of its peer port",
		Cause: "--peer-cert-file, --peer-key-file or --peer-trusted-ca-file is missing, unreadable or " +
			"invalid",
		Next: steps(checkTLS, "restart no other member: its files may have the same fault"),
	},
	{ // server/embed/etcd.go
		ID: "tls-files-unset", Severity: Fatal, Over: started,
		Any: or("TLS key/cert (--cert-file, --key-file) must be provided",
			"KeyFile and CertFile are not presented"),
		Means: "etcd has an https URL, but no certificate for it",
		Cause: "the scheme was changed without setting the certificate and the key",
		Next: steps(
			"{steward config show}  # etcd's URLs and files",
			"set both files, or restore the http URL and enable TLS with a plan (docs/operate/tls.md)",
		),
	},
	{ // client/pkg/tlsutil, server/embed/config.go, golang.org/x/net/http2
		ID: "tls-flags", Severity: Fatal, Over: started,
		Any: or("TLSConfig.CipherSuites is missing an HTTP/2-required",
			"cipher suites cannot be configured when only TLS1.3 is enabled", "unexpected TLS version"),
		Means: "etcd refuses its cipher suites or TLS versions",
		Cause: "an unknown version, a list without an ECDHE suite with AES_128_GCM_SHA256, or any list " +
			"with TLS1.3 as the minimum",
		Next: steps(
			"{steward config show}  # where etcd is configured",
			"remove --cipher-suites, and set --tls-min-version to TLS1.2 or TLS1.3",
		),
	},
	{ // client/pkg/transport
		ID: "tls-file-unreadable", Severity: Serious, Over: started,
		Any: or(rejected+"…no such file or directory", rejected+"…permission denied",
			"remote error: tls: internal error"),
		Means: "a running etcd cannot load its certificate, key or revocation list, and refuses new " +
			"connections",
		Cause: "a file was removed or has the wrong owner, or only half of a pair was replaced",
		Next: steps(
			checkTLS, "fix the file and do not restart etcd: it reads the file at every handshake",
		),
	},
	{ // crypto/x509
		ID: "crl-format", Severity: Serious, Over: started, Any: or("x509: malformed crl"),
		Means: "etcd cannot parse its revocation list, and refuses every certificate",
		Cause: "the list is PEM, which etcd 3.5 accepts; later versions need DER",
		Next:  steps(checkTLS, "openssl crl -in CRL -outform DER -out CRL.der && mv CRL.der CRL"),
	},
}
