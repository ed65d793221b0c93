package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

func task(t local.Task) local.Step {
	return local.Step{Order: recovery.Order{Action: recovery.Finish}, Task: t, Agreed: true}
}

// finish does what a restore or a change of members would leave for a person.
func (r *run) finish(ctx context.Context, on []*master) error {
	// The other masters trust a restore only once the one that planned it has joined the roster.
	planner := slices.IndexFunc(on, func(m *master) bool { return m.facts.Unfinished.Planned })
	if planner > 0 {
		on[0], on[planner] = on[planner], on[0]
	}
	err := r.onAll(ctx, task(local.Restart), on)
	if err == nil {
		err = r.startDaemons(ctx, on)
	}
	if err == nil {
		err = r.verify(ctx, on[0])
	}
	if err != nil {
		return err
	}
	var present []string
	for _, m := range on {
		out, err := m.Do(ctx, task(local.HandOver), m.lent, ignorePlan)
		if err != nil {
			return err
		}
		r.report.leave(out.Left)
		r.report.leave(out.Unprotected)
		present = append(present, cmp.Or(out.Hostname, m.name))
		if out.IsNewHost { // also from a run that was interrupted
			r.report.noteNewHost(m.name, out.Replaces)
		}
	}
	if err := r.offerRevocations(ctx, on[0], present); err != nil {
		return err
	}
	if r.unverified != nil { // the next run checks again
		on = on[1:]
	}
	return r.onAll(ctx, task(local.ForgetMark), on)
}

// askCodeEarly spares the person a question after minutes of work. A missing code never holds up etcd. A
// master that joins another's plan is asked at the end, since that other master may replace the code.
func (r *run) askCodeEarly(ctx context.Context, c recovery.Choice) error {
	needsCode := func(m *master) bool {
		f := m.facts
		return f.Blank && f.Unfinished.NeedsCode && !slices.Contains(r.wishes.Gone, f.Self.Label())
	}
	begins := c.Action == recovery.RestoreKit ||
		(c.Action.Weight() >= recovery.Rejoin.Weight() && c.Action != recovery.Continue)
	isSettled := r.hasAskedCode || r.options.newCode || r.secrets.joinCode != ""
	if !begins || isSettled || !r.canDecide() || !slices.ContainsFunc(r.masters, needsCode) {
		return nil
	}
	text, err := r.person.ask(ctx, term.AskSecret,
		`Join code of steward setup ("lost" replaces it; Enter skips; input is hidden):`)
	isLost, typo := r.takeJoinCode(text)
	r.hasAskedCode, r.isCodeLost = true, isLost
	if typo != nil && text != "" {
		r.Note("%v; you will be asked again at the end", typo)
	}
	return err
}

func (r *run) startDaemons(ctx context.Context, on []*master) (err error) {
	hasDaemon := func(m *master) bool { return !m.facts.Unfinished.DaemonDown }
	down := slices.DeleteFunc(slices.Clone(on), hasDaemon)
	needsCode := slices.IndexFunc(down, func(m *master) bool { return m.facts.Unfinished.NeedsCode })
	if needsCode < 0 {
		return r.enrollAll(ctx, down)
	}
	isLost := r.isCodeLost && r.report.JoinCode == ""
	if !isLost {
		if isLost, err = r.askJoinCode(ctx); err != nil {
			return err
		}
	}
	if !isLost {
		return r.enrollAll(ctx, down)
	}
	first := down[needsCode]
	err = r.enroll(ctx, first, local.NewCode, "")
	if err != nil {
		return err
	}
	// Masters that never stopped would go on accepting the lost code.
	isSpared := func(m *master) bool { return m == first || m.facts.Blank }
	return r.enrollAll(ctx, slices.DeleteFunc(slices.Clone(r.masters), isSpared))
}

