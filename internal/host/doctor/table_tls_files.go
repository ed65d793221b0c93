package doctor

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
