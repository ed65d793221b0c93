package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/point"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/internal/term/yamlout"
)

// call is one run of a command: its flags and arguments, and its streams.
type call struct {
	*cli.Context
	stdin          io.Reader
	stdout, stderr io.Writer
	// bars draw the progress of work until the next output. Without a terminal, and with -o json, they draw
	// nothing.
	bars *term.Bars
	// convertsJSON is set if stdout rewrites JSON as YAML.
	convertsJSON bool
	// inferred has values for flags, by name, that follow from this machine.
	inferred map[string]string
	// chosenPoint is the restore point of a command that has no flags for one.
	chosenPoint *point.Point
	// configured is the session of a command that has read the configuration.
	configured *session
	// storeFull reports that the store has no space to spare for an entry in the audit log.
	storeFull bool
}

// String returns the value of a flag, or the one that was inferred for it.
func (c *call) String(flag string) string { return cmp.Or(c.inferred[flag], c.Context.String(flag)) }

var errTimeout = errors.New("--timeout has expired")

// action wraps a command: arguments and -o are checked before it runs, and --timeout bounds it.
func action(f func(ctx context.Context, c *call) error) cli.ActionFunc {
	return func(cc *cli.Context) (err error) {
		c := &call{Context: cc, stdin: cc.App.Reader, stdout: cc.App.Writer, stderr: cc.App.ErrWriter}
		used := uses[strings.TrimPrefix(c.Command.HelpName, "steward ")]
		switch out := c.String("output"); {
		case out == "table", out == "wide", used&objectFormats != 0 && (out == "name" || out == "yaml"):
			c.bars = term.NewBars(c.stderr)
		case out == "yaml":
			converted := yamlout.NewWriter(c.stdout)
			c.stdout, c.convertsJSON = converted, true
			defer func() { err = cmp.Or(err, converted.Close()) }()
		case out != "json":
			return c.usage("-o %s: want table, wide%s, yaml or json", out, used.furtherFormats())
		}
		if err := checkArgs(c); err != nil {
			return err
		}
		ctx := cc.Context
		if d := c.Duration("timeout"); d > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, d, errTimeout)
			defer cancel()
		}
		err = errors.New("crashed") // what the audit log gets after a panic
		defer func(started time.Time) { recordRun(c, started, err) }(time.Now())
		err = f(ctx, c)
		if err != nil && errors.Is(context.Cause(ctx), errTimeout) && !errors.Is(err, errAnswered) {
			return fail.New(fail.Failed, fmt.Errorf("not finished within --timeout %v: %w",
				c.Duration("timeout"), err), "allow more time with --timeout")
		}
		return err
	}
}

// usage returns an error about wrong flags or arguments.
func (c *call) usage(format string, a ...any) error {
	return fail.New(fail.Usage, fmt.Errorf(format, a...), c.Command.HelpName+" --help")
}

// checkArgs compares the number of arguments with the command's ArgsUsage: those in brackets may be missing,
// and the last one may be repeated if it ends with dots.
func checkArgs(c *call) error {
	want, have := strings.Fields(c.Command.ArgsUsage), c.Args().Slice()
	for _, name := range want[min(len(have), len(want)):] {
		if name[0] != '[' {
			return c.usage("missing argument: %s", name)
		}
	}
	if len(have) > len(want) && !strings.Contains(c.Command.ArgsUsage, "...") {
		return c.usage("unexpected argument %q", have[len(want)])
	}
	return nil
}

// json reports whether the answer is written as JSON. With -o yaml, stdout converts it.
func (c *call) json() bool { return c.String("output") == "json" || c.convertsJSON }

// answer writes the result to standard output: v as one JSON document, or a page for people.
func (c *call) answer(v any, page func(*term.Page)) error {
	if !c.json() {
		return c.printTo(c.stdout, page)
	}
	enc := json.NewEncoder(term.SafeJSON{Writer: c.stdout})
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// printTo writes a page for people.
func (c *call) printTo(w io.Writer, page func(*term.Page)) error {
	p := c.page()
	page(p)
	c.bars.Close(true)
	_, err := io.WriteString(w, p.String())
	return err
}

func (c *call) page() *term.Page { return &term.Page{Wide: c.String("output") == "wide"} }

// preview shows the planned changes before a person is asked.
func (c *call) preview(page func(*term.Page)) error {
	if c.json() {
		return nil
	}
	return c.printTo(c.stderr, page)
}

// note writes one line for people.
func (c *call) note(format string, a ...any) {
	c.bars.Close(true)
	_, _ = fmt.Fprintf(c.stderr, "%s\n", term.Clean(locatePages(fmt.Sprintf(format, a...))))
}

// confirm asks before something is changed. Without a terminal it requires --yes.
func (c *call) confirm(ctx context.Context, question string) error {
	if c.Bool("yes") {
		return nil
	}
	if !c.interactive() {
		hint := "add --yes to proceed"
		if slices.ContainsFunc(c.Command.Flags,
			func(f cli.Flag) bool { return slices.Contains(f.Names(), "dry-run") }) {
			hint += ", or --dry-run to see what would be done"
		}
		return fail.New(fail.Usage, errors.New(
			"refusing to proceed without confirmation: stdin is not a terminal"), hint)
	}
	return askYes(ctx, c, question)
}

// askYes asks a person, whatever the flags say.
func askYes(ctx context.Context, c *call, question string) error {
	ok, err := typed(ctx, c, func() (bool, error) { return term.Confirm(c.stdin, c.stderr, question) })
	if err == nil && !ok {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was changed"), "")
	}
	return err
}

// interactive reports whether a person can be asked.
func (c *call) interactive() bool {
	return !c.json() && term.IsTerminal(c.stdin) && term.IsTerminal(c.stderr)
}

// typed waits for a person's input, or for the end of ctx.
func typed[T any](ctx context.Context, c *call, read func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers, restore := make(chan answer, 1), term.SaveModes(c.stdin)
	// A read from a terminal cannot be interrupted: after Ctrl-C this goroutine ends with the process.
	go func() {
		value, err := read()
		answers <- answer{value, err}
	}()
	select {
	case <-ctx.Done():
		restore()                     // a question for a secret has turned the echo off
		_, _ = fmt.Fprintln(c.stderr) // ends the line of the question
		return *new(T), ctx.Err()
	case a := <-answers:
		if a.err != nil {
			a.err = fmt.Errorf("read the answer: %w", a.err)
		}
		return a.value, a.err
	}
}

// hostname returns this machine's name; "" if it has none.
func hostname() string {
	h, _ := os.Hostname()
	return h
}
