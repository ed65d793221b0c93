package trust

import "testing"

// TestBeforeAnyPin checks the policy until keys are pinned: a backup of an unknown host is refused, not
// ignored, only caretakers use it, and marks count unless they are forged.
func TestBeforeAnyPin(t *testing.T) {
	unknown := Verdict{State: Unknown, Key: Key{1}}
	for _, decided := range []bool{false, true} {
		ring := &Ring{}
		ring.AddOwn(Pin{Host: "here", Key: Key{2}})
		if decided {
			ring.Add(Pin{Host: "m1", Key: Key{3}}, Host)
		}
		restorer, janitor := &Policy{Ring: ring}, &Policy{Ring: ring, Caretaker: true}
		if err := restorer.Accept("backup x", unknown, "m2"); err == nil {
			t.Errorf("pinned %t: a restore uses a backup of an unknown host", decided)
		}
		if restorer.PassOver(unknown) != decided || janitor.Uses(unknown) == decided ||
			restorer.Believes(unknown) == decided {
			t.Errorf("pinned %t: passed over %t, checked %t, marks count %t", decided,
				restorer.PassOver(unknown), janitor.Uses(unknown), restorer.Believes(unknown))
		}
		if forged := (Verdict{State: Forged}); !restorer.PassOver(forged) || restorer.Believes(forged) {
			t.Errorf("pinned %t: a forged signature counts", decided)
		}
	}
}

// TestOnlyRevoked checks that choosing a revoked host's data lets nothing else pass.
func TestOnlyRevoked(t *testing.T) {
	ring := &Ring{}
	ring.Add(Pin{Host: "m1", Key: Key{3}}, Host)
	p := &Policy{Ring: ring, AllowUnsigned: "chosen despite a revocation"}
	for _, state := range []State{Trusted, Revoked, Unknown, Forged, Unsigned} {
		if want := state == Trusted || state == Revoked; p.Uses(Verdict{State: state}) != want {
			t.Errorf("%v: used %t", state, !want)
		}
	}
}
