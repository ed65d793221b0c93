package plan

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// ContinueWithout makes parties late: no other party waits for their steps any more, and the plan is done
// without them. They can still do their part, until another plan is opened. It is refused ([fail.Unsafe])
// unless the plan allows it. It can be called while this machine executes a party.
func (r *Runner) ContinueWithout(ctx context.Context, p *Plan, parties []string) error {
	l, err := r.openLedger(p)
	if err != nil {
		return err
	}
	if err := l.checkNewest(ctx, ""); err != nil {
		return err
	}
	_, err = l.update(ctx, func(s *State, by author) error { return s.addLate(p, parties, by) })
	return err
}

func (s *State) addLate(p *Plan, parties []string, by author) error {
	for _, party := range parties {
		if err := s.checkRunnable(p, party); err != nil {
			return err
		}
		if slices.Contains(s.Late, party) {
			continue
		}
		s.Late = append(s.Late, party)
		if err := p.checkLateParties(s.Late); err != nil {
			return fail.Refused(err, hint.F("wait for that machine, or roll back: {steward plan rollback %s}", p.ID))
		}
		s.addEvent(by, "the plan continues without %s", party)
	}
	s.settlePhase(p, by)
	return nil
}

// checkLateParties returns an error unless the plan can continue without all these parties.
func (p *Plan) checkLateParties(late []string) error {
	for _, party := range late {
		if !slices.Contains(p.MayBeLate, party) {
			return fmt.Errorf("plan %s cannot continue without %.80q", p.ID, party)
		}
	}
	if len(late) > max(p.MaxLate, 0) {
		return fmt.Errorf("plan %s cannot continue without %.200s: it needs %d of its %d parties", p.ID,
			strings.Join(late, " and "), len(p.Parties())-p.MaxLate, len(p.Parties()))
	}
	return nil
}

// awaited returns the steps that a step waits for directly, except for those of other parties that are late.
func (s *State) awaited(p *Plan, name string) []string {
	step, _ := p.Step(name)
	return slices.DeleteFunc(p.Before(name), func(before string) bool {
		b, _ := p.Step(before)
		return b.Party != step.Party && slices.Contains(s.Late, b.Party)
	})
}

// offerWithout says how to continue without the parties of steps that are waited for, if the plan allows it.
func (w *partyRun) offerWithout(st *State, steps []string) {
	if w.Without == nil && st.Phase != RollingBack {
		return
	}
	for _, name := range steps {
		step, _ := w.plan.Step(name)
		if st.Phase == RollingBack {
			w.say("if %s is permanently lost, repeat this command with --without %[1]s --force REASON",
				step.Party)
		} else if w.plan.checkLateParties(append(slices.Clone(st.Late), step.Party)) == nil {
			w.say("if %s is down, continue without it: %s", step.Party, w.Without(step.Party))
		}
	}
}
