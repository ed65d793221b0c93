package membership

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
)

// Basis is the cluster from which a plan was made, and what the plan changes. Any other change makes the plan
// outdated.
type Basis struct {
	ClusterID ID     `json:"cluster_id"`
	Members   []Spec `json:"members"`
	DBSize    int64  `json:"db_size,omitempty"` // bytes, of the largest
	Version   string `json:"version,omitempty"`
	Term      uint64 `json:"term,omitempty"` // of raft: a later one means an election

	Adds     *Newcomer `json:"adds,omitempty"`
	Removes  ID        `json:"removes,omitempty"`
	Promotes ID        `json:"promotes,omitempty"`
	Updates  *Address  `json:"updates,omitempty"`

	// Silent is when the member that the plan removes was seen to be unreachable from every member; nil if it
	// was not.
	Silent *platform.Moment `json:"silent,omitempty"`

	// Like is the etcd of the machine on which the plan was made: a new one without configuration resembles
	// it.
	Like *control.Template `json:"like,omitempty"`
}

// Newcomer is the new member.
type Newcomer struct {
	Name    string `json:"name"`
	PeerURL string `json:"peer_url"`
	Voter   bool   `json:"voter,omitempty"` // from the start, instead of a learner
}

// Address is the new address of a member.
type Address struct {
	ID       ID       `json:"id"`
	PeerURLs []string `json:"peer_urls"`
	// ClientURLs are the new URLs that it advertises to clients; nil: unchanged.
	ClientURLs []string `json:"client_urls,omitempty"`
}

func basisOf(c *Cluster) Basis {
	b := Basis{ClusterID: c.ID, Members: c.Specs(), Version: c.Version, Term: c.Term()}
	for _, m := range c.Members {
		if m.Answer != nil {
			b.DBSize = max(b.DBSize, m.Answer.DBSize)
		}
	}
	return b
}

// BasisOf returns the basis of a plan.
func BasisOf(p plan.Plan) (Basis, error) {
	var b Basis
	if err := json.Unmarshal(p.Basis, &b); err != nil {
		return b, fail.New(fail.Usage, fmt.Errorf("plan %s has no valid basis: %w", p.ID, err),
			"make a new plan")
	}
	return b, nil
}

// Outdated returns an error if the cluster is another one, or was changed by anything but the plan. The
// plan's own changes may be there in part or in full, so that it can be resumed.
func (b Basis) Outdated(cluster ID, now []Spec) error {
	if cluster != b.ClusterID {
		return fail.Refused(fmt.Errorf("the plan is for cluster %s, and this is cluster %s", b.ClusterID,
			cluster), "pass the endpoints of the plan's cluster, or make a new plan")
	}
	for _, was := range b.Members {
		i := slices.IndexFunc(now, func(m Spec) bool { return m.ID == was.ID })
		if i < 0 && was.ID == b.Removes {
			continue
		}
		if i < 0 {
			return Outdated("%s was removed", was)
		}
		if why := b.foreignChange(was, now[i]); why != "" {
			return Outdated("%s", why)
		}
	}
	for _, m := range now {
		if b.Member(m.ID).ID == 0 && !b.adds(m) {
			return Outdated("%s was added", m)
		}
	}
	return nil
}

// Outdated returns the refusal of a plan whose cluster was changed.
func Outdated(format string, a ...any) error {
	return fail.Refused(fmt.Errorf("the cluster changed since the plan was made: "+format, a...),
		hint.F("check the members ({steward member list}), roll this plan back if it has begun ({steward plan rollback PLAN}), and make a new one; if it cannot be rolled back: {steward plan close PLAN --force REASON}"))
}

func role(learner bool) string {
	if learner {
		return "learner"
	}
	return "voter"
}

// foreignChange returns how a member was changed by anything but the plan, or "".
func (b Basis) foreignChange(was, is Spec) string {
	switch {
	case was.Name != is.Name && was.Name != "":
		return fmt.Sprintf("%s is now named %s", was, is.Name)
	case was.Learner != is.Learner && (is.Learner || b.Promotes != was.ID && !b.adds(is)):
		return fmt.Sprintf("%s is now a %s", was, role(is.Learner))
	case address.SameSet(was.PeerURLs, is.PeerURLs):
		return ""
	case b.Updates != nil && b.Updates.ID == was.ID && address.SameSet(b.Updates.PeerURLs, is.PeerURLs):
		return ""
	}
	return fmt.Sprintf("%s now has the peer URL %s", was, strings.Join(is.PeerURLs, ","))
}

// adds reports whether a member is the one that the plan adds.
func (b Basis) adds(m Spec) bool {
	return b.Adds != nil && m.ID != b.Removes && address.In(m.PeerURLs, b.Adds.PeerURL) &&
		(m.Name == "" || m.Name == b.Adds.Name)
}

// Member returns a member as it was when the plan was made, or the zero value.
func (b Basis) Member(id ID) Spec {
	if i := slices.IndexFunc(b.Members, func(m Spec) bool { return m.ID == id }); i >= 0 {
		return b.Members[i]
	}
	return Spec{}
}

// Removed returns the member that the plan removes, as it was, or the zero value.
func (b Basis) Removed() Spec { return b.Member(b.Removes) }

// Updated returns the member whose address the plan changes, as it was, or the zero value.
func (b Basis) Updated() Spec {
	if b.Updates == nil {
		return Spec{}
	}
	return b.Member(b.Updates.ID)
}

// Added returns the member that the plan has added to the cluster.
func (b Basis) Added(c *Cluster) (Member, bool) {
	for _, m := range c.Members {
		if was := b.Member(m.ID); b.adds(m.Spec) && (was.ID == 0 || was.Learner) {
			return m, true
		}
	}
	return Member{}, false
}

// Endpoints returns the client URLs of the voters that stay.
func (b Basis) Endpoints() (all []string) {
	for _, m := range b.Members {
		if !m.Learner && m.ID != b.Removes {
			all = append(all, m.ClientURLs...)
		}
	}
	return all
}
