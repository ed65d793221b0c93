package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

// Explain prints an error and the next command to type, and returns the exit code.
func Explain(w io.Writer, err error, interrupted bool) fail.Code {
	if interrupted && !errors.Is(err, errAnswered) {
		what := ": " + Sentence(err)
		if err == context.Canceled { //nolint:errorlint // alone it adds nothing
			what = ""
		}
		_, _ = fmt.Fprintf(w, "steward: interrupted%s\n", what)
		return fail.Interrupted
	}
	_, _ = fmt.Fprintf(w, "steward: %s\n", Sentence(err))
	if hint := HintFor(err); hint != "" {
		_, _ = fmt.Fprintf(w, "hint: %s\n", term.Clean(locatePages(hint)))
	}
	if long, ok := errors.AsType[*longHintError](err); ok {
		for _, line := range long.lines {
			_, _ = fmt.Fprintf(w, "  %s\n", term.Clean(line))
		}
	}
	return fail.ExitCode(err)
}

// Sentence returns an error's text, safe for a terminal. Problems of a configuration have a line each.
func Sentence(err error) string {
	lines := strings.Split(err.Error(), "\n")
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
func Wanting(hint, format string, a ...any) error {
	return fail.New(fail.Wanting, Answered(fmt.Errorf(format, a...)), hint)
}

// HintFor returns the hint that an error carries, or one for its kind.
func HintFor(err error) string {
	if hint := fail.HintOf(err); hint != "" {
		return hint
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "allow more time with --timeout; --timeout 0 never gives up"
	}
	if ps := config.Problems(nil); errors.As(err, &ps) {
		return "correct it; `steward config show` shows the effective values and their sources"
	}
	if errors.Is(err, sealed.ErrNewerFormat) {
		return "install the newest version that any master has: steward version"
	}
	return store.HintFor(err)
}
