package cli

import (
	"regexp"
	"slices"

	"etcd-steward/internal/plan"
)

// These drive the steward of cmd/steward/mortal_test.go, which kills itself at named points of a plan.
const (
	mortalName    = "mortal-steward"
	deathVariable = "STEWARD_TEST_DIE_AT"
	announced     = "announced"
)

var killedAt = regexp.MustCompile(`killed at "(.*)"\n`)

// The moments of a step that leave different states behind: in the journal, in the store, on the machine.
var (
	doMoments = []string{
		"after local begin", "before do", "after do", "after local done", "after board done",
	}
	undoMoments = []string{
		"after local undoing", "before undo", "after undo", "after local undone", "after board undone",
	}
)

// pointsOf returns these moments of all steps, in the order of the steps.
func pointsOf(steps []plan.Step, moments ...string) (all []string) {
	for _, s := range steps {
		for _, moment := range moments {
			all = append(all, moment+" "+s.Name)
		}
	}
	return all
}

// reversibleSteps returns the steps before the first one that rules a rollback out.
func reversibleSteps(steps []plan.Step) []plan.Step {
	return steps[:slices.IndexFunc(steps, func(s plan.Step) bool { return s.Final })]
}

func stepsWhere(steps []plan.Step, keep func(plan.Step) bool) []plan.Step {
	return slices.DeleteFunc(slices.Clone(steps), func(s plan.Step) bool { return !keep(s) })
}
