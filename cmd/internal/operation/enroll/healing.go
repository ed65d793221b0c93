package enroll

import (
	"context"

	"etcd-steward/internal/hint"
)

// offerHealing asks no question, so that scripts which answer those of earlier releases keep working.
func (u *setupRun) offerHealing(context.Context) error {
	cl := &u.before.Clusters[0]
	switch owner := u.Machine().Owner; {
	case owner != nil && u.options.Heal != nil && *u.options.Heal:
		u.Warn("--heal has no effect here: %s manages the members of this etcd", owner.Name)
	case u.options.Heal != nil:
		u.answers.Heal = u.options.Heal
	case cl.HealingChosen():
		u.answers.Heal = &cl.Heal.Enabled
	case owner == nil && u.Interactive() && !u.Flags.Yes:
		u.Note("With three masters, one that loses its data can rejoin by itself: %s", hint.F("{steward setup --heal}"))
	}
	return nil
}

// healingChange is the line of the preview, which does not show the contents of the files.
func healingChange(isOn bool) string {
	if isOn {
		return "turn healing on, which starts steward-heal.service as root"
	}
	return "turn healing off"
}
