package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/internal/fail"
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

// Answer writes the result to standard output: v as one JSON document, or a page for people.
func (c *Call) Answer(v any, page func(*term.Page)) error {
	if !c.JSON() {
		return c.PrintTo(c.Stdout, page)
	}
	c.Bars.Close(true)
	enc := json.NewEncoder(term.SafeJSON{Writer: c.Stdout})
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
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

// Preview shows the planned changes before a person is asked.
func (c *Call) Preview(page func(*term.Page)) error {
	if c.JSON() {
		return nil
	}
	return c.PrintTo(c.Stderr, page)
}

// Note writes one line for people.
func (c *Call) Note(format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	values := c.completeValues(a)
	c.Bars.Close(true)
	line := term.Clean(locatePages(fmt.Sprintf(format, values...)))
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

// Typed waits for a person's input, or for the end of ctx.
func Typed[T any](ctx context.Context, c *Call, read func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	c.Bars.Close(true)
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
