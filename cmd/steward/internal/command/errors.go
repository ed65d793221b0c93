package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// explain prints an error and the next command to type, and returns the exit code.
func explain(w io.Writer, err error, interrupted bool) fail.Code {
	say := func(line string, commands ...string) {
		commands = append(commands, hint.Plain(line).Whole()...)
		_, _ = fmt.Fprintln(w, term.Fit(w, line, commands...))
	}
	if interrupted && !errors.Is(err, errAnswered) {
		say("steward: interrupted" + interruption.ReplaceAllString(": "+sentence(err), ""))
		return fail.Interrupted
	}
	say("steward: " + sentence(err))
	advice := AdviceFor(err)
	if !advice.IsZero() {
		say("hint: "+term.Clean(locatePages(advice.String())), advice.Lines()...)
	}
	if long, ok := errors.AsType[*longHintError](err); ok {
		for _, line := range long.lines {
			say("  "+term.Clean(line.String()), line.Lines()...)
		}
	}
	return fail.ExitCode(err)
}

// interruption matches the clauses of an error that only repeat that the command was interrupted: the store's
// word, Go's, and the name of the signal.
var interruption = regexp.MustCompile(`: (interrupted|context canceled|\w+ signal received)\b`)

// sentence returns an error's text, safe for a terminal. Problems of a configuration have a line each.
func sentence(err error) string {
	lines := strings.Split(input.HideKeys(err.Error()), "\n")
	for i, line := range lines {
		lines[i] = term.Clean(line)
	}
	return strings.Join(lines, "\n  ")
}

// errAnswered marks an error that is the result of a check, not a failure to check.
var errAnswered = errors.New("answered")

type answer struct{ error }

func (a *answer) Unwrap() []error { return []error{a.error, errAnswered} }

// Answered marks an error as the result of a check.
func Answered(err error) error { return &answer{err} }

// Wanting is the result of a check that has found something: exit code 3.
func Wanting[A fail.Advice](advice A, format string, a ...any) error {
	return fail.New(fail.Wanting, Answered(fmt.Errorf(format, a...)), advice)
}

// WithLines returns an error whose hint is followed by further lines.
func WithLines(err error, lines []hint.Text) error { return &longHintError{err, lines} }

// AdviceFor returns the hint that an error carries, or one for its kind.
func AdviceFor(err error) hint.Text {
	if advice := fail.AdviceOf(err); !advice.IsZero() {
		return advice
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return hint.Plain("allow more time with --timeout; --timeout 0 never gives up")
	}
	if ps := config.Problems(nil); errors.As(err, &ps) {
		return hint.Plain("correct it; docs/reference/configuration.md describes every setting")
	}
	if errors.Is(err, object.ErrNewerFormat) {
		return hint.F("install the newest version that any master has: {steward version}")
	}
	return hint.Parse(store.HintFor(err))
}

// HintFor is AdviceFor as a string, to whose commands no flags can be added any more.
func HintFor(err error) string { return AdviceFor(err).String() }
