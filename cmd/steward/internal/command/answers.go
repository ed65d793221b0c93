package command

import (
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// commandFor returns this command with an answer.
func (c *Call) commandFor(a session.Answer) hint.Text {
	if a.Revision == 0 {
		return hint.F("{%s %s}", c.Again(), a.Flags())
	}
	named := func(names ...string) (all []Variable) {
		for _, f := range c.spec.accepted {
			if slices.Contains(names, f.Name()) {
				all = append(all, f.variable)
			}
		}
		return all
	}
	again, flags := *c, a.Flags()
	again.Session = c.With(c.Config)
	switch {
	case named("to-revision") == nil: // a survivor has no other point, but the plan that follows it has
		return hint.F("{steward restore plan %s %s}", c.Repeat(named("single", "gone", "initial-cluster", "then-grow",
			"map", "ca-key", "skip-check", "server-version", "yes")...), flags)
	case named("id") == nil: // the backup is the argument
		again.Line.Arguments, flags = []string{string(a.Snapshot)}, flags[:2]
	}
	return hint.F("{%s %s}", again.Again(named("id", "to-revision", "to-time", "timeline", "use")...), flags)
}

// adviseAnswers returns a refusal of a restore point with this command for each answer, or else err.
func (c *Call) adviseAnswers(err error) error {
	if _, isOlder := errors.AsType[*point.OlderUsersError](err); isOlder && c.spec.Uses&Restoring != 0 {
		return fail.Hint(err, hint.F("to restore all the same, and repeat the change in etcd afterwards: {%s %s}",
			c.Again(), session.AcceptUsersFlag))
	}
	if choice, isChoice := errors.AsType[*session.ChoiceError](err); isChoice {
		var lines []hint.Text
		for _, a := range choice.Answers {
			lines = append(lines, hint.F("%s:", a.Label), hint.F("  %s", c.commandFor(a)))
		}
		return session.WithLines(fail.Hint(err, "type one of these"), lines)
	}
	if open, isOpen := errors.AsType[*point.RevokedError](err); isOpen && len(c.points) > 0 {
		return session.WithLines(fail.Hint(err, "type one of these"), c.answersTo(open))
	}
	undated, isUndated := errors.AsType[*changelog.UndatedError](err)
	i := slices.IndexFunc(c.points, func(p typedPoint) bool { return isUndated && p.time.Equal(undated.At) })
	if i < 0 || c.FlagName(&c.points[i].flags.Revision) == "" {
		return err
	}
	o, timeFlag := c.points[i].flags, c.points[i].timeFlag
	again := func(label string, rev object.Revision) []hint.Text {
		flags := []string{c.FlagName(&o.Revision), fmt.Sprint(rev)}
		if name := c.FlagName(&o.Timeline); name != "" { // another timeline may have that revision too
			flags = append(flags, name, undated.Timeline.String())
		}
		return []hint.Text{hint.Plain(label), hint.F("  {%s %s}", c.Again(timeFlag, &o.Timeline), flags)}
	}
	return session.WithLines(fail.Hint(err, "type one of these"), slices.Concat(
		[]hint.Text{hint.Plain("to see the changes between them:"), hint.F("  %s", undated.Changes())},
		again("before those changes:", undated.Before), again("after them:", undated.After)))
}

// answersTo returns this command for each point that a revocation leaves to choose.
func (c *Call) answersTo(open *point.RevokedError) (lines []hint.Text) {
	named := func(at point.Point, more ...string) hint.Text {
		return hint.F("  {%s %s}", c.commandFor(session.Answer{Snapshot: at.ID, Revision: at.Revision}), more)
	}
	if a := open.Without; a != nil {
		lines = append(lines, hint.F("%s:", a.Label), named(a.Point))
	}
	switch a := open.With; {
	case !open.IsVerified:
		return append(lines, hint.F("%s:", a.Label), hint.F("  {%s --ignore-unverified}", c.Again()),
			hint.Plain("to decide for all machines:"), hint.F("  {steward backup trust list}"))
	case a != nil:
		return append(lines, hint.F("%s:", a.Label), named(a.Point, "--allow-unsigned", trust.OnlyRevoked))
	}
	return lines
}

// adviseNearFiles returns this command with an imported file in place of a refused point. It returns nothing
// for any other error. It drops --yes, since nobody has agreed to the file yet.
func (c *Call) adviseNearFiles(err error) hint.Text {
	near, isNear := errors.AsType[*object.NearFilesError](err)
	if !isNear || len(c.points) == 0 {
		return hint.Text{}
	}
	// Another master does not report the time that was asked for.
	i := slices.IndexFunc(c.points, func(p typedPoint) bool { return p.time.Equal(near.Asked) })
	o := c.points[max(i, 0)].flags
	return near.Advice(func(id object.SnapshotID) hint.Text {
		selection := []string{string(id)} // without a flag for it, the backup is the argument
		if flag := c.FlagName(&o.ID); flag != "" {
			selection = []string{flag, string(id)}
		}
		return hint.F("{%s %s %s %s %s}", program, c.spec.path, c.Arguments, selection,
			c.RepeatAll(&o.ID, &o.Time, &o.Timeline, &c.Flags.Yes))
	})
}
