package heal

import (
	"context"
	"errors"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// restartTime is how long a member may be out of order before its disk is read. That would delay an etcd that
// is only starting.
const restartTime = 10 * time.Second

// report is the answer of `steward member heal`.
type report struct {
	Enabled bool            `json:"enabled"`
	Healed  bool            `json:"healed"`
	Choice  recovery.Choice `json:"choice,omitzero"`
}

// A pass looks at one cluster's member once, and heals it if it may.
type pass struct {
	*command.Session
	here    *local.Machine
	cluster string
	journal *journal
}

func (p *pass) run(ctx context.Context) (err error) {
	if p.Flags.DryRun {
		return p.show(ctx)
	}
	var release func()
	p.journal, release, err = openJournal(p.StateDir(), p.cluster)
	if err != nil {
		return err
	}
	defer release()
	c, cause, err := p.mend(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	err = errors.Join(err, status.MachineHealings.Record(p.cluster, reason, cause, time.Now()))
	if err != nil {
		return err
	}
	return p.answer(report{Enabled: true, Healed: cause != "", Choice: c})
}

func (p *pass) show(ctx context.Context) (err error) {
	p.journal, err = readJournal(p.StateDir(), p.cluster)
	if err != nil {
		return err
	}
	c := p.judgeMember(ctx)
	if c.Action != recovery.Nothing {
		c, _, err = p.choose(ctx)
	}
	if err == nil {
		err = p.answer(report{Enabled: true, Choice: c})
	}
	if err == nil && c.Action == recovery.Refuse {
		return fail.Refused(command.Answered(errors.New("the member would not be healed now")), c.Next)
	}
	return err
}

func (p *pass) answer(r report) error {
	return p.Answer(r, func(page *term.Page) {
		page.Line("%s", r.Choice.Found)
		if p.Flags.DryRun && r.Choice.Does != "" {
			page.Line("Would do: %s", r.Choice.Does)
		}
	})
}

var working = recovery.Choice{Order: recovery.Order{Action: recovery.Nothing}, Found: "This member works."}

// mend returns what had happened to the member, if it has ended a healing.
func (p *pass) mend(ctx context.Context) (c recovery.Choice, cause string, err error) {
	// A member that has joined can work before the plan is finished.
	isUnfinished := p.journal.Begun != nil
	works, err := wait.Until(ctx, restartTime/4, restartTime, func() (bool, error) {
		if !isUnfinished {
			c = p.judgeMember(ctx)
		}
		return isUnfinished || c.Action == recovery.Nothing, nil
	})
	if err != nil || (works && !isUnfinished) {
		return c, "", errors.Join(err, p.journal.save())
	}
	err = p.spareDisk()
	if err != nil {
		return c, "", err
	}
	c, vigil, err := p.choose(ctx)
	p.journal.Looked = time.Now().UTC()
	err = errors.Join(err, p.journal.save())
	switch {
	case err != nil:
		return c, "", err
	case c.Action == recovery.Refuse:
		return c, "", fail.Refused(errors.New(c.Found), c.Next)
	case c.Action == recovery.Nothing: // a person may have finished what it had begun
		p.journal.Begun = nil
		return c, "", p.journal.save()
	case c.Action == recovery.Rejoin:
		_ = status.MachineHealings.Begin(p.cluster, time.Now()) // without it, stewardd only says too much
		err = p.rejoin(ctx, c, vigil)
	}
	if err != nil {
		return c, "", err
	}
	cause = p.journal.Begun.Cause
	return working, cause, p.finish(ctx)
}

// longestPause bounds the time between two looks at a member that is not healed.
const longestPause = 5 * time.Minute

// spareDisk repeats the last reason if the unit has looked a moment ago. Each look reads the whole database,
// so they get rarer while nothing changes.
func (p *pass) spareDisk() error {
	last, _ := status.MachineHealings.Read(p.cluster) // then it looks
	pause := min(time.Since(last.Waiting)/4, longestPause)
	isWatching := p.Parent != nil
	if isWatching && last.Reason != "" && time.Since(p.journal.Looked).Abs() < pause {
		return fail.New(fail.Unsafe, errors.New(last.Reason), "")
	}
	return nil
}

func (p *pass) choose(ctx context.Context) (recovery.Choice, recovery.HealState, error) {
	p.here.Known = p.journal.urls()
	vigil, err := p.vigil(ctx)
	if err != nil {
		return recovery.Choice{}, vigil, err
	}
	// The disk of an etcd that a person has stopped is theirs, and is not even read.
	early := vigil.Hindered()
	if early.Action == recovery.Refuse {
		return early, vigil, nil
	}
	facts, err := p.here.Look(ctx, local.Secrets{})
	if err != nil {
		return recovery.Choice{}, vigil, err
	}
	c := recovery.Heal(facts, vigil)
	if c.Action != recovery.Rejoin { // the look has read neither the journal nor the log of a running etcd
		own := p.judgeMember(ctx)
		if own.Action == recovery.Refuse {
			c = own
		}
	}
	return c, vigil, nil
}

func (p *pass) take(ctx context.Context, step local.Step) error {
	step.Agreed = true
	out, err := p.here.Do(ctx, step, local.Secrets{}, func(command.OpenPlan) {})
	p.KeepWarnings(out.Warnings)
	return err
}

func (p *pass) rejoin(ctx context.Context, c recovery.Choice, vigil recovery.HealState) error {
	p.Note("%s %s", c.Found, c.Does)
	c.StopFirst = c.StopFirst || vigil.Newborn
	err := p.journal.begin(c, time.Now())
	if err == nil && vigil.Newborn {
		err = p.stopNewborn(ctx)
	}
	if err != nil {
		return err
	}
	return p.take(ctx, local.Step{Order: c.Order})
}

// stopNewborn looks at the keys again once nobody can add any.
func (p *pass) stopNewborn(ctx context.Context) error {
	err := p.take(ctx, local.Step{Order: recovery.Order{Action: recovery.Stop}})
	if err != nil || p.isNewborn() {
		return err
	}
	p.journal.Begun = nil
	return errors.Join(p.journal.save(), fail.Refused(
		errors.New("somebody has written to the empty cluster on this master, whose etcd is now stopped"),
		hint.F("{steward recover}")))
}

// finish ends the journal's entry first: the member is healed even if its API server has a fault of its own.
func (p *pass) finish(ctx context.Context) error {
	p.journal.Begun = nil
	p.judgeMember(ctx) // it has another ID now
	err := p.journal.save()
	for _, task := range []local.Task{local.Restart, local.ForgetMark} {
		if err == nil {
			err = p.take(ctx, local.Step{Order: recovery.Order{Action: recovery.Finish}, Task: task})
		}
	}
	if err == nil {
		p.Note("healed: this master is a voter again")
	}
	return err
}
