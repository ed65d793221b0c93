package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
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
func (s *Session) Choose(ctx context.Context, cause string, answers ...Answer) (Answer, error) {
	if !s.Interactive() || s.Flags.Yes {
		return Answer{}, fail.Refused(&ChoiceError{cause, answers}, "repeat the command at a terminal, without --yes")
	}
	s.Note("This needs a decision: %s.", cause)
	if len(answers) == 1 {
		return answers[0], AskYes(ctx, s, "Go on, and "+answers[0].Label+"?")
	}
	for i, a := range answers {
		s.Note("  %d) %s", i+1, a.Label)
	}
	n, err := s.Pick(ctx, "Which one?", 1, len(answers))
	if err != nil {
		return Answer{}, err
	}
	return answers[n-1], nil
}

// Pick returns the number within a range that a person types.
func (s *Session) Pick(ctx context.Context, question string, first, last int) (int, error) {
	word, err := Typed(ctx, s, func() (string, error) {
		return term.Ask(s.Stdin, s.Stderr, fmt.Sprintf("%s [%d-%d]", question, first, last))
	})
	n, _ := strconv.Atoi(word)
	if err == nil && (n < first || n > last) {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was changed"),
			hint.F("answer with a number from %d to %d", first, last))
	}
	return n, err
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
		if err := AskYes(ctx, s, "Go on with the older users, and repeat the change in etcd afterwards?"); err != nil {
			return err
		}
	}
	s.olderUsers = append(s.olderUsers, older.Snapshot)
	return nil
}

// HasAcceptedUsers reports whether the person has accepted older users, by the flag or by an answer.
func (s *Session) HasAcceptedUsers() bool { return s.Flags.OlderUsers || len(s.olderUsers) > 0 }

// Confirm asks before something is changed. Without a terminal it requires --yes.
func (s *Session) Confirm(ctx context.Context, question string) error {
	if s.Flags.Yes || s.Person.HasAgreed {
		return nil
	}
	if !s.Interactive() {
		hint := "add --yes to proceed"
		if s.Accepts("dry-run") {
			hint += ", or --dry-run to see what would be done"
		}
		return fail.New(fail.Usage, errors.New(
			"refusing to proceed without confirmation: stdin is not a terminal"), hint)
	}
	return AskYes(ctx, s, question)
}

// Decide is Confirm for a question that nobody can have answered in advance, since only now is it known.
func (s *Session) Decide(ctx context.Context, question string) error {
	asking := *s
	asking.Person.HasAgreed = false
	return asking.Confirm(ctx, question)
}

// AskYes asks a person, whatever the flags say.
func AskYes(ctx context.Context, s *Session, question string) error {
	ok, err := Typed(ctx, s, func() (bool, error) { return term.Confirm(s.Stdin, s.Stderr, question) })
	if err == nil && !ok {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was changed"), "")
	}
	return err
}

// Interactive reports whether a person can be asked.
func (s *Session) Interactive() bool {
	atTerminal := term.IsTerminal(s.Stdin) && term.IsTerminal(s.Stderr)
	return !s.JSON() && (atTerminal || s.Person.IsRemote)
}

// Typed waits for a person's input, or for the end of ctx.
func Typed[T any](ctx context.Context, s *Session, read func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	s.noteUnshown() // nobody decides without them
	s.Bars.Close(true)
	answers, restore := make(chan answer, 1), term.SaveModes(s.Stdin)
	wasTerminal := term.IsTerminal(s.Stdin)
	// A read from a terminal cannot be interrupted: after Ctrl-C this goroutine ends with the process.
	go func() {
		value, err := read()
		answers <- answer{value, err}
	}()
	select {
	case <-ctx.Done():
		restore()                     // a question for a secret has turned the echo off
		_, _ = fmt.Fprintln(s.Stderr) // ends the line of the question
		return *new(T), ctx.Err()
	case a := <-answers:
		if wasTerminal && !term.IsTerminal(s.Stdin) { // its end of input must not choose a default
			return *new(T), fmt.Errorf("the terminal was closed: %w", context.Canceled)
		}
		if a.err != nil {
			a.err = fmt.Errorf("read the answer: %w", a.err)
		}
		return a.value, a.err
	}
}
