// Package plan executes work in steps on several hosts. It knows nothing of what the steps do.
//
// A plan is data: a pure function makes it from an observation, a person sees it, the store keeps it for all
// hosts, and each host executes its part with a command that names the plan. The package promises:
//
//   - a step begins only after all steps that it waits for are done;
//   - beginnings and ends are on this host's disk, then on the board, before the next thing happens;
//   - after a crash the same command resumes;
//   - a plan can be rolled back until its first step marked Final begins;
//   - a plan whose content was changed is not executed.
//
// A step may be done twice: after a crash its action is called again, so actions are idempotent.
package plan

import (
	"encoding/json"
	"time"
)

// Plan is an ordered set of steps, and the parties that execute them.
type Plan struct {
	// ID is the kind, a dash, and the first digits of the SHA-256 of the rest, so it names exactly this
	// content.
	ID      string    `json:"id"`
	Kind    string    `json:"kind"`    // lower-case words with dashes: member-add
	Title   string    `json:"title"`   // one sentence, for people
	Cluster string    `json:"cluster"` // etcd's cluster ID in hex; a plan for another cluster is refused
	Made    time.Time `json:"made"`
	MadeBy  string    `json:"made_by"` // host name, for people
	// Basis is the observation that the plan was made from. Its maker can tell by it whether the plan is
	// outdated.
	Basis    json.RawMessage `json:"basis,omitempty"`
	Warnings []string        `json:"warnings,omitempty"`
	Steps    []Step          `json:"steps"`
	// MayBeLate are the parties without which the plan can continue, and MaxLate is how many of them at once;
	// see [Runner.ContinueWithout]. No order between other parties may depend on their steps.
	MayBeLate []string `json:"may_be_late,omitempty"`
	MaxLate   int      `json:"max_late,omitempty"`
}

// Step is what one party does at once.
type Step struct {
	Name string `json:"name"` // unique in the plan: add-learner
	// Party is a role, not a machine: the first machine that executes a party's steps claims it, and then no
	// other machine can.
	Party  string          `json:"party"`
	Action string          `json:"action"` // its name in [Actions]
	Args   json.RawMessage `json:"args,omitempty"`
	Text   string          `json:"text"` // for people: "add m4 as a learner"
	// After names steps, of any party, that must be done first, besides all earlier ones of its own party.
	After []string `json:"after,omitempty"`
	// State describes the cluster after the step, for people: "3 voters, 3 up, quorum 2, 1 may fail".
	State string `json:"state,omitempty"`
	// Final means that the plan can only go forward once the step begins.
	Final bool `json:"final,omitempty"`
	// Optional means that the plan is done without it, as for the clean-up on a dead host.
	Optional bool `json:"optional,omitempty"`
	// Seconds is how long the step is expected to take; 0 if that is unknown.
	Seconds int `json:"seconds,omitempty"`
}
