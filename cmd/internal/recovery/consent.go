package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// askAgain returns the question for a restore that was given up, if etcd has taken writes since. The person
// has agreed to the loss that they were shown, and not to that of these writes.
func (s *scene) askAgain(taking []Master) (Choice, bool) {
	// Only the master that has made the plan knows what was confirmed.
	m := taking[max(0, slices.IndexFunc(taking, func(m Master) bool { return m.Plan.Leads }))]
	p := m.Plan
	isRepeated := s.Point != "" && s.isAskedFor(p) && s.Time.Before(p.Made.Add(isRepeatedWithin))
	writes := s.writesSince(m)
	if !p.Dormant || writes <= 0 || isRepeated || s.Reconfirmed {
		return Choice{}, false
	}
	since := "it was confirmed"
	if p.Confirmed == 0 {
		since = "its restore point"
	}
	counted := term.Counted(int(writes), "write", "writes")
	rollback := hint.F("{steward restore rollback}")
	if len(p.Begun) > 1 || !p.Leads || len(s.masters) > 1 {
		rollback = hint.F("on %s: %s", list(p.Begun), rollback.Elsewhere())
	}
	return Choice{
		Order: Order{Action: AskPlan, Plan: p.ID},
		Found: fmt.Sprintf("A plan that was made on %s is unfinished: %s. It has stopped nothing, and etcd has taken "+
			"%s since %s.", p.By, p.Title, counted, since),
		Loses: "To continue it discards those writes. A rollback keeps them, and ends the plan.",
		Next: hint.F("to keep the writes: %s; to discard them: {steward recover --to-revision %d --yes}",
			rollback, p.Revision),
	}, true
}

// writesSince counts the revisions that are newer than what the person has seen.
func (s *scene) writesSince(m Master) (n int64) {
	// Without a quorum, a revision also grows while etcd applies its log, which the restore point has.
	known := max(m.Plan.Confirmed, m.Plan.Revision)
	if m.Plan.Leads {
		n = m.Disk.Revision - known
	}
	for _, side := range s.sides {
		n = max(n, side.Revision-known)
		if side.Quorum && m.Plan.Confirmed > 0 {
			n = max(n, side.Revision-m.Plan.Confirmed)
		}
	}
	return n
}

// addV2KeysToLoss adds them to the loss of a restore.
func (s *scene) addV2KeysToLoss(c Choice) Choice {
	onDisk := slices.ContainsFunc(s.masters, func(m Master) bool { return m.Disk.V2Keys })
	served := slices.ContainsFunc(s.sides, func(side Side) bool { return side.V2Keys })
	if c.Action.Weight() == Restore.Weight() && (onDisk || served) {
		c.LosesV2Keys = true
		c.Loses = sentences("ALL KEYS OF THE v2 API are lost, since no restore carries them.", c.Loses)
	}
	return c
}

func sentences(first, second string) string {
	if second == "" {
		return first
	}
	return first + " " + second
}
