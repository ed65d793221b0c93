package command

import (
	"context"
	"slices"

	"filippo.io/age"

	"etcd-steward/internal/host/conf"
)

// A Parent is a command that runs others as its steps. It has spoken with the person, and does what the
// steps would leave for them.
type Parent struct {
	// Agreed answers every question of [Call.Confirm]. Unlike with --yes, the others are still asked.
	Agreed bool
	// Relayed says that a person answers through standard input, although that is no terminal. What they type
	// cannot be hidden.
	Relayed bool
	// Brief leaves out the progress of a plan that is routine.
	Brief bool
	// ResumesOthers says that the other masters' parts of a plan are resumed at the same time. An earlier
	// failure of theirs is then no reason to stop.
	ResumesOthers bool
	// Identities spare the person a question in every step.
	Identities []age.Identity
	// Recipients are those of the person's identities, for a step that gets no secret.
	Recipients []string
	// KeepKeys gets the file keys of a restore without a store, with which a later step reads its point.
	KeepKeys func(keys []byte) error
	// Links are those of [Session], for every step.
	Links map[string]string
	// Quota is that of the etcd which the parent will start, if the parent knows it.
	Quota conf.Quota
	// Opened is called once a restore plan is open. It invites the other masters.
	Opened func(OpenPlan) error
	// Leave gets the tasks that are left after a restore, to show them last.
	Leave func(tasks string) error
	// Warned gets the warnings that a step has shown, for [Call.KeepWarnings].
	Warned func(shown []string)
}

// Quota returns the quota of the etcd that would run on data restored here.
func (s *Session) Quota() conf.Quota {
	if s.Parent != nil && s.Parent.Quota != conf.UnknownQuota {
		return s.Parent.Quota
	}
	return s.Machine().Quota(s.EtcdName())
}

// An OpenPlan is a restore that waits for the other masters.
type OpenPlan struct {
	ID, Code string
	Others   []string
}

// Decide is Confirm for a question that nobody can have answered in advance, since only now is it known.
func (c *Call) Decide(ctx context.Context, question string) error {
	asking := *c
	if c.Parent != nil {
		asking.Parent = &Parent{Relayed: c.Parent.Relayed}
	}
	return asking.Confirm(ctx, question)
}

// Inherit returns the command line of a step with the shared flags of this run that it takes and does not
// set itself. Those that concern only this run are left out.
func (c *Call) Inherit(line []string) []string {
	l, err := c.tree.sort(line)
	if err != nil {
		return line // running it reports that
	}
	var more []string
	for _, f := range l.command.accepted {
		_, has := l.valueOf(f)
		if c.isInherited(f) && !has {
			more = append(more, c.spellWhole(f)...)
		}
	}
	return append(more, line...)
}

// WithFlags returns the call as if it had been typed with some flags. It must have had none.
func (c *Call) WithFlags(flags []string) (*Call, error) {
	return c.tree.Parse(slices.Concat(c.spec.path, flags)...)
}

// SharedFlags returns the shared flags of this run, for the same command on another machine.
func (c *Call) SharedFlags() (words []string) {
	for _, f := range c.spec.accepted {
		if f.groups != 0 && c.isInherited(f) {
			words = append(words, c.spellWhole(f)...)
		}
	}
	return words
}

func (c *Call) isInherited(f *Flag) bool {
	own := []Variable{&c.Flags.Output, &c.Flags.Timeout, &c.Flags.DryRun, &c.Flags.Identities}
	return c.given[f] && !slices.Contains(own, f.variable)
}

// Carried puts a command's own flag into the hints that name the same command.
func (f *Flag) Carried() *Flag { return f.carriedTo(Store) }

// spellWhole is RepeatEach for a line that is never printed, and so keeps a password.
func (c *Call) spellWhole(f *Flag) []string {
	if f.variable == &c.Flags.User {
		return []string{"--user=" + c.Flags.User}
	}
	return c.RepeatEach(f.variable)
}
