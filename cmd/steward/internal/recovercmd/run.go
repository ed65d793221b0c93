package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/recovery/remote"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/datadir"
)

// A run is one `steward recover`.
type run struct {
	*command.Call
	options *options
	person  *person
	at      point.Point
	rewind  local.Rewind
	masters []*master
	wishes  recovery.Wishes
	secrets secrets

	// agreed is the weight of the heaviest step that the person has agreed to.
	agreed int
	// hasProposedMap is set if the restore that the person has agreed to is steward's proposal.
	hasProposedMap bool
	// mayBeStopped is set from the first step that stops etcd until a restore has ended.
	mayBeStopped   bool
	hasCheckedKits bool
	// hasAskedCode is set once the join code was asked for before the first step. isCodeLost is one answer.
	hasAskedCode, isCodeLost bool
	// announced are the hosts whose package's etcd the person has agreed to stop.
	announced []string
	// logins counts how often the person has been asked for etcd's password.
	logins int
	// shown is set once the data that exists has been listed.
	shown bool
	// waitingSince is when the present wait began; zero if there is none.
	waitingSince time.Time
	// setback is the error of the last step, if the next look may find another way.
	setback error
	// unverified is why Kubernetes does not count as reconciled.
	unverified error
	report     report
}

// lookEvery is the pause between two looks while something is expected to end by itself.
const lookEvery = 3 * time.Second

func (r *run) makeWhole(ctx context.Context) error {
	for {
		facts, err := r.look(ctx)
		if err != nil {
			return r.giveUp(ctx, err)
		}
		c := r.choose(ctx, facts)
		if r.report.Masters == nil {
			r.warnOfUnused(facts, c)
			r.noteUnusedCard()
		}
		if c.IsSuccession { // the map must not turn into a restore if the quorum is lost on the way
			r.wishes.Point, r.wishes.Mapped = "", false
		}
		r.report.Masters, r.report.Choice = facts, c
		if !c.Restored.IsZero() && r.report.restored.IsZero() {
			r.report.restored = r.Complete(c.Restored)
		}
		if c.Action == recovery.Nothing && r.unverified == nil {
			err = r.checkPrograms(ctx)
		}
		switch {
		case err != nil:
		case r.Flags.DryRun, len(c.ByHand) > 0:
			return r.preview(ctx, c)
		case r.isPatient(c):
			err = wait.Sleep(ctx, lookEvery)
		case c.Action.Weight() > 0:
			err = r.take(ctx, c)
		case r.asker(c.Action) != nil && r.canDecide():
			err = r.asker(c.Action)(ctx, c)
		case r.mayAskLogin(c, facts):
			err = r.askLogin(ctx, c)
		default:
			r.remember(ctx, c)
			return r.conclude(c)
		}
		if err != nil {
			return r.giveUp(ctx, err)
		}
	}
}

// choose has the store probed only before a restore, since a probe writes.
func (r *run) choose(ctx context.Context, facts []recovery.Master) recovery.Choice {
	c := recovery.Choose(facts, r.wishes)
	isPlanned := c.Action.Weight() == recovery.Restore.Weight() && c.Action != recovery.Continue
	if (!isPlanned && c.Action != recovery.AskMap) || r.wishes.NoLock {
		return c
	}
	m := append(r.named(c.On), r.masters...)[0]
	out, _ := m.Do(ctx, task(local.ProbeLock), m.lent, ignorePlan) // the restore's plan checks again
	r.wishes.NoLock = out.NoLock
	return recovery.Choose(facts, r.wishes)
}

// warnOfUnused names answers that mean nothing here. They are no error: a script that has removed a master
// repeats its --gone.
func (r *run) warnOfUnused(facts []recovery.Master, c recovery.Choice) {
	var known []string
	listed := recovery.Voters(facts)
	sides, _ := recovery.Known(facts)
	for _, side := range sides {
		listed = slices.Concat(listed, side.Learners)
	}
	for _, v := range listed {
		known = append(known, v.Label())
	}
	expected := slices.Clone(known)
	for _, m := range facts {
		if m.Packaged != nil {
			expected = append(expected, m.Host)
		}
		for _, v := range slices.Concat(m.Former, m.Configured) {
			expected = append(expected, v.Label())
		}
	}
	isUnused := func(name string) bool { return len(known) > 0 && !slices.Contains(expected, name) }
	for _, names := range []*[]string{&r.options.gone, &r.options.wiped} {
		for _, name := range *names {
			if isUnused(name) {
				r.Warn("no voter is named %q, only %s", name, strings.Join(known, ", "))
			}
		}
		r.Revise(names, slices.DeleteFunc(slices.Clone(*names), isUnused)) // hints repeat the flags
	}
	if r.options.use != "" && c.Action == recovery.AskHistory {
		r.Warn("no history is named %q", r.options.use)
	}
}

