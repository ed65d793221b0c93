package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// HealingsPerDay bounds how often a master heals. A disk that loses its data more often is itself the fault.
const HealingsPerDay = 2

// logRoom is what a new member needs beside the database: two segments of its log, and the reserve.
const logRoom = 192 << 20

// A HealState is what the unit that heals a master knows, beyond what `steward recover` sees.
type HealState struct {
	// Known is the cluster as it was when this member last worked; zero if it never has.
	Known Side
	// Begun is the healing that was interrupted; zero if there is none. Recent counts those of the last day.
	Begun  Order
	Recent int
	// Pause is read while scheduled jobs are paused, and absent while they are not.
	Pause fact.Status
	// Stopped reports that etcd does not even try to start, which is a person's doing.
	Stopped bool
	// Unmounted is the mount point of the data if nothing is mounted there, and Free the room for new data.
	Unmounted string
	Free      int64
	// Newborn reports that a cluster began empty on this disk, and has itself accepted only what
	// Kubernetes writes at its start.
	Newborn bool
}

// Heal is [Choose] without a person. It returns [Rejoin] if that loses nothing and changes only this master,
// [Finish] or [Nothing] if its member works, and otherwise [Refuse] with the reason to wait.
//
// What the store says can turn a step into waiting, but never the other way round.
func Heal(m Master, v HealState) Choice {
	reason := cmp.Or(v.Hindered().Found, v.hindrance(m))
	switch {
	case reason != "":
		return waiting(reason)
	case m.Plan != nil: // it is the healing's own, and what it does comes from root's journal
		return Choice{Order: v.Begun, On: []string{m.Host}, Found: "A healing was interrupted.", Does: "Continue it."}
	}
	storeless := m
	storeless.Store, storeless.Sides = NoStore(), slices.Clone(m.Sides)
	for i := range storeless.Sides {
		storeless.Sides[i].IsBreak = false
	}
	c := v.choose(storeless)
	if c.Action != Rejoin {
		return c
	}
	informed := v.choose(m)
	if informed.Action != Rejoin {
		return informed
	}
	return c
}

func waiting(reason string) Choice { return refusal(reason, hint.F("{steward recover}")) }

// Hindered returns the reason to wait that needs no look at the disk; the zero value if there is none.
func (v HealState) Hindered() Choice {
	switch {
	case v.Known.Cluster == "":
		return waiting("This member has not worked since healing was turned on.")
	case v.Unmounted != "":
		return waiting("Nothing is mounted at " + v.Unmounted + ", where the data belongs.")
	case v.Pause.State == fact.Read:
		return waiting("Scheduled jobs are paused.")
	case v.Stopped && v.Begun.Action == "":
		return waiting(stoppedByHand)
	case v.Pause.IsUnread():
		return waiting("The store cannot be read, and may have a pause: " + v.Pause.Reason() + ".")
	}
	return Choice{}
}

const stoppedByHand = "Somebody has stopped etcd or its kubelet."

// hindrance returns why nothing may be done, whatever has happened to the data; "" if there is no such
// reason.
func (v HealState) hindrance(m Master) string {
	hasBegun := v.Begun.Action != ""
	isOwnPlan := hasBegun && m.Plan != nil && m.Plan.Leads && m.Plan.Adds.ID == v.Begun.Member.ID
	switch {
	case m.Store.isUnread():
		return "The store cannot be read: " + m.Store.problem() + "."
	case m.PlanStatus.IsUnread():
		return "A plan may be open, and cannot be read: " + m.PlanStatus.Reason() + "."
	case m.Plan != nil && !isOwnPlan:
		return "Plan " + m.Plan.ID + " is open."
	case m.Blank:
		return "This machine lacks etcd's settings."
	case v.Stopped && !isOwnPlan && !v.Begun.StopFirst:
		return stoppedByHand
	}
	return ""
}

