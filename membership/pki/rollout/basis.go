package rollout

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
)

// The kinds of plans.
const (
	Enable     = "tls-enable"
	RotateLeaf = "tls-rotate-leaf"
	RotateCA   = "tls-rotate-ca"
)

// Command returns the command that makes, joins and resumes plans of a kind, if they are TLS plans.
func Command(kind string) hint.Text {
	if kind != Enable && kind != RotateLeaf && kind != RotateCA {
		return hint.Text{}
	}
	return hint.F("{steward %s}", strings.Split(kind, "-"))
}

// A Side is one of etcd's two kinds of connections, which can have a CA each.
type Side string

// The sides.
const (
	ClientSide Side = "client"
	PeerSide   Side = "peer"
)

// Options are the operator's choices.
type Options struct {
	// Signer is the party of the machine that makes the plan, and has the CA.
	Signer string `json:"signer"`
	// APIServers are the parties of the machines that run an API server, but no member.
	APIServers []string `json:"api_servers,omitempty"`
	// Hosts are added to the names in every member's certificates.
	Hosts []string `json:"hosts,omitempty"`
	// Validity is that of the new certificates; 0 means a year.
	Validity time.Duration `json:"validity,omitempty"`
	// Observe is how long connections are observed before a client counts as gone.
	Observe time.Duration `json:"observe,omitempty"`
	// Only limits a rotation to one side; "" means both.
	Only Side `json:"only,omitempty"`
	// Retire has further CAs in PEM that a rotation removes, although they issued no present certificate.
	Retire string `json:"retire,omitempty"`
	// PeerPortShift, unless 0, is added to each plaintext peer port to get a second one for TLS.
	PeerPortShift int `json:"peer_port_shift,omitempty"`
	// Unverified accepts any server certificate until the members have theirs, as auto-TLS requires.
	Unverified bool `json:"unverified,omitempty"`
	// NoHold restarts members and moves the leadership without delaying the packets of clients.
	NoHold bool `json:"no_hold,omitempty"`
	// ExternalCA means that others sign the requests, and choose the validity. The plan does not store it.
	ExternalCA bool `json:"-"`
}

// Covers reports whether the plan changes a side.
func (o Options) Covers(s Side) bool { return o.Only == "" || o.Only == s }

// A Member is a member as it was when the plan was made.
type Member struct {
	membership.Spec
	// Endpoint is the client URL at which all machines reach it.
	Endpoint string `json:"endpoint"`
}

// maxParty leaves room for the action in the name of a step.
const maxParty = 40

// Party returns the party that the member's machine executes.
func (m Member) Party() string {
	if len(m.Name) > maxParty {
		m.Name = ""
	}
	return membership.PartyOf(m.Spec)
}

// HasTLS reports whether the member advertises an https URL.
func (m Member) HasTLS() bool {
	return slices.ContainsFunc(slices.Concat(m.PeerURLs, m.ClientURLs),
		func(u string) bool { return strings.HasPrefix(u, "https:") })
}

// HostParty returns the party of a machine that runs an API server, but no member.
func HostParty(hostname string) string {
	short, _, _ := strings.Cut(hostname, ".")
	return short[max(0, len(short)-maxParty):]
}

// Basis is what a plan was made from. It has no secrets and no paths.
type Basis struct {
	Options
	ClusterID membership.ID `json:"cluster_id"`
	Members   []Member      `json:"members"`
	// CA is the issuer of the new certificates, followed by the certificates above it, in PEM.
	CA string `json:"ca"`

	Kind      string              `json:"-"`
	Authority *pki.Authority      `json:"-"` // without its key
	Retired   []*x509.Certificate `json:"-"`
}

// BasisOf returns the basis of a plan.
func BasisOf(p *plan.Plan) (*Basis, error) {
	b := &Basis{Kind: p.Kind}
	var chain []*x509.Certificate
	err := json.Unmarshal(p.Basis, b)
	if err == nil {
		chain, err = pki.ParseCertificates([]byte(b.CA))
	}
	if err == nil && b.Retire != "" {
		b.Retired, err = pki.ParseCertificates([]byte(b.Retire))
	}
	if err == nil && (len(chain) == 0 || len(b.Members) == 0) {
		err = errors.New("the CA or the members are missing")
	}
	if err != nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("plan %s has no valid basis: %w", p.ID, err),
			hint.F("{steward plan close %s --force REASON}", p.ID))
	}
	b.Authority = &pki.Authority{Cert: chain[0], Chain: chain[1:]}
	return b, nil
}

// MemberOf returns the member whose machine executes a party.
func (b *Basis) MemberOf(party string) (Member, bool) {
	if i := slices.IndexFunc(b.Members, func(m Member) bool { return m.Party() == party }); i >= 0 {
		return b.Members[i], true
	}
	return Member{}, false
}

// Machines returns the parties whose certificates change: the members, then those with API servers only.
func (b *Basis) Machines() (parties []string) {
	for _, m := range b.Members {
		parties = append(parties, m.Party())
	}
	return append(parties, b.APIServers...)
}

// Endpoints returns one client URL of each member. With secure, all of them are https.
func (b *Basis) Endpoints(secure bool) (urls []string) {
	for _, m := range b.Members {
		if secure {
			m.Endpoint = HTTPS(m.Endpoint)
		}
		urls = append(urls, m.Endpoint)
	}
	return urls
}

// PeerURLs returns the peer URLs under which a member is registered after a step of `tls enable`. For any
// other action, these are the URLs that it had before the plan.
func (b *Basis) PeerURLs(m Member, after string) []string {
	switch {
	case b.Kind != Enable, after != ActionSwitchPeers && after != ActionRequire:
		return m.PeerURLs
	case after == ActionSwitchPeers && b.PeerPortShift != 0:
		return union(m.PeerURLs, secured(m.PeerURLs, b.PeerPortShift))
	}
	return secured(m.PeerURLs, b.PeerPortShift)
}

// Outdated returns an error if the cluster is another one, or if anything but the plan changed its members.
// A rollback accepts that members were removed, since a lost one would block it.
func (b *Basis) Outdated(c *membership.Cluster, rollback bool) error {
	expected := membership.Basis{ClusterID: b.ClusterID}
	for _, m := range b.Members {
		now, ok := c.Member(m.ID)
		if !ok && rollback {
			continue
		}
		if address.SameSet(now.PeerURLs, b.PeerURLs(m, ActionSwitchPeers)) ||
			address.SameSet(now.PeerURLs, b.PeerURLs(m, ActionRequire)) {
			m.PeerURLs = now.PeerURLs
		}
		expected.Members = append(expected.Members, m.Spec)
	}
	return expected.Outdated(c.ID, c.Specs())
}

// HTTPS returns an http URL with the scheme https, and any other URL unchanged.
func HTTPS(raw string) string { return secured([]string{raw}, 0)[0] }

// secured replaces each http URL by an https URL whose port is higher by shift.
func secured(urls []string, shift int) (all []string) {
	for _, raw := range urls {
		if u, err := url.Parse(raw); err == nil && u.Scheme == "http" {
			if port, err := strconv.Atoi(u.Port()); err == nil {
				u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(port+shift))
			}
			u.Scheme = "https"
			raw = u.String()
		}
		all = union(all, []string{raw})
	}
	return all
}

func union(first, second []string) []string {
	all := slices.Clone(first)
	for _, u := range second {
		if !slices.Contains(all, u) {
			all = append(all, u)
		}
	}
	return all
}
