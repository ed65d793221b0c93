package recovery

import (
	"fmt"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// doubted returns the masters of a side that have a sign of other data.
func (s *scene) doubted(side Side) []Master {
	return s.where(func(m Master) bool { return m.Doubt != nil && side.Has(m.Self) })
}

// accept notes a person's choice of a doubted cluster, so that no later run asks again.
func (s *scene) accept(side Side) (Choice, bool) {
	var on []string
	for _, m := range s.doubted(side) {
		if (s.isChosen(rival{side: &side}) || s.isGivenUp(m.Self)) && !s.tried(Accept, m.Host) {
			on = append(on, m.Host)
		}
	}
	return Choice{
		Order: Order{Action: Accept}, On: on, Found: "You have chosen the cluster that began empty.",
		Does: "Accept it for good. The earlier data stays where it is.",
	}, len(on) > 0
}

// refuseDoubted names the other data, and both ways on.
func (s *scene) refuseDoubted(doubted []Master) Choice {
	m := doubted[0]
	found := fmt.Sprintf("The cluster works, but it began empty at %s, in place of other data.%s",
		term.Time(m.Disk.Founded), s.describeUnread())
	next := DoubtAdvice(*m.Doubt, m.Self.Label())
	if s.store.isUnread() {
		next = hint.F("first the store: %s; %s", s.store.repair(), next)
	}
	causes := s.doubts()
	for i := range causes {
		if causes[i].Host == m.Host {
			causes[i].Remedy = nil // Next has it, with the flags of this run
		}
	}
	return refusal(found, next).because(causes)
}

// doubts returns the signs of other data on all masters.
func (s *scene) doubts() (all []Cause) {
	for _, m := range s.masters {
		all = appendCause(all, m, m.Doubt)
	}
	return all
}

func acceptAdvice(member string) hint.Text {
	return hint.F("to accept the running cluster for good: {steward recover --use %s}", member)
}

// DoubtAdvice returns how the other data comes back, and how a member's running cluster is accepted instead.
func DoubtAdvice(doubt Cause, member string) hint.Text {
	var steps []hint.Text
	for _, step := range doubt.Remedy {
		steps = append(steps, hint.Parse(step))
	}
	return hint.Join("; ", append(steps, acceptAdvice(member))...)
}

// refuseWithoutBackup names whatever shows that there is data after all.
func (s *scene) refuseWithoutBackup(found string) Choice {
	const withFile = "with a snapshot file: {steward recover --from-file FILE}"
	c := refusal(found+" There is no backup either.",
		hint.F(withFile+"; with another disk: {steward restore survivor --from DIR}"))
	if s.store.Incomplete != "" {
		c = refusal(found+" The store shows no backup, but "+s.store.Incomplete+".",
			hint.F("%s; "+withFile, s.store.repair()))
	}
	if len(s.Wiped) > 0 {
		c.Next = hint.F("%s; if the data on one of %s is only damaged, type this there", c.Next, list(s.Wiped))
	}
	return c.because(s.doubts())
}
