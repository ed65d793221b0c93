package command

import (
	"context"
	"io"
	"os"
	"slices"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// Call is one run of a command: its session, with the flags and arguments that are the command's own.
type Call struct {
	*session.Session
	Arguments []string

	tree *Tree
	spec *Spec
	help helpLevel
	// points are those that the command has parsed.
	points []typedPoint
}

// Arg returns an argument; "" if it is missing.
func (c *Call) Arg(i int) string {
	if i >= len(c.Arguments) {
		return ""
	}
	return c.Arguments[i]
}

// Print writes a text of the program's own to standard output, whatever -o says.
func (c *Call) Print(text string) error {
	_, err := io.WriteString(c.tree.base.Stdout, text)
	return err
}

// ReadFile returns the text of the file that a flag names, or of standard input.
func (c *Call) ReadFile(ctx context.Context, flag *string, limit int64) (string, error) {
	raw, err := input.ReadArgument(ctx, *flag, c.Stdin, limit)
	if err != nil {
		return "", c.Usage("%s: %w", c.FlagName(flag), err)
	}
	return string(input.Text(raw)), nil
}

// flagOf returns the flag that fills a variable; nil if this command has none.
func (c *Call) flagOf(v Variable) *Flag {
	for _, f := range c.spec.accepted {
		if f.variable == v {
			return f
		}
	}
	return nil
}

// namesOf leaves out the flags that this command lacks.
func (c *Call) namesOf(flags []Variable) (names []string) {
	for _, v := range flags {
		if f := c.flagOf(v); f != nil {
			names = append(names, f.Name())
		}
	}
	return names
}

// record adds a flag to the session's line, with the value that its variable has.
func (c *Call) record(f *Flag) {
	values := []string{f.value.String()}
	if items, isList := f.variable.(*[]string); isList {
		values = slices.Clone(*items)
	}
	c.Line = c.Line.With(session.Flag{
		Name: f.Name(), Values: values, IsSwitch: f.Placeholder() == "", Field: f.field, IsShared: f.groups != 0,
	})
}

// recordVariable lets the environment stand in for a setting that was not typed.
func (c *Call) recordVariable(f *Flag) {
	if value := os.Getenv(f.env); value != "" && f.isSetting {
		c.Line = c.Line.With(session.Flag{
			Name: f.Name(), Values: []string{value}, Field: f.field, Variable: f.env, IsShared: true,
		})
	}
}

// Given reports whether one of the flags was typed, with whatever value.
func (c *Call) Given(flags ...Variable) bool {
	return slices.ContainsFunc(c.namesOf(flags), c.Line.Has)
}

// FlagName returns a flag as it is typed, as in "--store"; "" if this command lacks it.
func (c *Call) FlagName(v Variable) string {
	if f := c.flagOf(v); f != nil {
		return "--" + f.Name()
	}
	return ""
}

// Give continues as if a flag had been typed.
func (c *Call) Give(v *string, value string) {
	*v = value
	c.record(c.flagOf(v))
}

// Revise continues as if a list had been typed with other items, or not at all.
func (c *Call) Revise(list *[]string, items []string) {
	f := c.flagOf(list)
	if *list = items; len(items) == 0 {
		c.Line = c.Line.Without(f.Name())
	}
	c.record(f)
}

// Repeat is [session.Session.Retype] for the flags that fill some variables.
func (c *Call) Repeat(flags ...Variable) []string { return c.Retype(c.namesOf(flags)...) }

// RepeatEach is Repeat with a flag for each item of a list.
func (c *Call) RepeatEach(flags ...Variable) []string { return c.RetypeEach(c.namesOf(flags)...) }

// RepeatAll is Repeat for all flags but some, for a command that a person types later.
func (c *Call) RepeatAll(except ...Variable) []string { return c.RetypeAll(c.namesOf(except)...) }

// Again returns the command that repeats this run, without some flags.
func (c *Call) Again(except ...Variable) hint.Text { return c.Rerun(c.namesOf(except)...) }
