package command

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

// Call is one run of a command: its flags and arguments, and its streams.
type Call struct {
	*cli.Context
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Bars draw the progress of work until the next output. Without a terminal, and with -o json, they draw
	// nothing.
	Bars *term.Bars
	// convertsJSON is set if stdout rewrites JSON as YAML.
	convertsJSON bool
	// Inferred has values for flags, by name, that follow from this machine.
	Inferred map[string]string
	// ChosenPoint is the restore point of a command that has no flags for one.
	ChosenPoint *point.Point
	// Configured is the session of a command that has read the configuration.
	Configured *Session
	// StoreFull reports that the store has no space to spare for an entry in the audit log.
	StoreFull bool
}

// String returns the value of a flag, or the one that was inferred for it.
func (c *Call) String(flag string) string { return cmp.Or(c.Inferred[flag], c.Context.String(flag)) }

var errTimeout = errors.New("--timeout has expired")

// Action wraps a command: arguments and -o are checked before it runs, and --timeout bounds it.
func Action(f func(ctx context.Context, c *Call) error) cli.ActionFunc {
	return func(cc *cli.Context) (err error) {
		c := &Call{Context: cc, Stdin: cc.App.Reader, Stdout: cc.App.Writer, Stderr: cc.App.ErrWriter}
		used := Uses[strings.TrimPrefix(c.Command.HelpName, "steward ")]
		switch out := c.String("output"); {
		case out == "table", out == "wide", used&objectFormats != 0 && (out == "name" || out == "yaml"):
			c.Bars = term.NewBars(c.Stderr)
		case out == "yaml":
			converted := yamlout.NewWriter(c.Stdout)
			c.Stdout, c.convertsJSON = converted, true
			defer func() { err = cmp.Or(err, converted.Close()) }()
		case out != "json":
			return c.Usage("-o %s: want table, wide%s, yaml or json", out, used.furtherFormats())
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

// Usage returns an error about wrong flags or arguments.
func (c *Call) Usage(format string, a ...any) error {
	return fail.New(fail.Usage, fmt.Errorf(format, a...), c.Command.HelpName+" --help")
}

// checkArgs compares the number of arguments with the command's ArgsUsage: those in brackets may be missing,
// and the last one may be repeated if it ends with dots.
func checkArgs(c *Call) error {
	want, have := strings.Fields(c.Command.ArgsUsage), c.Args().Slice()
	for _, name := range want[min(len(have), len(want)):] {
		if name[0] != '[' {
			return c.Usage("missing argument: %s", name)
		}
	}
	if len(have) > len(want) && !strings.Contains(c.Command.ArgsUsage, "...") {
		return c.Usage("unexpected argument %q", have[len(want)])
	}
	return nil
}

// JSON reports whether the answer is written as JSON. With -o yaml, stdout converts it.
func (c *Call) JSON() bool { return c.String("output") == "json" || c.convertsJSON }

// Answer writes the result to standard output: v as one JSON document, or a page for people.
func (c *Call) Answer(v any, page func(*term.Page)) error {
	if !c.JSON() {
		return c.PrintTo(c.Stdout, page)
	}
	enc := json.NewEncoder(term.SafeJSON{Writer: c.Stdout})
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// PrintTo writes a page for people.
func (c *Call) PrintTo(w io.Writer, page func(*term.Page)) error {
	p := c.Page()
	page(p)
	c.Bars.Close(true)
	_, err := io.WriteString(w, p.String())
	return err
}

func (c *Call) Page() *term.Page { return &term.Page{Wide: c.String("output") == "wide"} }

// Preview shows the planned changes before a person is asked.
func (c *Call) Preview(page func(*term.Page)) error {
	if c.JSON() {
		return nil
	}
	return c.PrintTo(c.Stderr, page)
}

// Note writes one line for people.
func (c *Call) Note(format string, a ...any) {
	c.Bars.Close(true)
	_, _ = fmt.Fprintf(c.Stderr, "%s\n", term.Clean(locatePages(fmt.Sprintf(format, a...))))
}

// Confirm asks before something is changed. Without a terminal it requires --yes.
func (c *Call) Confirm(ctx context.Context, question string) error {
	if c.Bool("yes") {
		return nil
	}
	if !c.Interactive() {
		hint := "add --yes to proceed"
		if slices.ContainsFunc(c.Command.Flags,
			func(f cli.Flag) bool { return slices.Contains(f.Names(), "dry-run") }) {
			hint += ", or --dry-run to see what would be done"
		}
		return fail.New(fail.Usage, errors.New(
			"refusing to proceed without confirmation: stdin is not a terminal"), hint)
	}
	return AskYes(ctx, c, question)
}

// AskYes asks a person, whatever the flags say.
func AskYes(ctx context.Context, c *Call, question string) error {
	ok, err := Typed(ctx, c, func() (bool, error) { return term.Confirm(c.Stdin, c.Stderr, question) })
	if err == nil && !ok {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was changed"), "")
	}
	return err
}

// Interactive reports whether a person can be asked.
func (c *Call) Interactive() bool {
	return !c.JSON() && term.IsTerminal(c.Stdin) && term.IsTerminal(c.Stderr)
}

// Typed waits for a person's input, or for the end of ctx.
func Typed[T any](ctx context.Context, c *Call, read func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers, restore := make(chan answer, 1), term.SaveModes(c.Stdin)
	// A read from a terminal cannot be interrupted: after Ctrl-C this goroutine ends with the process.
	go func() {
		value, err := read()
		answers <- answer{value, err}
	}()
	select {
	case <-ctx.Done():
		restore()                     // a question for a secret has turned the echo off
		_, _ = fmt.Fprintln(c.Stderr) // ends the line of the question
		return *new(T), ctx.Err()
	case a := <-answers:
		if a.err != nil {
			a.err = fmt.Errorf("read the answer: %w", a.err)
		}
		return a.value, a.err
	}
}

// Hostname returns this machine's name; "" if it has none.
func Hostname() string {
	h, _ := os.Hostname()
	return h
}