// canDecide reports whether a person is there for the questions that --yes does not answer.
func (r *run) canDecide() bool { return r.Interactive() && !r.Flags.Yes }

func (r *run) isPatient(c recovery.Choice) bool {
	if c.Patience == 0 {
		r.waitingSince = time.Time{}
		return false
	}
	if r.waitingSince.IsZero() {
		r.waitingSince = time.Now()
		r.Note("%s Waiting up to %v for that to end.", c.Summary(), c.Patience)
	}
	return time.Since(r.waitingSince) < c.Patience
}

// take has a step taken. It refuses to take one twice, so a run always ends. Only an adoption is repeated,
// once after each other step.
func (r *run) take(ctx context.Context, c recovery.Choice) error {
	isSame := func(taken recovery.Choice) bool {
		isSameOrder := taken.Action == c.Action && taken.Member == c.Member && taken.Use == c.Use
		return isSameOrder && slices.Equal(taken.On, c.On)
	}
	earlier := r.report.Steps
	if c.Action == recovery.Adopt {
		earlier = earlier[max(0, len(earlier)-1):]
	}
	if slices.ContainsFunc(earlier, isSame) {
		if r.setback != nil {
			return r.setback
		}
		return fail.New(fail.Failed, fmt.Errorf("the step %s has not helped: %s", c.Action, c.Summary()),
			hint.F("{steward health}"))
	}
	err := r.agree(ctx, c)
	if err != nil {
		return err
	}
	err = r.checkFirst(ctx, c)
	if err != nil {
		return err
	}
	for _, host := range c.On {
		r.wishes.Tried = append(r.wishes.Tried, recovery.Attempt{Action: c.Action, Host: host})
	}
	noKit, err := r.checkNewMachine(ctx, c)
	if noKit || err != nil {
		return err
	}
	if err = r.askCodeEarly(ctx, c); err != nil {
		return err
	}
	r.remember(ctx, c)
	r.report.Steps = append(r.report.Steps, c)
	err = r.prepareMachines(ctx, c)
	if err != nil {
		return err
	}
	err = r.perform(ctx, c)
	r.setback = nil
	// Only the restored data tells a new machine that etcd has a password. The trial comes before any plan.
	if errors.Is(err, datadir.ErrLogin) && r.Interactive() && r.logins < session.CodeTries {
		r.report.Steps = r.report.Steps[:len(r.report.Steps)-1]
		return r.askLogin(ctx, recovery.Choice{Found: err.Error()})
	}
	if err != nil && ctx.Err() == nil && hasOtherWay(c, err) {
		r.Note("%v", err)
		r.setback = err
		return nil
	}
	return err
}

// remember keeps the voters that are expected back on each master, for the runs that follow.
func (r *run) remember(ctx context.Context, c recovery.Choice) {
	r.wishes.Former = c.Former
	step := task(local.NoteFormer)
	step.Members = c.Former
	for _, m := range r.masters {
		if slices.Equal(m.facts.Former, c.Former) {
			continue
		}
		_, err := m.Do(ctx, step, m.lent, ignorePlan)
		if err != nil { // a full disk must not prevent a repair
			r.Warn("a later run may not know which voters are out: %v", err)
		}
	}
}

// preview ends a run that changes nothing. The restore point that the person has named must exist.
func (r *run) preview(ctx context.Context, c recovery.Choice) error {
	if isAsked, err := r.askFirst(ctx, c); err != nil {
		return err
	} else if !isAsked && c.Action.Weight() > 0 {
		r.Note("not checked: the preconditions of this step, which it checks itself before its change")
	}
	isByHand := len(c.ByHand) > 0 && r.wishes.Point != ""
	if (c.Action != recovery.Rewind && !isByHand) || r.options.file != "" {
		return r.conclude(c)
	}
	m, step := append(r.named(c.On), r.masters...)[0], task(local.FindPoint)
	step.Rewind = r.rewind
	secrets, lacksSecret := m.lent, false
	if !r.at.Time.IsZero() { // only the change log has the revision of a time
		reading, err := r.readingSecrets(ctx, m)
		lacksSecret = err != nil || (m.facts.Store.NeedsIdentity && len(reading.Identities) == 0)
		if err == nil {
			secrets = reading
		}
	}
	out, err := m.Do(ctx, step, secrets, ignorePlan)
	switch {
	case err == nil && isByHand:
		c.Found = "You have asked for a restore to " + out.Point + "."
	case err == nil:
		c.Does = "Restore all masters to " + out.Point + ". The plan shows what that loses."
	case lacksSecret && fail.ExitCode(err) != fail.Unsafe && ctx.Err() == nil:
		r.Warn("the restore point was NOT CHECKED: %v", err)
	default:
		return err
	}
	r.report.Choice = c
	return r.conclude(c)
}

