package recovery

import (
	"cmp"
	"net/url"
	"slices"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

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
	Missing bool      `json:"missing,omitempty"`
	Reason  string    `json:"reason"`
	Advice  hint.Text `json:"advice,omitzero"`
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
func (s *scene) failedContacts(members []Member) (all []host.Cause) {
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
				all = append(all, host.Cause{
					Kind: host.OfNetwork, Host: from.Host, Text: text, Holds: true, Rank: host.RankNetwork,
				})
				break
			}
		}
	}
	return all
}

// appendCause adds nothing for nil.
func appendCause(all []host.Cause, m Master, c *host.Cause) []host.Cause {
	if c == nil {
		return all
	}
	own := *c
	own.Host = m.Host
	return append(all, own)
}

func (c Choice) because(causes []host.Cause) Choice {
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

var (
	faults = []string{
		host.OpenFiles, "disk-full", "disk-fails", "cluster-id", host.Saturated, "stale-log", "peer-tls", "peer-address",
		host.Plaintext,
	}
	symptoms = []string{host.NoQuorum, "elections-fail", host.LeaderChanges, "start-timeout", "too-many-requests"}
)

// rankOfFault is for an entry of [Master.Faults].
func rankOfFault(c host.Cause) host.Rank {
	switch {
	case c.IsMisdirection():
		return host.RankSettings
	case slices.Contains(faults, c.ID):
		return host.RankFault
	case c.ID == host.PeerSilent:
		return host.RankNetwork
	case c.ID == host.SlowDisk, c.ID == host.Restarts:
		return host.RankAiling
	case slices.Contains(symptoms, c.ID):
		return host.RankSymptom
	}
	return host.RankOther
}

// v2Content is the row of doctor's table for data that a newer etcd no longer reads.
const v2Content = "upgrade-too-far"

// mayEndWithNewData reports whether a rejoin, or without a quorum a restore, is worth offering.
func (s *scene) mayEndWithNewData(c host.Cause) bool {
	switch c.ID {
	case v2Content: // a new member gets the leader's, and a restore carries none
		return !s.hasQuorum()
	case "disk-fails": // single blocks can fail
		return !c.Holds
	}
	return c.Kind == host.OfData || c.Kind == host.OfUnknown || c.ID == "cluster-id"
}

// Causes returns why members do not work, or work badly: the cause first, and its symptoms last. `steward
// recover`, `steward health` and `steward doctor` all lead with the first one.
func Causes(masters []Master) []host.Cause {
	s := newScene(masters, Wishes{})
	return s.causes(Voters(masters))
}

// causes ranks what the masters have found on their machines, and the failed connections to some members.
func (s *scene) causes(members []Member) []host.Cause {
	return ranked(append(ownCauses(s.masters), s.failedContacts(members)...))
}

// ownCauses returns what some masters have found on their machines, in no order.
func ownCauses(masters []Master) (all []host.Cause) {
	for _, m := range masters {
		add := func(r host.Rank, c *host.Cause) {
			if c != nil {
				all = appendCause(all, m, c)
				all[len(all)-1].Rank = r
			}
		}
		switch {
		case m.Obstacle.IsMisdirection():
			add(host.RankSettings, m.Obstacle)
		case m.Disk.State != InUse:
			add(host.RankStart, m.Obstacle)
		default:
			add(host.RankAiling, m.NextStart())
		}
		add(host.RankCertificates, m.Certificates)
		add(host.RankStart, m.Unstarted) // it is of the present, and the last start may be long ago
		add(host.RankStart, m.Ended)
		works := slices.ContainsFunc(m.Sides, func(side Side) bool { return side.Quorum && side.Has(m.Self) })
		for i, c := range m.Faults {
			// A member that works also complains about others, and that remedy is not for this machine.
			isOfOthers := works && !c.IsAlarm() && !c.IsMisdirection()
			isRepeated := c.ID == host.PeerSilent && len(m.Contacts) > 0 // a contact says more than the log
			if !isOfOthers && !isRepeated {
				add(rankOfFault(c), &m.Faults[i])
			}
		}
	}
	return all
}

// NextStart returns the obstacle that an etcd which runs would meet at its next start; nil if there is none,
// or if it is a cause already.
func (m Master) NextStart() *host.Cause {
	o := m.Obstacle
	if o == nil || m.Disk.State != InUse || o.IsMisdirection() || o.Kind == host.OfCertificates {
		return nil
	}
	next := *o
	if o.ID != host.WouldNotStart {
		next.Kind, next.ID, next.Text = host.OfSurroundings, host.WouldNotStart, "etcd would not start again: "+o.Text
	}
	return &next
}

// ranked sorts causes, and names each once. Only the first of a host keeps its remedy, since the others may
// follow from that one.
func ranked(causes []host.Cause) (all []host.Cause) {
	slices.SortStableFunc(causes, func(a, b host.Cause) int { return cmp.Compare(a.Rank, b.Rank) })
	for _, c := range causes {
		isOfHost := func(other host.Cause) bool { return other.Host == c.Host }
		i := slices.IndexFunc(all, func(other host.Cause) bool {
			return isOfHost(other) && c.Is(other)
		})
		isSymptom := func(other host.Cause) bool { return isOfHost(other) && other.Rank == host.RankSymptom }
		switch {
		case i < 0 && isSymptom(c) && !c.IsAlarm() && slices.ContainsFunc(all, isSymptom):
			continue
		case i >= 0:
			all[i].Output = cmp.Or(all[i].Output, c.Output)
			continue
		case slices.ContainsFunc(all, isOfHost) && c.Rank >= host.RankOther:
			c.Likely, c.Remedy, c.Output = "", nil, ""
		case slices.ContainsFunc(all, isOfHost):
			c.Likely, c.Remedy = "", nil
		case c.Rank == host.RankSymptom && !c.IsAlarm(): // the table's remedy lists every way out
			c.Remedy = nil
		}
		all = append(all, c)
	}
	return all
}

// alarming returns the causes that are worth a warning although the cluster works.
func (s *scene) alarming() []host.Cause {
	return ranked(slices.DeleteFunc(ownCauses(s.masters), func(c host.Cause) bool { return !c.IsAlarm() }))
}

// hasLasting reports whether the first of some ranked causes needs a person.
func hasLasting(causes []host.Cause) bool { return len(causes) > 0 && causes[0].Lasts() }

// waitingFor has a refusal wait for an election, unless its cause is known to persist.
func (c Choice) waitingFor(causes []host.Cause) Choice {
	if !hasLasting(causes) {
		c.Patience = electionTime
	}
	return c.because(causes)
}

// Applies reports whether a checkup is of a cluster that `steward recover` may change.
func Applies(in health.Input) bool {
	return in.View != nil && !in.View.Unasked && in.Owner == nil && in.Unrestorable == nil &&
		len(in.Forced) == 0 && in.Place.Pods == nil // in pods, each finding names the member
}

// Helps reports whether `steward recover` has something to do or to ask, as far as a survey can tell. A
// survey reads no disk, and so sees every machine from outside.
func Helps(in health.Input, findings []health.Finding) bool {
	m := Observe(in, findings)
	// If no member answers, none names the others.
	m.Configured = []Member{{Name: cmp.Or(in.Place.Name, "a master"), PeerURL: in.Place.PeerURL}}
	return Applies(in) && Foresee(m).Helps
}

// An Outlook is what `steward recover` would do on a master.
type Outlook struct {
	// Helps reports that it has something to do or to ask, and Repairs that it would take a step here.
	Helps, Repairs bool
	// Cause is the first of [Causes], if `steward recover` would leave that to a person; nil otherwise.
	Cause *host.Cause
}

// Foresee makes the choice of `steward recover` with the facts that `steward health` has.
func Foresee(m Master) Outlook {
	m.PlanStatus = fact.Found(false) // recover reads it, and continues or names the plan
	m.Disk.SurplusStatus = fact.Found(m.Disk.Surplus != "")
	m.Disk.Dispensable = disk.Contained // likewise, it compares the disk, and asks in doubt
	if len(m.Findings) == 0 {
		return Outlook{}
	}
	action, causes := Choose([]Master{m}, Wishes{}).Action, Causes([]Master{m})
	// A start only tries whether the cause is still there. Each other step has been chosen in spite of it.
	isStep := action.Weight() > 0 && action != Start
	switch {
	case action == Nothing && (len(causes) == 0 || !causes[0].IsAlarm()), action == AskLogin:
		return Outlook{}
	case action == Nothing, !isStep && hasLasting(causes),
		action == Refuse && len(causes) > 0 && causes[0].Rank == host.RankNetwork:
		return Outlook{Cause: &causes[0]}
	}
	return Outlook{Helps: action != Refuse, Repairs: action.Weight() > 0}
}