func (v HealState) choose(m Master) Choice {
	if v.Newborn { // even if it follows the leader by now, its first entries are not theirs
		m.Sides = without(m.Sides, m.Self)
		m.Disk.Surplus = cmp.Or(m.Disk.Surplus, "start-up objects")
	}
	side, isFound := v.others(m)
	var w Wishes
	if isFound && v.Newborn {
		w.Use = side.Members[0].Label()
	}
	c := Choose([]Master{m}, w)
	isOwnQuorum := func(own Side) bool { return own.Quorum && own.Has(m.Self) }
	isWorking := isFound && Works(m.Self, m.Sides)
	switch {
	case isWorking && v.Begun.Action != "" && m.Unfinished.Changed:
		return Choice{Order: Order{Action: Finish}, Found: "A healing was interrupted.", Does: "Finish it."}
	case isWorking:
		return Choice{Order: Order{Action: Nothing}, Found: "This member works."}
	case !isFound && slices.ContainsFunc(m.Sides, isOwnQuorum) && !Works(m.Self, m.Sides):
		return waiting("The data of " + m.Host + " differs from the others'.")
	case !isFound:
		return waiting("The other members that this one knew have no quorum.")
	case c.Action != Rejoin:
		return waiting(c.Summary())
	}
	reason := v.objection(m, side, c)
	if reason != "" {
		return waiting(c.Found + " " + reason)
	}
	if v.Newborn {
		c.Found = "An empty cluster has begun on " + m.Host + ", and has only start-up objects."
	}
	c.Endpoints = slices.DeleteFunc(c.Endpoints, func(url string) bool { return !v.knows(url) })
	return c
}

func without(sides []Side, m Member) (rest []Side) {
	for _, side := range sides {
		side.Members = slices.DeleteFunc(slices.Clone(side.Members), m.is)
		if len(side.Members) > 0 {
			rest = append(rest, side)
		}
	}
	return rest
}

// others returns the side with a quorum that a known member of the known cluster is on.
func (v HealState) others(m Master) (Side, bool) {
	for _, side := range m.Sides {
		isKnown := side.Cluster == v.Known.Cluster && slices.ContainsFunc(side.endpoints(m.Self), v.knows)
		if side.Quorum && isKnown {
			return side, true
		}
	}
	return Side{}, false
}

func (v HealState) knows(endpoint string) bool {
	return slices.Contains(v.Known.endpoints(Member{}), endpoint)
}

// objection returns why a master must not rejoin without a person; "" if it may.
func (v HealState) objection(m Master, side Side, c Choice) string {
	isLost := m.Disk.State == NoData || m.Disk.State == Damaged
	isNew := v.Begun.Action == ""
	switch {
	case c.Member.ID == "":
		return "It is no member any more, which may be on purpose."
	case len(side.Learners) > 0:
		return "Another member is joining."
	case !isLost && !v.Newborn:
		return "Its data is neither empty nor damaged."
	case isNew && v.Recent >= HealingsPerDay:
		return fmt.Sprintf("It was healed %d times within a day, so check its disk.", v.Recent)
	case v.Newborn:
		return lackOfRoom(v.Free, side)
	}
	return cmp.Or(m.Disk.stake(side), lackOfRoom(v.Free, side))
}

// stake returns what could be lost if a disk gave way to the data of a side; "" if nothing could.
func (d Disk) stake(side Side) string {
	isListed := func(m Member) bool { return has(side.Voters, Member{ID: m.ID}) }
	committed := uint64(0)
	for _, m := range side.Members {
		committed = max(committed, m.Committed)
	}
	switch {
	case d.State == NoData:
		return ""
	case d.Surplus != "":
		return d.Surplus + "."
	case d.SurplusStatus.IsUnread():
		return d.describeUncompared()
	case d.Cluster == "" && !slices.ContainsFunc(d.Voters, isListed):
		return "Too little of it can be read to tell whether the others have all of it."
	case d.Cluster != "" && d.Cluster != side.Cluster:
		return "It is of another cluster than the others."
	case d.Revision > side.Revision, d.Committed > committed:
		return "It goes further than the others' data."
	}
	return ""
}

func lackOfRoom(free int64, side Side) string {
	need := side.Size + logRoom
	if free >= need {
		return ""
	}
	return fmt.Sprintf("New data needs %s beside the old, and only %s are free.", term.Bytes(need), term.Bytes(free))
}
