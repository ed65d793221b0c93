package command

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// AcceptUsersFlag is what accepts a restore point with older users.
const AcceptUsersFlag = "--accept-older-users"

// ConsentToUsers is the [point.UsersConsent] of every command. --yes is no answer. A dry run changes nothing,
// and only says what the real one will need.
func (s *Session) ConsentToUsers(ctx context.Context, older *point.OlderUsersError) error {
	switch {
	case s.Flags.OlderUsers, s.Config.Restore.AcceptOlderUsers, slices.Contains(s.olderUsers, older.Snapshot):
		return nil
	case s.Flags.DryRun:
		s.Note("without a terminal or with --yes, this restore needs %s", AcceptUsersFlag)
	case !s.Interactive() || s.Flags.Yes:
		return point.RefuseOlderUsers(ctx, older)
	default:
		s.Caution("%v", older)
		if err := AskYes(ctx, s.Call, "Go on with the older users, and repeat the change in etcd afterwards?"); err != nil {
			return err
		}
	}
	s.olderUsers = append(s.olderUsers, older.Snapshot)
	return nil
}

// HasAcceptedUsers reports whether the person has accepted older users, by the flag or by an answer.
func (s *Session) HasAcceptedUsers() bool { return s.Flags.OlderUsers || len(s.olderUsers) > 0 }

// adviseAnswers returns a refusal of a restore point with this command for each answer, or else err. A step
// leaves that to the command that was typed.
func (c *Call) adviseAnswers(err error) error {
	if c.Parent != nil {
		return err
	}
	if _, isOlder := errors.AsType[*point.OlderUsersError](err); isOlder && c.spec.Uses&Restoring != 0 {
		return fail.Hint(err, hint.F("to restore all the same, and repeat the change in etcd afterwards: {%s %s}",
			c.Again(), AcceptUsersFlag))
	}
	if choice, isChoice := errors.AsType[*ChoiceError](err); isChoice {
		var lines []hint.Text
		for _, a := range choice.Answers {
			lines = append(lines, hint.F("%s:", a.Label), hint.F("  %s", c.commandFor(a)))
		}
		return WithLines(fail.Hint(err, "type one of these"), lines)
	}
	if open, isOpen := errors.AsType[*point.RevokedError](err); isOpen && len(c.points) > 0 {
		return WithLines(fail.Hint(err, "type one of these"), c.answersTo(open))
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
	return WithLines(fail.Hint(err, "type one of these"), slices.Concat(
		[]hint.Text{hint.Plain("to see the changes between them:"), hint.F("  %s", undated.Changes())},
		again("before those changes:", undated.Before), again("after them:", undated.After)))
}

// answersTo returns this command for each point that a revocation leaves to choose.
func (c *Call) answersTo(open *point.RevokedError) (lines []hint.Text) {
	named := func(at point.Point, more ...string) hint.Text {
		return hint.F("  {%s %s}", c.commandFor(Answer{Snapshot: at.ID, Revision: at.Revision}), more)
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
