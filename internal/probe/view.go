package probe

import (
	"crypto/x509"
	"time"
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
