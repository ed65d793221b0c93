package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// AcceptDeletionsFlag is what accepts a restore point at which Kubernetes deletes the data of volumes.
const AcceptDeletionsFlag = "--accept-deletions"

// A ChoiceError says that a restore point loses data which another answer would keep. It passes through ssh.
type ChoiceError struct {
	Cause   string   `json:"cause"`
	Answers []Answer `json:"answers"`
}

func (e *ChoiceError) Error() string { return e.Cause }

// An Answer is a way on. Without a Revision, it keeps the point that was asked for.
type Answer struct {
	Label            string            `json:"label"`
	Snapshot         object.SnapshotID `json:"snapshot,omitempty"`
	Revision         object.Revision   `json:"revision,omitempty"`
	AcceptsDeletions bool              `json:"accepts_deletions,omitempty"`
}

// AnswerAt returns the answer that restores a point. Its snapshot tells the timeline, also to `recover`.
func AnswerAt(label string, at *point.Located) Answer {
	return Answer{Label: label, Snapshot: at.Snapshot.ID, Revision: at.Revision}
}

// Instead returns the answer's point in the place of another.
func (a Answer) Instead(of point.Point) point.Point {
	return point.Point{ID: a.Snapshot, Revision: a.Revision, Without: of.Without}
}

// Flags returns those that give the answer.
func (a Answer) Flags() (words []string) {
	if a.Revision != 0 {
		words = []string{"--to-revision", fmt.Sprint(a.Revision), "--id", string(a.Snapshot)}
	}
	if a.AcceptsDeletions {
		words = append(words, AcceptDeletionsFlag)
	}
	return words
}

// Choose lets a person pick an answer. --yes is none: the refusal then gets this command for each.
func (c *Call) Choose(ctx context.Context, cause string, answers ...Answer) (Answer, error) {
	if !c.Interactive() || c.Flags.Yes {
		return Answer{}, fail.Refused(&ChoiceError{cause, answers}, "repeat the command at a terminal, without --yes")
	}
	c.Note("This needs a decision: %s.", cause)
	if len(answers) == 1 {
		return answers[0], AskYes(ctx, c, "Go on, and "+answers[0].Label+"?")
	}
	for i, a := range answers {
		c.Note("  %d) %s", i+1, a.Label)
	}
	n, err := c.Pick(ctx, "Which one?", 1, len(answers))
	if err != nil {
		return Answer{}, err
	}
	return answers[n-1], nil
}

// Pick returns the number within a range that a person types.
func (c *Call) Pick(ctx context.Context, question string, first, last int) (int, error) {
	word, err := Typed(ctx, c, func() (string, error) {
		return term.Ask(c.Stdin, c.Stderr, fmt.Sprintf("%s [%d-%d]", question, first, last))
	})
	n, _ := strconv.Atoi(word)
	if err == nil && (n < first || n > last) {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was changed"),
			hint.F("answer with a number from %d to %d", first, last))
	}
	return n, err
}

// commandFor returns this command with an answer.
func (c *Call) commandFor(a Answer) hint.Text {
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
	switch {
	case named("to-revision") == nil: // a survivor has no other point, but the plan that follows it has
		return hint.F("{steward restore plan %s %s}", c.Repeat(named("single", "gone", "initial-cluster", "then-grow",
			"map", "ca-key", "skip-check", "server-version", "yes")...), flags)
	case named("id") == nil: // the backup is the argument
		again.Arguments, flags = []string{string(a.Snapshot)}, flags[:2]
	}
	return hint.F("{%s %s}", again.Again(named("id", "to-revision", "to-time", "timeline", "use")...), flags)
}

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
