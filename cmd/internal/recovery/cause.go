package recovery

import (
	"net/url"
	"slices"

	"etcd-steward/internal/address"
)

// A CauseKind says what a cause is about.
type CauseKind string

// The kinds. Only OfData is evidence against a member's data. With OfMount and OfSettings, etcd can run, but
// not on the data or at the address of its member.
const (
	OfData         CauseKind = "data"
	OfMount        CauseKind = "mount"
	OfSettings     CauseKind = "settings"
	OfCertificates CauseKind = "certificates"
	OfNetwork      CauseKind = "network"
	OfSurroundings CauseKind = "surroundings"
	OfEarlierData  CauseKind = "earlier-data"
	OfUnknown      CauseKind = "unknown"
)

// A Cause is why an etcd does not work, or would not.
type Cause struct {
	Kind CauseKind `json:"kind"`
	// ID is that of doctor's signature; "" if none describes the cause.
	ID string `json:"id,omitempty"`
	// Host is set only in a [Choice].
	Host string `json:"host,omitempty"`
	// Text is one clause. Likely names what usually lies behind it.
	Text   string `json:"text"`
	Likely string `json:"likely,omitempty"`
	// Output is the line of etcd that shows the cause, and File the one to look at.
	Output string `json:"output,omitempty"`
	File   string `json:"file,omitempty"`
	// Remedy has the steps for a person.
	Remedy []string `json:"remedy,omitempty"`

	rank rank
}

// isMisdirection reports whether a cause matters even while etcd runs.
func (c *Cause) isMisdirection() bool { return c != nil && (c.Kind == OfMount || c.Kind == OfSettings) }

// A Reply is what came back from an address of a member.
type Reply string

// The replies. The first two are signs of an etcd that runs.
const (
	Greeted Reply = "greeted"  // its peer port answers
	Refused Reply = "refused"  // it has refused the login or a certificate, or has shown one that is not accepted
	Closed  Reply = "closed"   // its machine answers, and nothing listens on the port
	NoReply Reply = "no reply" // it is off, stuck, or behind a firewall
)

// A Contact is an attempt to reach a member that is not known to work.
type Contact struct {
	// Member is zero if only the URL's host tells which member is meant.
	Member Member `json:"member,omitzero"`
	URL    string `json:"url"`
	Reply  Reply  `json:"reply"`
	// Reason is the error; "" for Greeted.
	Reason string `json:"reason,omitempty"`
	// Cluster and Voters are what a peer port has told, if its member answers no client.
	Cluster string   `json:"cluster_id,omitempty"`
	Voters  []Member `json:"voters,omitempty"`
}

func (c Contact) isOf(m Member) bool {
	if c.Member != (Member{}) {
		return c.Member.is(m)
	}
	asked, errAsked := url.Parse(c.URL)
	peer, errPeer := url.Parse(m.PeerURL)
	return errAsked == nil && errPeer == nil && address.SameHost(asked, peer)
}

// A Login is one that every member which answers has refused.
type Login struct {
	// Missing reports that no user was given.
	Missing bool   `json:"missing,omitempty"`
	Reason  string `json:"reason"`
	Advice  string `json:"advice,omitempty"`
}

// hasReplied reports whether a member has given any master one of some replies.
func (s *scene) hasReplied(m Member, replies ...Reply) bool {
	isIt := func(c Contact) bool { return c.isOf(m) && slices.Contains(replies, c.Reply) }
	return slices.ContainsFunc(s.masters, func(from Master) bool {
		return slices.ContainsFunc(from.Contacts, isIt)
	})
}

// isAlive reports whether a member has given a sign of an etcd that runs.
func (s *scene) isAlive(m Member) bool { return s.hasReplied(m, Greeted, Refused) }

// mayRun reports whether a member was tried, and its port is not simply closed.
func (s *scene) mayRun(m Member) bool {
	return s.isAlive(m) || (s.hasReplied(m, NoReply) && !s.hasReplied(m, Closed))
}

// reachesNoPeerPort reports whether a master has tried the peer port of each member in vain.
func (m Master) reachesNoPeerPort(members []Member) bool {
	return !slices.ContainsFunc(members, func(member Member) bool {
		return !slices.ContainsFunc(m.Contacts, func(c Contact) bool {
			return address.Same(c.URL, member.PeerURL) && (c.Reply == NoReply || c.Reply == Closed)
		})
	})
}

// failedContacts names one address of each member that fails, and why.
func (s *scene) failedContacts(members []Member) (all []Cause) {
	for _, m := range members {
		// An etcd that has started without a quorum serves no client, which is no fault of its own.
		isGreeted := s.hasReplied(m, Greeted)
		hasFailed := func(c Contact) bool {
			isSymptom := isGreeted && c.Reply != Refused && !address.Same(c.URL, m.PeerURL)
			return c.isOf(m) && c.Reply != Greeted && !isSymptom
		}
		for _, from := range s.masters {
			i := slices.IndexFunc(from.Contacts, hasFailed)
			if i >= 0 {
				c := from.Contacts[i]
				text := "the connection to " + m.Label() + " at " + c.URL + " fails: " + c.Reason
				all = append(all, Cause{Kind: OfNetwork, Host: from.Host, Text: text, rank: rankNetwork})
				break
			}
		}
	}
	return all
}

// appendCause adds nothing for nil.
func appendCause(all []Cause, m Master, c *Cause) []Cause {
	if c == nil {
		return all
	}
	own := *c
	own.Host = m.Host
	return append(all, own)
}

func (c Choice) because(causes []Cause) Choice {
	c.Causes = causes
	return c
}

// Summary returns Found with the first cause, for a caller that shows one line.
func (c Choice) Summary() string {
	if len(c.Causes) == 0 {
		return c.Found
	}
	return c.Found + " On " + c.Causes[0].Host + ", " + c.Causes[0].Text + "."
}
