package probe

import (
	"crypto/x509"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/address"
)

// View is what the members of a cluster said at one moment.
type View struct {
	At      time.Time
	Answers []Answer // one for each client URL that was asked: the given ones, and those that members name
	// Shown are the certificates that this client shows to members, leaf first.
	Shown []*x509.Certificate
	// Hashed reports whether hashes were asked for. The answer of a member without one has the reason.
	Hashed bool
	// Kept reports that the hashes are those of a compaction. They were computed at HashedAt or before.
	Kept     bool
	HashedAt time.Time
	// Snapshots is how the members' snapshots compare; nil if that is unknown. See [View.SetSnapshots].
	Snapshots *Comparison
	// Unkept is a compaction of which a member unexpectedly had no hash, for [Options.Unkept]; or 0.
	Unkept int64
	// SilentPeers has why the peer URLs of members without an answer cannot be reached, where that was tried.
	SilentPeers map[uint64]error
	// Unasked reports that there are no answers because this machine is not meant to reach the members.
	Unasked bool
	// Primary are the members of this machine's main cluster. Callers add them to a further one's view.
	Primary []Member
}

// Answer is what one endpoint said, or why it said nothing. Unknown fields have their zero value.
type Answer struct {
	Endpoint string
	Given    bool // by the user or the configuration, not by another member
	// Err is why there is no answer. Only Certificates and what came over HTTP may be set then.
	Err error
	// Hangs reports that the server has greeted this client, and then not answered in time.
	Hangs bool
	// Named is the member that has the endpoint among its client URLs, as another member said; 0: unknown.
	Named uint64
	RTT   time.Duration // of the status request

	ClusterID, MemberID uint64
	Version             string // of the server: 3.6.16
	Downgrade           string // the version to which the cluster is being downgraded; "": none
	Leader              uint64 // member ID; 0: it knows none
	Learner             bool
	Term                uint64
	// of raft: the last committed entry that it knows, and the last that it applied
	Index, Applied uint64
	Revision       int64
	// After is the second answer, given after the first answers of all members: the two together tell whether
	// members share one history, however busy they are. It is zero if there was none.
	After           Again
	DBSize, DBInUse int64 // bytes
	Quota           int64 // bytes; 0: unknown (servers before 3.6 without metrics)
	Errors          []string
	Quorum          bool     // a linearizable read came back
	Members         []Member // as it knows them; nil if it did not say
	Alarms          []Alarm
	// AuthRefused reports that it answers, but denies this user some requests; AuthErr is why.
	AuthRefused bool
	AuthErr     error
	// Hash is its HashKV at the view's common revision; HashErr is why there is none.
	Hash    *Hash
	HashErr error
	// SnapshotHash is its part of [View.Snapshots], or nil.
	SnapshotHash *Hash
	Certificates []*x509.Certificate // that it showed at the TLS handshake, leaf first
	// Clock is its clock minus ours, if it told its time (HTTP Date, to the second).
	Clock      time.Duration
	ClockKnown bool
	// PeerErr is why its peer URL cannot be reached from here, if that was tried.
	PeerErr   error
	PeerAsked bool
	Metrics   *Metrics // nil if they were not asked for, or cannot be read
	// Hears has whether it receives messages from members that do not answer here, as far as that is known.
	Hears map[uint64]bool
	// V2Keys reports keys of the v2 API, and V2Err why that is unknown. They are read with the metrics.
	V2Keys bool
	V2Err  error
	// Proxy reports that the endpoint is etcd's gRPC proxy, which lists proxies instead of members.
	Proxy bool
}

// Again is a second answer.
type Again struct {
	Revision             int64
	Index, Applied, Term uint64
	Leader               uint64
}

// Member is an entry of a member list.
type Member struct {
	ID         uint64
	Name       string // "" until it has started once
	PeerURLs   []string
	ClientURLs []string
	Learner    bool
}

// Hash is etcd's HashKV of all keys at Revision, without what was compacted up to Compact. Only hashes with
// equal revisions can be compared.
type Hash struct {
	Revision, Compact int64
	Sum               uint32
}

const defaultClientPort = "2379"

// usesDefaultPorts reports whether the member has etcd's default peer port. Beside any other, the default
// client port probably belongs to another cluster of that host.
func usesDefaultPorts(m Member) bool {
	return slices.ContainsFunc(m.PeerURLs, func(u string) bool { return strings.HasSuffix(u, ":2380") })
}

// Leads reports whether an endpoint that was asked is one of the member's client URLs.
func (m Member) Leads(endpoint string) bool {
	return slices.ContainsFunc(m.ClientURLs,
		func(u string) bool { return strings.TrimSuffix(u, "/") == endpoint })
}