func (r *run) enrollAll(ctx context.Context, on []*master) error {
	for i, m := range on {
		code := ""
		isNewCode := r.report.JoinCode != "" // an earlier master of this loop may have made the code
		if isNewCode || m.facts.Unfinished.NeedsCode {
			code = r.secrets.joinCode
		}
		err := r.enroll(ctx, m, local.Enroll, code)
		// Another master's recover can have stored the first roster since the last look.
		if code == "" && fail.ExitCode(err) == fail.Unsafe && m.look(ctx) == nil && m.facts.Unfinished.NeedsCode {
			return r.startDaemons(ctx, on[i:])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) enroll(ctx context.Context, m *master, t local.Task, code string) (err error) {
	secrets := local.Secrets{JoinCode: code, Login: m.lent.Login}
	if m.facts.Unfinished.NeedsKeys {
		secrets.DaemonKeys, err = r.daemonKeys(ctx, m.name)
	}
	if err != nil {
		return err
	}
	if err := r.fetchURLs(ctx, m); err != nil && ctx.Err() == nil { // the checklist names them
		r.Note("%s gets no notification and ping URLs from the node kits: %v", m.name, err)
	}
	if m.manner.IsBrief {
		r.Note("%s: starting stewardd", m.name)
	}
	step := task(t)
	if m.facts.Unfinished.NeedsCode {
		step.Replaces = cmp.Or(r.wishes.Move.Old, m.name)
		step.Member.Name = cmp.Or(r.wishes.Move.Old, m.facts.Self.Name)
	}
	out, err := m.Do(ctx, step, secrets, ignorePlan)
	r.report.leave(out.Left)
	if step.Replaces != "" {
		r.report.noteNewHost(m.name, out.Replaces)
	}
	if out.JoinCode != "" {
		r.secrets.joinCode = out.JoinCode
		r.report.JoinCode, r.report.Card = out.JoinCode, out.Card
		// The person needs it now, on the masters that this run does not reach.
		r.report.keptShown = !r.JSON()
		err = errors.Join(err, r.Preview(r.report.printKeep))
	}
	// The daemon runs, and has a finding. The next look shows whether that lasts.
	if fail.ExitCode(err) == fail.Wanting {
		r.Note("%v", err)
		return nil
	}
	return err
}

// fetchURLs asks for the identity only if that is known to be of use.
func (r *run) fetchURLs(ctx context.Context, m *master) error {
	u := m.facts.Unfinished
	if !u.LacksURLs || len(r.secrets.identities) == 0 && (!u.KitsHaveURLs || !r.Interactive()) {
		return nil
	}
	if len(r.secrets.identities) == 0 {
		r.Note("The node kits have the notification and ping URLs for %s. Enter skips them.", m.name)
	}
	secrets, err := r.readingSecrets(ctx, m)
	if err == nil {
		step := task(local.FetchURLs)
		step.Replaces = r.wishes.Move.Old
		_, err = m.Do(ctx, step, secrets, ignorePlan)
	}
	return err
}

// verify checks Kubernetes on the master that has planned the restore, or has a new address.
func (r *run) verify(ctx context.Context, m *master) error {
	if !m.facts.Unfinished.Verify {
		return nil
	}
	reading, err := r.readingSecrets(ctx, m)
	switch {
	case err == nil:
	case m.facts.Unfinished.Planned || ctx.Err() != nil:
		return err
	default: // after a new address, a part of the check needs no secret
		reading = m.lent
	}
	step := task(local.Verify)
	step.HasMoved = m.facts.Unfinished.HasMoved
	out, err := m.Do(ctx, step, reading, ignorePlan)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		r.report.Reconciled, r.report.checked = out.Checked == "", out.Checked
	}
	r.unverified = err
	return nil
}

// offerRevocations revokes the keys of the lost machines if a person agrees. What it leaves is a task, and
// never fails the recovery. present are the host names of the machines that have been recovered.
func (r *run) offerRevocations(ctx context.Context, on *master, present []string) error {
	rep := &r.report
	for _, lost := range slices.Compact(slices.Sorted(slices.Values(rep.lostHosts))) {
		if lost == "" || !r.canDecide() {
			continue
		}
		question := "Revoke the signing key of the lost " + term.Clean(lost) + " from now on? Its backups stay valid."
		if session.AskYes(ctx, r.Session, question) != nil {
			continue
		}
		if err := r.revoke(ctx, on, lost, slices.Contains(present, lost)); err != nil {
			r.Warn("the key of %s is not revoked: %v", lost, err)
			continue
		}
		rep.lostHosts = slices.DeleteFunc(rep.lostHosts, func(host string) bool { return host == lost })
	}
	return ctx.Err()
}

func (r *run) revoke(ctx context.Context, on *master, lost string, isNameInUse bool) error {
	if r.secrets.joinCode == "" { // an earlier run has enrolled the master
		text, err := r.person.ask(ctx, term.AskSecret, "Join code of steward setup (input is hidden):")
		if err != nil {
			return err
		}
		r.secrets.joinCode = text
	}
	secrets, err := r.recordingKeys(ctx, on)
	if err != nil {
		return err
	}
	step := task(local.Revoke)
	step.Replaces, secrets.JoinCode = lost, r.secrets.joinCode
	step.IsNameInUse = isNameInUse
	_, err = on.Do(ctx, step, secrets, ignorePlan)
	return err
}
