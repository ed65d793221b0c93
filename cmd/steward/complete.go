package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/probe"
)

// plainName matches the names from the store and from etcd that are offered. Neither a shell nor a terminal
// interprets any of their characters, and they cannot be taken for a flag.
var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

// outputFormat finds the formats in the help of --output.
var outputFormat = regexp.MustCompile(`\b(table|wide|name|yaml|json)\b`)

// completeCommand is what the completion scripts run. The last word is the one under the cursor.
func completeCommand() *cli.Command {
	return &cli.Command{
		Name: command.CompleteName, Usage: "print the completions of a command line", ArgsUsage: "-- WORD...",
		Hidden: true,
		Action: func(c *cli.Context) error {
			for _, word := range completions(c.Context, c.Args().Slice()) {
				if _, err := fmt.Fprintln(c.App.Writer, word); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// completions returns the words that can replace the last one. It never runs the command that was typed.
func completions(ctx context.Context, words []string) (found []string) {
	if len(words) == 0 {
		return nil
	}
	var before []string
	for _, word := range words[:len(words)-1] {
		before = append(before, unquoted(word))
	}
	l, ok := readLine(newApp(strings.NewReader(""), io.Discard, io.Discard), before)
	if !ok {
		return nil
	}
	word, prefix := words[len(words)-1], ""
	isFlag := strings.HasPrefix(word, "-") && !l.ended && l.open == ""
	if name, value, ok := strings.Cut(word, "="); ok && isFlag {
		l.open, word, prefix = strings.TrimLeft(name, "-"), value, name+"="
	}
	var candidates []string
	switch {
	case l.open != "":
		candidates = l.flagValues(ctx)
	case isFlag:
		candidates = l.flagNames()
	case len(l.commands) > 0:
		candidates = l.commandNames()
	default:
		candidates = l.argumentValues(ctx)
	}
	for _, c := range candidates {
		if strings.HasPrefix(c, word) && !slices.Contains(l.args, c) && len(found) < command.MaxCandidates {
			found = append(found, prefix+c)
		}
	}
	return found
}

// unquoted returns a word as the shell would pass it, for the simple cases: quotes around it, or ~/.
func unquoted(word string) string {
	if rest, ok := strings.CutPrefix(word, "~/"); ok {
		return os.Getenv("HOME") + "/" + rest
	}
	return strings.Trim(word, `'"`)
}

// flagValues returns the values of the flag that waits for one.
func (l *typedLine) flagValues(ctx context.Context) []string {
	usage := l.flagUsage(l.open)
	switch name := placeholderOf(usage); {
	case l.open == "output", l.open == "o":
		return outputFormat.FindAllString(usage, -1)
	case name == "BACKUP":
		return append(l.lookUp(ctx, "backup", backupNames), "newest")
	case name == "MEMBER", name == "MEMBERS", l.open == "member":
		return l.lookUp(ctx, "member", memberNames)
	}
	return nil
}

// argumentValues returns the values of the next argument.
func (l *typedLine) argumentValues(ctx context.Context) (values []string) {
	usage := l.nextArgument()
	switch placeholderOf(usage) {
	case "ID":
		values = l.lookUp(ctx, "backup", backupNames)
	case "MEMBER":
		values = l.lookUp(ctx, "member", memberNames)
	case "PLAN":
		values = l.lookUp(ctx, "plan", planNames)
	}
	if strings.Contains(usage, "|newest") {
		values = append(values, "newest")
	}
	return values
}

// lookUp runs names in place of `steward GROUP list`, with the line's global flags. It returns the plain
// names, and nothing after an error or after completeTimeout.
func (l *typedLine) lookUp(ctx context.Context, group string,
	names func(context.Context, *command.Session) ([]string, error),
) []string {
	app := newApp(strings.NewReader(""), io.Discard, io.Discard)
	var found []string
	command.Find(command.Find(app.Commands, group).Subcommands, "list").Action = command.Configured(
		func(ctx context.Context, s *command.Session) (err error) {
			found, err = names(ctx, s)
			return err
		})
	args := slices.Concat([]string{"steward", group, "list"}, l.global,
		[]string{"--output=json", "--timeout=" + command.CompleteTimeout.String()})
	ctx, cancel := context.WithTimeout(ctx, command.CompleteTimeout)
	defer cancel()
	done := make(chan error, 1)
	// A read from a dead mount cannot be interrupted: this goroutine then ends with the process.
	go func() { done <- app.RunContext(ctx, args) }()
	select {
	case err := <-done:
		if err == nil {
			return slices.DeleteFunc(found, func(name string) bool { return !plainName.MatchString(name) })
		}
	case <-ctx.Done():
	}
	return nil
}

// backupNames returns the IDs of the backups, newest first.
func backupNames(ctx context.Context, s *command.Session) (ids []string, err error) {
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, b := range slices.Backward(catalog.Backups()) {
		ids = append(ids, string(b.ID))
	}
	return ids, nil
}

// memberNames returns the names of the members, and the IDs of those without a plain name.
func memberNames(ctx context.Context, s *command.Session) (names []string, err error) {
	access, err := s.ReadAccess()
	if err != nil {
		return nil, err
	}
	// The dead member is often the one to be named, so the survey ends in time to report the others' answers.
	ctx, cancel := context.WithTimeout(ctx, command.CompleteTimeout*3/4)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil {
		return nil, err
	}
	for _, m := range v.Agreed().Members {
		names = append(names, cmp.Or(plainName.FindString(m.Name), fmt.Sprintf("%016x", m.ID)))
	}
	return names, nil
}

// planNames returns the IDs of the plans, the open one first.
func planNames(ctx context.Context, s *command.Session) (ids []string, err error) {
	all, err := openPlans(ctx, s)
	if err != nil {
		return nil, err
	}
	listed, err := all.store.List(ctx)
	for _, p := range listed {
		ids = append(ids, p.ID)
	}
	return ids, err
}
