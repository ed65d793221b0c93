// Command steward backs up etcd clusters, verifies and restores the backups, and changes members. People type
// it, so every failure is one sentence and, where there is one, the next command to type. It keeps no state:
// the repository does.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

func main() { os.Exit(int(run(os.Args, os.Stdin, os.Stdout, os.Stderr))) }

// run is main with its streams as arguments. It returns the exit code.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) fail.Code {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// The first signal requests an orderly end. The second one kills.
	defer context.AfterFunc(ctx, stop)()

	app := newApp(stdin, stdout, stderr)
	args, err := arrange(app, args)
	if err == nil {
		err = app.RunContext(ctx, args)
	}
	if err == nil {
		return fail.OK
	}
	return explain(stderr, err, ctx.Err() != nil)
}

// explain prints an error and the next command to type, and returns the exit code.
func explain(w io.Writer, err error, interrupted bool) fail.Code {
	if interrupted && !errors.Is(err, errAnswered) {
		what := ": " + sentence(err)
		if err == context.Canceled { //nolint:errorlint // alone it adds nothing
			what = ""
		}
		_, _ = fmt.Fprintf(w, "steward: interrupted%s\n", what)
		return fail.Interrupted
	}
	_, _ = fmt.Fprintf(w, "steward: %s\n", sentence(err))
	if hint := hintFor(err); hint != "" {
		_, _ = fmt.Fprintf(w, "hint: %s\n", term.Clean(locatePages(hint)))
	}
	if long, ok := errors.AsType[*longHintError](err); ok {
		for _, line := range long.lines {
			_, _ = fmt.Fprintf(w, "  %s\n", term.Clean(line))
		}
	}
	return fail.ExitCode(err)
}

// sentence returns an error's text, safe for a terminal. Problems of a configuration have a line each.
func sentence(err error) string {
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

// answered marks an error as the result of a check.
func answered(err error) error { return &answer{err} }

// wanting is the result of a check that has found something: exit code 3.
func wanting(hint, format string, a ...any) error {
	return fail.New(fail.Wanting, answered(fmt.Errorf(format, a...)), hint)
}

// hintFor returns the hint that an error carries, or one for its kind.
func hintFor(err error) string {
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
