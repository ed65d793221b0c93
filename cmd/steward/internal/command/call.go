package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// Call is one run of a command: its flags and arguments, and its streams.
type Call struct {
	Env
	Flags     *Shared
	Arguments []string
	// Target overrides --etcd and --cluster with what follows from this machine or from a plan.
	Target Target
	// Bars draw the progress of work until the next output. Without a terminal they draw nothing, and with
	// -o json only after ShowProgress.
	Bars *term.Bars
	// convertsJSON is set if stdout rewrites JSON as YAML.
	convertsJSON bool
	// Configured is the session of a command that has read the configuration.
	Configured *Session
	// StoreFull reports that the store has no space to spare for an entry in the audit log.
	StoreFull bool

	tree  *Tree
	spec  *Spec
	help  helpLevel
	given map[*Flag]bool

	clusterOfEtcd string // see config.Config.Selected
	// selector is a flag with its value that hints need, although nobody has typed it.
	selector []string
	// points are those that the command has parsed.
	points []typedPoint
	// footnotes are printed after the answer.
	footnotes []string
	warnings  *ledger
}

// Target names an etcd of this machine, and its cluster. Either may be empty.
type Target struct{ Etcd, Cluster string }

// Arg returns an argument; "" if it is missing.
func (c *Call) Arg(i int) string {
	if i >= len(c.Arguments) {
		return ""
	}
	return c.Arguments[i]
}

// Usage returns an error about wrong flags or arguments.
func (c *Call) Usage(format string, a ...any) error {
	return fail.New(fail.Usage, fmt.Errorf(format, a...), c.spec.helpCommand())
}

// JSON reports whether the answer is written as JSON. With -o yaml, stdout converts it.
func (c *Call) JSON() bool { return c.Flags.Output == "json" || c.convertsJSON }

// IsWide reports whether the user has asked for what is routine, too.
func (c *Call) IsWide() bool { return c.Flags.Output == "wide" }

// Answer writes the result to standard output: v as one JSON document, or a page for people. Either comes
// with the warnings of a plan that was not shown.
func (c *Call) Answer(v any, page func(*term.Page)) error {
	if !c.JSON() {
		return c.PrintTo(c.Stdout, func(p *term.Page) {
			page(p)
			c.noteUnshown() // before the page, which ends with the next step
		})
	}
	c.collectWarnings(page)
	c.Bars.Close(true)
	return c.answerJSON(v)
}

// Print writes a text of the program's own to standard output, whatever -o says.
func (c *Call) Print(text string) error {
	_, err := io.WriteString(c.tree.env.Stdout, text)
	return err
}

// PrintTo writes a page for people.
func (c *Call) PrintTo(w io.Writer, page func(*term.Page)) error {
	p := c.Page()
	p.Width = term.Width(w)
	p.IsNew = func(text string) bool { return c.warnings.add(text, w != io.Discard) }
	page(p)
	c.Bars.Close(true)
	text := p.String()
	if p.Width > 0 {
		text = locatePages(text)
	}
	_, err := io.WriteString(w, text)
	return err
}

// Page returns an empty page.
func (c *Call) Page() *term.Page {
	return &term.Page{Wide: c.IsWide(), Rewrite: c.completeValues, Whole: commandsIn}
}

// Preview shows the planned changes before a person is asked. With -o json, the answer gets their warnings.
func (c *Call) Preview(page func(*term.Page)) error { return c.PreviewIf(true, page) }

// PreviewUnlessYes is Preview for a plan that the answer repeats.
func (c *Call) PreviewUnlessYes(page func(*term.Page)) error { return c.PreviewIf(!c.Flags.Yes, page) }

// PreviewIf is the only way to skip a plan: its warnings are then part of the answer.
func (c *Call) PreviewIf(wanted bool, page func(*term.Page)) error {
	if !wanted || c.JSON() {
		c.collectWarnings(page)
		return nil
	}
	return c.PrintTo(c.Stderr, page)
}

// Note writes one line for people. A [term.Warning] is treated as by Warn.
func (c *Call) Note(format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	if w, ok := term.WarningIn(a); ok {
		c.warn(w.Label, w.Format, w.Values...)
		return
	}
	values := c.completeValues(a)
	c.printLine(fmt.Sprintf(format, values...), values)
}

func (c *Call) printLine(line string, values []any) {
	c.Bars.Close(true)
	line = term.Clean(locatePages(line))
	_, _ = fmt.Fprintln(c.Stderr, term.Fit(c.Stderr, line, commandsIn(line, values)...))
}

// Confirm asks before something is changed. Without a terminal it requires --yes.
func (c *Call) Confirm(ctx context.Context, question string) error {
	if c.Flags.Yes || (c.Parent != nil && c.Parent.Agreed) {
		return nil
	}
	if !c.Interactive() {
		hint := "add --yes to proceed"
		if c.spec.Uses&DryRun != 0 {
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
	atTerminal := term.IsTerminal(c.Stdin) && term.IsTerminal(c.Stderr)
	return !c.JSON() && (atTerminal || c.isRelayed())
}

func (c *Call) isRelayed() bool { return c.Parent != nil && c.Parent.Relayed }

// ReadFile returns the text of the file that a flag names, or of standard input.
func (c *Call) ReadFile(ctx context.Context, flag *string, limit int64) (string, error) {
	raw, err := input.ReadArgument(ctx, *flag, c.Stdin, limit)
	if err != nil {
		return "", c.Usage("%s: %w", c.FlagName(flag), err)
	}
	return string(input.Text(raw)), nil
}

// Typed waits for a person's input, or for the end of ctx.
func Typed[T any](ctx context.Context, c *Call, read func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	c.noteUnshown() // nobody decides without them
	c.Bars.Close(true)
	answers, restore := make(chan answer, 1), term.SaveModes(c.Stdin)
	wasTerminal := term.IsTerminal(c.Stdin)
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
		if wasTerminal && !term.IsTerminal(c.Stdin) { // its end of input must not choose a default
			return *new(T), fmt.Errorf("the terminal was closed: %w", context.Canceled)
		}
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
