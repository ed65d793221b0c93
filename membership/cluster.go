package membership

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/quorum"
)

// Cluster is the one cluster that the answers of a view describe.
type Cluster struct {
	ID      ID
	Leader  ID // 0: unknown
	Members []Member
	Version string // of the oldest server that answered
	Dissent []probe.Dissent
	term    uint64
	model   quorum.Cluster // for the simulation
}

// Member is a member and its own answer.
type Member struct {
	Spec
	Answer *probe.Answer // nil: it does not answer
}

// Up reports whether a member answers and follows (or is) the agreed leader.
func (c *Cluster) Up(m Member) bool {
	return m.Answer != nil && c.Leader != 0 && ID(m.Answer.Leader) == c.Leader
}

// Read returns the cluster of a view. It returns an error if no member answers, if the answers come from two
// clusters, or if none has a member list.
func Read(v *probe.View) (*Cluster, error) {
	answering, err := v.OneCluster()
	if err != nil {
		return nil, err
	}
	agreed := v.Agreed()
	if agreed.Members == nil {
		for _, a := range answering {
			if a.Proxy {
				return nil, fail.New(fail.Usage, fmt.Errorf("%s is a gRPC proxy, which hides the members", a.Endpoint),
					"set --endpoints to the members' own client URLs")
			}
			if a.AuthRefused {
				return nil, fail.New(fail.Usage,
					fmt.Errorf("%s: permission denied: cannot list members (role root required)", a.Endpoint),
					"pass a user with the role root: --user root --password-file FILE")
			}
		}
		return nil, fail.New(fail.Failed, errors.New("no member returned a member list"),
			hint.F("{steward member list}"))
	}
	c := &Cluster{
		ID: ID(agreed.ClusterID), Leader: ID(agreed.Leader), term: agreed.Term, model: modelOf(v),
		Dissent: slices.DeleteFunc(agreed.Dissent,
			func(d probe.Dissent) bool { return d.About == "cluster" }),
	}
	own := map[uint64]*probe.Answer{}
	var versions []string
	for _, a := range answering {
		own[a.MemberID] = a
		versions = append(versions, a.Version)
	}
	for _, m := range agreed.Members {
		c.Members = append(c.Members, Member{Spec: specOf(m), Answer: own[m.ID]})
	}
	c.Version = quorum.Oldest(versions)
	return c, nil
}

// Allow simulates one step on the cluster as it is now, and returns its refusal.
func (c *Cluster) Allow(s quorum.Step) error {
	_, err := quorum.Simulate(c.model, []quorum.Step{s})
	if r, ok := errors.AsType[*quorum.Refusal](err); ok {
		return fail.Refused(fmt.Errorf("not now: %s", r.Rule), Origin{View: &probe.View{}}.instead(c, r.Safe))
	}
	return err
}

// CheckCaughtUp refuses to remove a working voter until a quorum of the others has every entry that the
// leader had committed. A member that returns from a partition follows the leader before it has the entries.
// etcd counts it as connected, but nothing could be committed after the removal until it has caught up.
func (c *Cluster) CheckCaughtUp(leaves ID) error {
	leader, _ := c.Member(c.Leader)
	if m, _ := c.Member(leaves); m.Learner || !c.Up(m) || leader.Answer == nil {
		return nil
	}
	var behind []string
	voters, caughtUp := 0, 0
	for _, m := range c.Members {
		if m.Learner || m.ID == leaves {
			continue
		}
		voters++
		switch {
		case !c.Up(m):
		case max(m.Answer.Index, m.Answer.After.Index) < leader.Answer.Index:
			behind = append(behind, m.Short())
		default:
			caughtUp++
		}
	}
	if len(behind) == 0 || caughtUp >= quorum.Of(voters) {
		return nil
	}
	return fail.Refused(fmt.Errorf("not now: the quorum would depend on %s, which must catch up first",
		strings.Join(behind, " and ")),
		hint.F("find out why ({steward health}), then run the same command again"))
}

// CheckLeader refuses a cluster without a leader.
func (c *Cluster) CheckLeader() error {
	if c.Leader != 0 {
		return nil
	}
	return Refuse(Origin{View: &probe.View{}}.hint(c, noLeader), noLeader)
}

