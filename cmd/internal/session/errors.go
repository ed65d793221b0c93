package session

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// errAnswered marks an error that is the result of a check, not a failure to check.
var errAnswered = errors.New("answered")

type answer struct{ error }

func (a *answer) Unwrap() []error { return []error{a.error, errAnswered} }

// IsAnswer reports whether an error is the result of a check.
func IsAnswer(err error) bool { return errors.Is(err, errAnswered) }

// Answered marks an error as the result of a check.
func Answered(err error) error { return &answer{err} }

// Wanting is the result of a check that has found something: exit code 3.
func Wanting[A fail.Advice](advice A, format string, a ...any) error {
	return fail.New(fail.Wanting, Answered(fmt.Errorf(format, a...)), advice)
}

// WithLines returns an error whose hint is followed by further lines.
func WithLines(err error, lines []hint.Text) error { return &longHintError{err, lines} }

// LinesOf returns the lines that follow an error's hint.
func LinesOf(err error) []hint.Text {
	if long, ok := errors.AsType[*longHintError](err); ok {
		return long.lines
	}
	return nil
}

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
	return store.HintFor(err)
}
