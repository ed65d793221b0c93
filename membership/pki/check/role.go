package check

import (
	"cmp"
	"crypto/x509"
	"time"
)

// A Kind says what a role's file is used as.
type Kind int

// The kinds.
const (
	Leaf      Kind = iota // a certificate whose use is unknown
	Server                // a certificate that a listener shows
	Client                // a certificate that is shown to a listener
	AutoTLS               // a certificate that etcd has made for itself
	Bundle                // trusted CAs
	CRL                   // revoked certificates
	Plaintext             // a URL without TLS
	Endpoint              // a listener that is only known by a handshake
)

// A Role is one use of a file or a URL, with everything that is needed to judge it.
type Role struct {
	Name   string // "peer client"
	Holder string // the program, or the member
	Kind   Kind
	// File has the certificate, the bundle or the CRL. Key is optional for a Leaf.
	File, Key File
	URL       string // for a role without a file
	// Verifiers must all accept the certificate.
	Verifiers []Verifier
	// Probes are new connections: to the listener of a Server or a Bundle, or with the pair of a Client.
	Probes []*Probe
	// Ciphers is etcd's cipher-suites, for a Server.
	Ciphers []string
	// Started is when the process started that reads File only at its start; zero if unknown.
	Started time.Time
	// Version is that of the etcd that reads a CRL, as in "3.6.5"; "" if unknown.
	Version string
	// Gateway marks the connection of etcd's HTTP gateway to its own port.
	Gateway bool
	// Optional reports that the cluster works without this role. Its problems are warnings at most.
	Optional bool
	// Foreign reports that another tool renews it, as with the certificates of Kubernetes itself.
	Foreign bool
	// Required reports that a user has named the Endpoint, so that it must answer.
	Required bool
}

// Where returns the role's file, or else its URL.
func (r Role) Where() string { return cmp.Or(r.File.Path, r.URL) }

// A File is the content of a file. The zero value is a setting that is not set.
type File struct {
	Path     string
	Data     []byte
	Modified time.Time
	Err      error
	// Hidden reports that Err concerns only this program: the file's holder may well read it.
	Hidden bool
	// DeniedTo is the holder's user, if the file's mode keeps that user out.
	DeniedTo string
}

// A Verifier is the other side of a connection.
type Verifier struct {
	// CA has the trusted CAs. Without it, System has them. Without both, the issuer is not checked.
	CA     File
	System *x509.CertPool
	// Hosts are the names and addresses by which it reaches a server.
	Hosts []string
	// Sources are the addresses from which a peer connects.
	Sources []Source
	// AllowedCNs and AllowedHosts are etcd's allowed-cn and allowed-hostname.
	AllowedCNs, AllowedHosts []string
	CRL                      File
	Version                  string // as in Role
}

// A Source is an address from which a peer connects, and what DNS says about it.
type Source struct {
	IP string
	// Names are its PTR records, and those names of the certificate that resolve to it.
	Names []string
}

// An Outcome is how a new connection ended.
type Outcome int

// The outcomes.
const (
	Unreachable Outcome = iota
	NoHandshake         // the listener showed no certificate
	NoTLS               // the listener answered in plaintext
	Rejected
	Accepted
)

// A Probe is one new connection.
type Probe struct {
	URL     string
	Outcome Outcome
	Err     error
	Served  []*x509.Certificate
	// Shown is the file of the client certificate; "" if none was usable.
	Shown string
	// Asked reports that the listener asked for a client certificate. Trusted has the raw subjects of the CAs
	// that it named, which are those in its memory.
	Asked   bool
	Trusted [][]byte
}
