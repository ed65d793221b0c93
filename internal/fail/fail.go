// Package fail adds an exit code and a hint with the next command to errors. Neither is part of an error's
// text.
package fail

import (
	"context"
	"errors"
	"strings"

	"etcd-steward/internal/hint"
)

// Error adds a code and a hint to a cause.
type Error struct {
	Code Code
	Hint hint.Text // one line, lower case, without "hint:"
	Err  error
}

// Error returns the cause's text alone.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Advice is a hint. One with a command is a [hint.Text].
type Advice interface{ string | hint.Text }

// New wraps err with a code and a hint. It returns nil for nil.
func New[A Advice](code Code, err error, advice A) error {
	if err == nil {
		return nil
	}
	return &Error{Code: code, Hint: hint.F("%s", advice), Err: err}
}

// Hint wraps err with a hint and keeps its exit code. It returns nil for nil.
func Hint[A Advice](err error, advice A) error { return New(ExitCode(err), err, advice) }

// Refused wraps err with the code [Unsafe]: the request would endanger data or quorum.
func Refused[A Advice](err error, advice A) error { return New(Unsafe, err, advice) }

// Mark returns err with the same text, code and hint, and makes [errors.Is] find kind in it.
func Mark(err, kind error) error { return &marked{err, kind} }

type marked struct {
	error
	kind error
}

func (m *marked) Unwrap() []error { return []error{m.error, m.kind} }

// AdviceOf returns the outermost hint in err's chain.
func AdviceOf(err error) hint.Text {
	for {
		e, ok := errors.AsType[*Error](err)
		if !ok {
			return hint.Text{}
		}
		if !e.Hint.IsZero() {
			return e.Hint
		}
		err = e.Err
	}
}

// A Need is an input that a command lacks.
type Need struct {
	Problem string
	// Flag supplies the input, as in "--name". Example is a value that would work, if one is known.
	Flag, Example string
}

// Missing is an error that names all inputs that a command lacks, so that its next run can succeed.
type Missing []Need

// Error returns one line per input.
func (m Missing) Error() string {
	lines := make([]string, len(m))
	for i, need := range m {
		lines[i] = need.Problem
	}
	return strings.Join(lines, "\n")
}

// Code is a process exit code of steward and stewardd.
type Code int

// The exit codes are API: they are documented in the man page and never renumbered.
const (
	OK           Code = 0   // done and verified
	Failed       Code = 1   // tried and failed; nothing is lost
	Usage        Code = 2   // wrong usage: flags, arguments, config
	Wanting      Code = 3   // checked, and something is wrong
	Unsafe       Code = 4   // refused as unsafe
	Interrupted  Code = 130 // by SIGINT, SIGTERM or SIGHUP
	OutputClosed Code = 141 // what a shell shows for SIGPIPE
)

// ExitCode returns the process's exit code after err: that of the outermost [*Error], [Interrupted] for a
// cancelled context, [Failed] for any other error, and [OK] for nil.
func ExitCode(err error) Code {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	if errors.Is(err, context.Canceled) {
		return Interrupted
	}
	return Failed
}
