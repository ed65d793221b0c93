package fail

import (
	"context"
	"errors"
)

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
