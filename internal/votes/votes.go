// Package votes counts the voters of a cluster. Surveys and the simulation of member changes both use it, so
// they agree on whether a cluster can commit. It is pure.
package votes

import "fmt"

// Quorum returns the majority of this many voters.
func Quorum(voters int) int { return voters/2 + 1 }

// A Count is a cluster in numbers.
type Count struct {
	Voters, Learners int
	Up, Started      int // voters that are up, or that have ever started
	Quorum           int
}

// None returns the count of a cluster without members.
func None() Count { return Count{Quorum: Quorum(0)} }

// Add counts a member.
func (c *Count) Add(isLearner, isUp, hasStarted bool) {
	if isLearner {
		c.Learners++
		return
	}
	c.Voters++
	c.Quorum = Quorum(c.Voters)
	if isUp {
		c.Up++
	}
	if hasStarted {
		c.Started++
	}
}

// CanCommit reports whether a majority of the voters is up.
func (c Count) CanCommit() bool { return c.Voters > 0 && c.Up >= c.Quorum }

// Tolerates returns how many more voters may fail before the quorum is lost; negative if it is lost.
func (c Count) Tolerates() int { return c.Up - c.Quorum }

// Warning returns what is fragile although it is allowed, or "".
func (c Count) Warning() string {
	switch {
	case c.Voters == 2:
		return "two voters: the failure of either stops the cluster; one voter alone would be safer"
	case c.Voters > 0 && c.Voters%2 == 0:
		return fmt.Sprintf("%d voters tolerate no more failures than %d would", c.Voters, c.Voters-1)
	case c.Voters > 1 && c.Tolerates() == 0:
		return "no further voter may fail"
	}
	return ""
}

// String returns the numbers for the table of a plan.
func (c Count) String() string {
	text := fmt.Sprintf("%s, %d up, quorum %d", counted(c.Voters, "voter"), c.Up, c.Quorum)
	if c.Learners > 0 {
		text += ", " + counted(c.Learners, "learner")
	}
	return text
}

func counted(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
