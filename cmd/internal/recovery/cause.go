package recovery

import (
	"cmp"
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

// The IDs of causes that this package tells apart. All but Restarts and Saturated are rows of doctor's table.
const (
	SlowDisk      = "slow-disk"
	Restarts      = "restarts"
	Saturated     = "connections"
	NoQuorum      = "no-quorum"
	LeaderChanges = "leader-changes"
	Plaintext     = "plaintext"
	PeerSilent    = "peer-unreachable"
	openFiles     = "open-files"
	removedMember = "removed-member"
)

// A rank orders causes. What has a lower rank can explain what has a higher one, and not the reverse.
type rank int

const (
	rankSettings     rank = iota // etcd is led to the wrong data or address
	rankCertificates             // its own ones are not accepted
	rankStart                    // it has ended, or would not start
	rankFault                    // it runs, and reports something that will not pass by itself
	rankNetwork                  // another member cannot be reached
	rankAiling                   // it works, but slowly or with interruptions
	rankOther                    // it reports something that a single client may have caused
	rankSymptom
)

var (
	faults = []string{
		openFiles, "disk-full", "disk-fails", "cluster-id", Saturated, "stale-log", "peer-tls", "peer-address",
		Plaintext,
	}
	symptoms = []string{NoQuorum, "elections-fail", LeaderChanges, "start-timeout", "too-many-requests"}
	// curable are no damage of the data, and still end with other data, or on another disk.
	curable = []string{"disk-fails", "upgrade-too-far", "cluster-id"}
	// alarms are worth a warning even while every member works.
	alarms = []string{SlowDisk, Restarts, LeaderChanges, openFiles, Saturated}
)

// rankOfFault is for an entry of [Master.Faults].
func rankOfFault(c Cause) rank {
	switch {
	case c.isMisdirection():
		return rankSettings
	case slices.Contains(faults, c.ID):
		return rankFault
	case c.ID == PeerSilent:
		return rankNetwork
	case c.ID == SlowDisk, c.ID == Restarts:
		return rankAiling
	case slices.Contains(symptoms, c.ID):
		return rankSymptom
	}
	return rankOther
}

// IsAlarm reports whether a cause is worth a warning even while every member works.
func (c Cause) IsAlarm() bool { return slices.Contains(alarms, c.ID) || c.Kind == OfMount }

// mayEndWithNewData reports whether a restore or a rejoin is worth offering.
func (c Cause) mayEndWithNewData() bool {
	return c.Kind == OfData || c.Kind == OfUnknown || slices.Contains(curable, c.ID)
}

// Lasts reports whether an entry of [Causes] needs a person: no wait and no start ends it.
func (c Cause) Lasts() bool { return c.Kind != OfData && (c.rank <= rankFault || c.rank == rankAiling) }

// Causes returns why members do not work, or work badly: the cause first, and its symptoms last. `steward
// recover`, `steward health` and `steward doctor` all lead with the first one.
func Causes(masters []Master) []Cause {
	s := newScene(masters, Wishes{})
	return s.causes(Voters(masters))
}

// causes ranks what the masters have found on their machines, and the failed connections to some members.
func (s *scene) causes(members []Member) []Cause {
	return ranked(append(ownCauses(s.masters), s.failedContacts(members)...))
}

// ownCauses returns what some masters have found on their machines, in no order.
func ownCauses(masters []Master) (all []Cause) {
	for _, m := range masters {
		add := func(r rank, c *Cause) {
			if c != nil {
				all = appendCause(all, m, c)
				all[len(all)-1].rank = r
			}
		}
		switch {
		case m.Obstacle.isMisdirection():
			add(rankSettings, m.Obstacle)
		case m.Disk.State != InUse: // an etcd that runs meets an obstacle only at its next start
			add(rankStart, m.Obstacle)
		}
		add(rankCertificates, m.Certificates)
		add(rankStart, m.Unstarted) // it is of the present, and the last start may be long ago
		add(rankStart, m.Ended)
		works := slices.ContainsFunc(m.Sides, func(side Side) bool { return side.Quorum && side.Has(m.Self) })
		for i, c := range m.Faults {
			// A member that works also complains about others, and that remedy is not for this machine.
			isOfOthers := works && !c.IsAlarm() && !c.isMisdirection()
			isRepeated := c.ID == PeerSilent && len(m.Contacts) > 0 // a contact says more than the log
			if !isOfOthers && !isRepeated {
				add(rankOfFault(c), &m.Faults[i])
			}
		}
	}
	return all
}

// ranked sorts causes, and names each once. Only the first of a host keeps its remedy, since the others may
// follow from that one.
func ranked(causes []Cause) (all []Cause) {
	slices.SortStableFunc(causes, func(a, b Cause) int { return cmp.Compare(a.rank, b.rank) })
	for _, c := range causes {
		isOfHost := func(other Cause) bool { return other.Host == c.Host }
		i := slices.IndexFunc(all, func(other Cause) bool {
			return isOfHost(other) && (other.Text == c.Text || (c.ID != "" && other.ID == c.ID))
		})
		isSymptom := func(other Cause) bool { return isOfHost(other) && other.rank == rankSymptom }
		switch {
		case i < 0 && isSymptom(c) && !c.IsAlarm() && slices.ContainsFunc(all, isSymptom):
			continue
		case i >= 0:
			all[i].Output = cmp.Or(all[i].Output, c.Output)
			continue
		case slices.ContainsFunc(all, isOfHost) && c.rank >= rankOther:
			c.Likely, c.Remedy, c.Output = "", nil, ""
		case slices.ContainsFunc(all, isOfHost):
			c.Likely, c.Remedy = "", nil
		case c.rank == rankSymptom && !c.IsAlarm(): // the table's remedy lists every way out
			c.Remedy = nil
		}
		all = append(all, c)
	}
	return all
}

// alarming returns the causes that are worth a warning although the cluster works.
func (s *scene) alarming() []Cause {
	return ranked(slices.DeleteFunc(ownCauses(s.masters), func(c Cause) bool { return !c.IsAlarm() }))
}

// hasLasting reports whether the first of some ranked causes needs a person.
func hasLasting(causes []Cause) bool { return len(causes) > 0 && causes[0].Lasts() }

// waitingFor has a refusal wait for an election, unless its cause is known to persist.
func (c Choice) waitingFor(causes []Cause) Choice {
	if !hasLasting(causes) {
		c.Patience = electionTime
	}
	return c.because(causes)
}