// askFirst returns the error with which the operation of a step would refuse. It reports whether that can be
// asked before something has changed.
func (r *run) askFirst(ctx context.Context, c recovery.Choice) (isAsked bool, _ error) {
	step, on := r.stepOf(c), r.named(c.On)
	step.Task = local.DryRun
	hasBlank := slices.ContainsFunc(on, func(m *master) bool { return m.facts.Blank })
	if !step.CanAsk() || len(c.Clears) > 0 || hasBlank {
		return false, nil
	}
	if c.Action != recovery.Rewind {
		return true, r.onAll(ctx, step, on)
	}
	secrets, err := r.readingSecrets(ctx, on[0])
	if err == nil {
		_, err = on[0].Do(ctx, step, secrets, ignorePlan)
	}
	return true, err
}

// hasOtherWay reports whether package recovery knows what to do after a step has failed in this way.
func hasOtherWay(c recovery.Choice, err error) bool {
	hasFound := fail.ExitCode(err) == fail.Wanting
	showsSalvage := c.Action == recovery.Survive && c.Use == "" && hasFound
	leavesOthers := c.Action == recovery.Renew && hasFound
	return showsSalvage || leavesOthers || c.Action == recovery.Start
}

// asksItself reports whether only the step's own command can say what it loses: it must read the backup, or
// authenticate another master's plan.
func (r *run) asksItself(c recovery.Choice) bool {
	isJoining := c.Action == recovery.Continue || c.Action == recovery.Resume
	return (c.Action == recovery.Rewind && !r.hasProposedMap) || (isJoining && len(r.options.hosts) == 0)
}

// agree shows a step. It asks unless the person has agreed to one that can cost as much.
func (r *run) agree(ctx context.Context, c recovery.Choice) error {
	weight := c.Action.Weight()
	isClearing := r.clearsUnannounced(c)
	isCovered := weight <= r.agreed && !r.report.isNewLoss(c) && !isClearing
	if isCovered && r.hasShown(c) {
		return nil
	}
	// Nobody is offered a step that would refuse. Without a question, its own refusal comes just as early.
	if !isCovered && !r.Flags.Yes && !r.asksItself(c) {
		if _, err := r.askFirst(ctx, c); err != nil {
			return fmt.Errorf("%s The repair would not work: %w", c.Found, err)
		}
	}
	err := r.show(c, !isCovered)
	if err != nil || isCovered {
		return err
	}
	if c.Action == recovery.RestoreKit { // it has announced the step that follows
		weight = recovery.Rejoin.Weight()
	}
	r.agreed = max(r.agreed, weight)
	r.announced = append(r.announced, c.Clears...)
	if r.asksItself(c) && !isClearing {
		return nil
	}
	return r.Confirm(ctx, "Go on?")
}

// hasShown reports whether a question, or the stop of etcd, has described a step already.
func (r *run) hasShown(c recovery.Choice) bool {
	return (c.Action == recovery.Survive && r.report.last().Found == c.Found) ||
		(c.Action == recovery.RestoreKit && len(c.Moves) > 0) ||
		(c.Action == recovery.Continue && r.wishes.Reconfirmed) ||
		(c.Action == recovery.Rewind && r.hasProposedMap)
}

var errNoAnswer = errors.New("aborted; nothing more was changed")

// giveUp says how to go on. It shows a new join code even if the run fails afterwards.
func (r *run) giveUp(ctx context.Context, err error) error {
	again := hint.F("to continue: %s", r.Again(&r.options.planCodeFile))
	switch {
	case len(r.report.Steps) == 0:
	case ctx.Err() != nil && r.report.last().Action == recovery.Finish:
		r.Note("etcd works, but the checks are unfinished; %s", again)
	case ctx.Err() != nil:
		r.Note("the recovery is unfinished, and etcd may be stopped; %s", again)
	case fail.ExitCode(err) != fail.Usage && fail.ExitCode(err) != fail.Unsafe: // those would come again
		err = fail.Hint(err, hint.Join("; ", session.AdviceFor(err), again))
	}
	if r.mayBeStopped && ctx.Err() == nil && errors.Is(err, remote.ErrEnded) {
		r.Note("the recovery is unfinished: etcd and the control plane MAY BE STOPPED on every master")
	}
	if len(r.report.Left) > 0 { // the masters have forgotten these tasks
		_ = r.Preview(r.report.printLeft)
	}
	if r.report.JoinCode == "" || r.report.keptShown {
		return err
	}
	return errors.Join(err, r.Answer(r.report, r.report.printKeep))
}
