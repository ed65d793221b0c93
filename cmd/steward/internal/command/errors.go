package command

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"etcd-steward/cmd/internal/session"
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
	if interrupted && !session.IsAnswer(err) {
		say("steward: interrupted" + interruption.ReplaceAllString(": "+sentence(err), ""))
		return fail.Interrupted
	}
	say("steward: " + sentence(err))
	advice := session.AdviceFor(err)
	if !advice.IsZero() {
		say("hint: "+term.Clean(session.LocatePages(advice.String())), advice.Lines()...)
	}
	for _, line := range session.LinesOf(err) {
		say("  "+term.Clean(line.String()), line.Lines()...)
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
