package incident

import (
	"slices"
	"strings"
	"testing"
)

// TestOlderSuccessor: a machine of release 0.6.0 rejoins as before, or is refused before any step.
func TestOlderSuccessor(t *testing.T) {
	t.Parallel()
	for _, n := range allNewMachines() {
		if n.allLost || n.etcd != NoData {
			continue
		}
		m := n.facts(3)
		m.IsOlder, m.Packaged, m.CardUnwritten, m.Addresses = true, nil, false, nil
		c := Choose([]Master{m}, Wishes{HasCard: true})
		isRefused := c.Action == Refuse && strings.Contains(c.Next.String(), "newer steward on "+m.Host)
		if needsMap := n.newAddress || (n.newName && n.tls); isRefused != needsMap {
			t.Errorf("%+v: %s: %s Next: %s", n, c.Action, c.Found, c.Next)
		}
	}
}

func TestOlderLacksSteps(t *testing.T) {
	t.Parallel()
	masters := []Master{{Host: "m1"}, {Host: "m2", IsOlder: true}}
	for _, action := range []Action{Start, Rejoin, RestoreKit, Restore, Rewind, Accept, StartAdded} {
		for _, host := range hosts(masters) {
			for _, noLock := range []bool{false, true} {
				s := newScene(masters, Wishes{NoLock: noLock})
				got := s.supported(Choice{Order: Order{Action: action}, On: []string{host}}).Action
				isNew := slices.Contains([]Action{Accept, StartAdded}, action)
				if want := (isNew && host == "m2") || (noLock && action.IsRestore()); (got == Refuse) != want {
					t.Errorf("%s on %s, without a lock: %v: got %s", action, host, noLock, got)
				}
			}
		}
	}
}
