package check

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"etcd-steward/internal/hint"
)

// A Level says how urgent a problem is.
type Level int

// The levels. Info is no reason to act now.
const (
	Info Level = iota
	Warning
	Critical
)

// String returns the level as a word.
func (l Level) String() string { return [...]string{"info", "warning", "critical"}[l] }

// MarshalText returns the level as a word.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// A Problem is one fault of a role, or a fact worth knowing.
type Problem struct {
	Level Level  `json:"severity"`
	Code  string `json:"code"` // listed in docs/develop/checks.md
	Text  string `json:"text"`
	// Next has the next steps, separated by "; ", each with its command last.
	Next hint.Text `json:"next,omitzero"`
	// Fails reports that new connections fail, now or after the next start.
	Fails bool `json:"fails"`
}

// OfDates reports whether the problem is one that Dates finds.
func (p Problem) OfDates() bool {
	return p.Code == "expires" || p.Code == "expired" || p.Code == "not-yet-valid"
}

// A Result is the verdict on one role.
type Result struct {
	// DaysLeft and Expires are those of the first certificate in Chain to expire.
	DaysLeft *int      `json:"days_left"`
	Expires  time.Time `json:"expires,omitzero"`
	Role     string    `json:"role"`
	Holder   string    `json:"holder,omitempty"`
	Where    string    `json:"where"`
	// State is "ok", "partial" (not everything was checked), "warning", "critical" or "fails".
	State   string   `json:"state"`
	Subject string   `json:"subject,omitempty"`
	Issuer  string   `json:"issuer,omitempty"`
	Serial  string   `json:"serial,omitempty"`
	Key     string   `json:"key_type,omitempty"`
	Names   []string `json:"names,omitempty"`
	// Seen says what running processes serve and accept.
	Seen     []string  `json:"seen,omitempty"`
	Problems []Problem `json:"problems"`
	// Chain has the certificates on which the role depends.
	Chain []*x509.Certificate `json:"-"`
	// Foreign is that of the role.
	Foreign bool `json:"-"`
}

// Fails reports whether new connections in this role fail.
func (r Result) Fails() bool {
	return slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Fails })
}

// Unloaded reports whether a program still runs with an earlier content of one of its files.
func Unloaded(roles []Result, holder string) bool {
	return slices.ContainsFunc(roles, func(r Result) bool {
		return r.Holder == holder &&
			slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Code == "not-loaded" })
	})
}

// Level returns the level of the worst problem.
func (r Result) Level() (worst Level) {
	for _, p := range r.Problems {
		worst = max(worst, p.Level)
	}
	return worst
}

// Judge returns a result for each role, the first to expire first. Those without a date come last.
func Judge(roles []Role, now time.Time) []Result {
	all := make([]Result, 0, len(roles))
	for _, r := range roles {
		j := &judge{Role: r, now: now, result: Result{
			Role: r.Name, Holder: r.Holder, Where: r.Where(), Foreign: r.Foreign, Problems: []Problem{},
		}}
		j.judgeRole()
		all = append(all, j.summarize())
	}
	never := math.MaxInt
	slices.SortStableFunc(all, func(a, b Result) int {
		return cmp.Compare(*cmp.Or(a.DaysLeft, &never), *cmp.Or(b.DaysLeft, &never))
	})
	return all
}

// A judge collects the result of one role.
type judge struct {
	Role
	now    time.Time
	result Result
}

func (j *judge) judgeRole() {
	switch j.Kind {
	case Bundle:
		j.judgeBundle()
	case CRL:
		j.judgeCRL()
	case Plaintext:
		j.judgePlaintext()
	case Endpoint:
		j.judgeEndpoint()
	default:
		j.judgePair()
	}
}

func (j *judge) addProblem(p Problem) {
	if j.Optional {
		p.Level = min(p.Level, Warning)
	}
	if !slices.ContainsFunc(j.result.Problems, func(q Problem) bool { return reflect.DeepEqual(p, q) }) {
		j.result.Problems = append(j.result.Problems, p)
	}
}

// notef adds a problem with which the role still works.
func (j *judge) notef(l Level, code string, next hint.Text, format string, a ...any) {
	j.addProblem(Problem{Level: l, Code: code, Next: next, Text: fmt.Sprintf(format, a...)})
}

// failf adds a problem with which the role does not work.
func (j *judge) failf(code string, next hint.Text, format string, a ...any) {
	j.addProblem(Problem{
		Level: Critical, Code: code, Next: next, Text: fmt.Sprintf(format, a...),
		Fails: true,
	})
}

func (j *judge) summarize() Result {
	r := j.result
	if len(r.Chain) > 0 {
		c := r.Chain[0]
		r.Subject, r.Issuer, r.Serial = c.Subject.String(), c.Issuer.String(), c.SerialNumber.Text(16)
		r.Names, r.Expires = namesOf(c), endOf(r.Chain)
		r.Key, _ = strengthOf(c)
		r.DaysLeft = new(int(math.Floor(float64(r.Expires.Unix()-j.now.Unix()) / day.Seconds())))
	}
	switch {
	case r.Fails():
		r.State = "fails"
	case r.Level() > Info:
		r.State = r.Level().String()
	case slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Code == "unchecked" }):
		r.State = "partial"
	default:
		r.State = "ok"
	}
	return r
}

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
