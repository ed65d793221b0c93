// Package quorum simulates changes of membership: it returns how many members, what quorum and how many
// tolerated failures each step would leave, and refuses a plan that etcd would refuse or in which the cluster
// could not commit.
//
// It is pure, and relies on its input for which members are up. It does not judge a member's data or whether
// a learner has caught up: the step's action checks again.
package quorum

import "etcd-steward/internal/votes"

// Member is a member as the server that is asked sees it.
type Member struct {
	ID      uint64
	Name    string // published when it first starts; "" until then
	Learner bool
	Up      bool // it answers, and has been connected for etcd's health interval (5 s)
}

// Cluster is what a change begins with.
type Cluster struct {
	Members []Member
	Rules   Rules
}

// Of returns the quorum of this many voters.
func Of(voters int) int { return votes.Quorum(voters) }

// State is a cluster in numbers: its Voters and Learners, the voters that are Up or have ever Started, and
// the Quorum. Its methods CanCommit, Tolerates and Warning judge them.
type State = votes.Count

// State counts the members.
func (c Cluster) State() State {
	s := votes.None()
	for _, m := range c.Members {
		s.Add(m.Learner, m.Up, m.Name != "")
	}
	return s
}