// IsAt reports whether an answer comes from the member's address, whichever cluster it is of. A member that a
// restore by hand has listed, and that has not started since, has only a peer URL to tell by.
func (m Member) IsAt(a *Answer) bool {
	if len(m.ClientURLs) > 0 {
		return m.Leads(a.Endpoint)
	}
	return slices.ContainsFunc(a.Members, func(own Member) bool {
		return own.ID == a.MemberID && len(m.PeerURLs) > 0 && address.SameSet(own.PeerURLs, m.PeerURLs)
	})
}

// SharesHost reports whether two members, of any clusters, have peer URLs with one host.
func (m Member) SharesHost(other Member) bool {
	for _, a := range m.PeerURLs {
		for _, b := range other.PeerURLs {
			x, errX := url.Parse(a)
			y, errY := url.Parse(b)
			if errX == nil && errY == nil && address.SameHost(x, y) {
				return true
			}
		}
	}
	return false
}

// AtPeer returns the client URL that the member should have: the host of its peer URL, on the port of its
// client URL. It is "" if the member has no peer URL.
func (m Member) AtPeer() string {
	for _, p := range m.PeerURLs {
		peer, err := url.Parse(p)
		if err != nil || peer.Hostname() == "" {
			continue
		}
		scheme, port := peer.Scheme, defaultClientPort
		if len(m.ClientURLs) > 0 {
			if c, err := url.Parse(m.ClientURLs[0]); err == nil && c.Port() != "" {
				scheme, port = c.Scheme, c.Port()
			}
		}
		return scheme + "://" + net.JoinHostPort(peer.Hostname(), port)
	}
	return ""
}

// Reached returns the URLs at which to ask for the member: its client URLs, and the one at its peer address
// if those may lead elsewhere.
func (m Member) Reached() []string {
	if at := m.AtPeer(); at != "" && (len(m.ClientURLs) == 0 || Misled(m, nil)) {
		return append(slices.Clone(m.ClientURLs), at)
	}
	return m.ClientURLs
}

// Misled reports whether a member's client URLs do not lead every machine to it: they are loopback addresses,
// or another member has them too. Where a whole cluster runs on one machine, loopback is right.
func Misled(m Member, all []Member) bool {
	at := m.AtPeer()
	if len(m.ClientURLs) == 0 || at == "" || m.Leads(at) || isOwnName(at) {
		return false
	}
	return !slices.ContainsFunc(m.ClientURLs, func(u string) bool { return !address.IsLoopback(u) }) ||
		slices.ContainsFunc(all, func(other Member) bool {
			return other.ID != m.ID && slices.ContainsFunc(m.ClientURLs,
				func(u string) bool { return other.Leads(strings.TrimSuffix(u, "/")) })
		})
}

// isOwnName reports whether a URL has one of the names that every machine has for itself. Other loopback
// addresses are given to single members on purpose.
func isOwnName(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, u.Hostname())
}

// Lag returns how many of the committed entries that any member of its cluster knows a member has not
// applied.
func (v *View) Lag(a *Answer) uint64 {
	newest := a.Index
	for i := range v.Answers {
		if v.Answers[i].ClusterID == a.ClusterID {
			newest = max(newest, v.Answers[i].Index)
		}
	}
	return missing(newest, a.Applied)
}

// Unapplied returns how many of the committed entries that it knows a member has not applied.
func (a *Answer) Unapplied() uint64 { return missing(a.Index, a.Applied) }

// Behind returns how many of the leader's entries a member lacks. Members are not asked at one moment, and a
// busy leader continues meanwhile: by the second answer, all should have what the leader had at the first.
func (a *Answer) Behind(leader *Answer) uint64 {
	return missing(leader.Index, max(a.Index, a.After.Index))
}

func missing(newest, index uint64) uint64 { return max(newest, index) - index }

// Ahead reports whether a is at a revision that contradicts b, and whether that is certain. b's second
// revision was read after its applied entries were counted, so it covers all of them. An entry makes at most
// one revision, and one may have been applied and not counted.
func Ahead(a, b *Answer) (odd, certain bool) {
	switch {
	case b.After.Revision == 0 || a.Applied == 0 || a.Revision <= b.After.Revision:
		return false, false
	case a.Applied > b.Applied: // as often as not, in a busy cluster
		certain = a.Quorum && b.Quorum && uint64(a.Revision-b.After.Revision-1) > a.Applied-b.Applied
		return certain, certain
	case a.Revision > b.After.Revision+1:
		// After a power cut, until a leader is elected, a database may hold more than its log has committed.
		return true, a.Leader != 0 && b.Leader != 0
	}
	// A difference of one revision counts only if both are idle.
	return a.Applied == b.Applied && a.isIdle() && b.isIdle(), false
}

func (a *Answer) isIdle() bool { return a.Applied == a.After.Applied && a.Revision == a.After.Revision }

// RestoredAfter reports whether a member is of another cluster, which a restore has put in the place of
// another answer's.
func (a *Answer) RestoredAfter(old *Answer) bool {
	return a.ClusterID != old.ClusterID && DataReplaces(a.Revision, old.Revision)
}