// Term returns the raft term in which the members follow their leader; 0 without a leader.
func (c *Cluster) Term() uint64 { return c.term }

// Specs returns the members without their answers.
func (c *Cluster) Specs() (all []Spec) {
	for _, m := range c.Members {
		all = append(all, m.Spec)
	}
	return all
}

// Member returns the member with this ID.
func (c *Cluster) Member(id ID) (Member, bool) {
	i := slices.IndexFunc(c.Members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return c.Members[i], true
}

// Find returns the member with this hexadecimal ID, name, peer URL or client URL. If there is none, it tries
// a decimal ID, host:port and an IP address.
func (c *Cluster) Find(who string) (Member, error) {
	var id ID
	hex := id.UnmarshalText([]byte(strings.TrimPrefix(strings.ToLower(who), "0x"))) == nil
	var found []Member
	for _, m := range c.Members {
		if hex && id == m.ID || m.Name != "" && m.Name == who || address.In(m.PeerURLs, who) ||
			address.In(m.ClientURLs, who) {
			found = append(found, m)
		}
	}
	if found == nil {
		found = slices.DeleteFunc(slices.Clone(c.Members), func(m Member) bool { return !m.alsoKnownAs(who) })
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return Member{}, fail.New(fail.Usage,
			fmt.Errorf("no member has the ID, the name or a URL %q; the members are %s", who,
				list(c.Members)),
			hint.F("{steward member list}"))
	}
	return Member{}, fail.New(fail.Usage, fmt.Errorf("%q is ambiguous: %s", who, list(found)), "pass its ID")
}

// alsoKnownAs reports whether other programs name the member so, as etcdctl's alarm list and JSON do.
func (m Member) alsoKnownAs(who string) bool {
	if strings.TrimPrefix(who, "memberID:") == strconv.FormatUint(uint64(m.ID), 10) {
		return true
	}
	ip := net.ParseIP(who)
	return slices.ContainsFunc(slices.Concat(m.PeerURLs, m.ClientURLs), func(own string) bool {
		u, err := url.Parse(own)
		return err == nil && (address.IsHostPort(who) && address.Same(own, u.Scheme+"://"+who) ||
			ip != nil && ip.Equal(net.ParseIP(u.Hostname())))
	})
}

func list(members []Member) string {
	var all []string
	for _, m := range members {
		all = append(all, m.String())
	}
	return strings.Join(all, ", ")
}

// modelOf returns a view's agreed cluster for the simulation of changes. The rules are those of the oldest
// server that answers.
func modelOf(v *probe.View) (c quorum.Cluster) {
	agreed := v.Agreed()
	var versions []string
	for _, m := range agreed.Members {
		c.Members = append(c.Members,
			quorum.Member{ID: m.ID, Name: m.Name, Learner: m.Learner, Up: v.IsUp(agreed, m.ID)})
		if a := v.ByID(m.ID); a != nil {
			versions = append(versions, a.Version)
		}
	}
	c.Rules = quorum.RulesOf(versions...)
	return c
}

// ID identifies a member or a cluster. Its text is hexadecimal; etcdctl omits leading zeros.
type ID uint64

// String returns all digits.
func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(b []byte) error {
	v, err := strconv.ParseUint(string(b), 16, 64)
	if err != nil {
		return fmt.Errorf("member ID %q: %w", b, err)
	}
	*id = ID(v)
	return nil
}

// Spec is a member as a plan remembers it.
type Spec struct {
	ID         ID       `json:"id"`
	Name       string   `json:"name,omitempty"` // "" until it has started once
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls,omitempty"`
	Learner    bool     `json:"learner,omitempty"`
}

func specOf(m probe.Member) Spec {
	return Spec{ID(m.ID), m.Name, m.PeerURLs, m.ClientURLs, m.Learner}
}

// String returns name, ID and URLs, so that members cannot be confused.
func (s Spec) String() string {
	name := s.Name
	if name == "" {
		name = "(never started)"
	}
	return fmt.Sprintf("%s (ID %s, %s)", name, s.ID, strings.Join(s.PeerURLs, ","))
}

// Short returns the name, or the ID of a member that has none.
func (s Spec) Short() string {
	if s.Name == "" {
		return "member " + s.ID.String()
	}
	return s.Name
}
