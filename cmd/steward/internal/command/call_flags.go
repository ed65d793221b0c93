package command

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// flagOf returns the flag that fills a variable; nil if this command has none.
func (c *Call) flagOf(v Variable) *Flag {
	for _, f := range c.spec.accepted {
		if f.variable == v {
			return f
		}
	}
	return nil
}

// Given reports whether one of the flags was typed, with whatever value.
func (c *Call) Given(flags ...Variable) bool {
	return slices.ContainsFunc(flags, func(v Variable) bool { return c.given[c.flagOf(v)] })
}

// FlagName returns a flag as it is typed, as in "--store"; "" if this command lacks it.
func (c *Call) FlagName(v Variable) string {
	if f := c.flagOf(v); f != nil {
		return "--" + f.Name()
	}
	return ""
}

// Give continues as if a flag had been typed. The configuration has to be resolved again.
func (c *Call) Give(v Variable, value string) error {
	f := c.flagOf(v)
	if f == nil {
		return errors.New("the command has no such flag")
	}
	if err := f.value.Set(value); err != nil {
		return err
	}
	c.given = maps.Clone(c.given) // an abandoned request to a silent store may still read it
	c.given[f] = true
	return nil
}

// Withdraw takes back a text that was given. The configuration has to be resolved again.
func (c *Call) Withdraw(text *string) {
	*text = ""
	c.given = maps.Clone(c.given)
	delete(c.given, c.flagOf(text))
}

// GivenOrEnv returns a flag's value as text, or that of its environment variable; "" if neither is set.
func (c *Call) GivenOrEnv(v Variable) string {
	switch f := c.flagOf(v); {
	case f == nil:
		return ""
	case c.given[f]:
		return f.value.String()
	default:
		return os.Getenv(f.env)
	}
}

// Repeat returns the words that repeat those of the flags that were given. A list is one word.
func (c *Call) Repeat(flags ...Variable) (words []string) {
	for _, v := range flags {
		if f := c.flagOf(v); c.given[f] {
			words = append(words, c.spell(f, f.value.String())...)
		}
	}
	return words
}

// RepeatEach is Repeat with a flag for each item of a list.
func (c *Call) RepeatEach(flags ...Variable) (words []string) {
	for _, v := range flags {
		items, isList := v.(*[]string)
		if !isList || !c.Given(v) {
			words = append(words, c.Repeat(v)...)
			continue
		}
		for _, item := range *items {
			words = append(words, c.spell(c.flagOf(v), item)...)
		}
	}
	return words
}

// RepeatAll is Repeat for all flags but some, for a command that a person types later. A time such as
// "5 minutes ago" would mean another moment then, so the words name the moment.
func (c *Call) RepeatAll(except ...Variable) (words []string) {
	for _, v := range c.flagsBut(except) {
		i := slices.IndexFunc(c.points,
			func(p typedPoint) bool { return v == p.timeFlag && p.isRelative() })
		if i < 0 {
			words = append(words, c.Repeat(v)...)
		} else {
			words = append(words, c.FlagName(v), c.points[i].time.UTC().Format(exactTime))
		}
	}
	return words
}

func (c *Call) flagsBut(except []Variable) []Variable {
	return slices.DeleteFunc(Variables(c.spec.accepted),
		func(v Variable) bool { return slices.Contains(except, v) })
}

// Again returns the command that repeats this run, without some flags.
func (c *Call) Again(except ...Variable) hint.Text { return c.with(c.RepeatAll(except...)) }

// AsTyped is Again with the very words that were typed, by which a repeat is recognized.
func (c *Call) AsTyped(except ...Variable) hint.Text { return c.with(c.Repeat(c.flagsBut(except)...)) }

func (c *Call) with(flags []string) hint.Text {
	return hint.F("{%s %s %s %s}", program, c.spec.path, c.Arguments, flags)
}

// spell returns the words that give a flag a value.
func (c *Call) spell(f *Flag, value string) []string {
	name := "--" + f.Name()
	if f.Placeholder() == "" {
		return []string{strings.TrimSuffix(name+"="+value, "=true")}
	}
	if f.variable == &c.Flags.User && c.Flags.PasswordFile == "" {
		value, _, _ = strings.Cut(value, ":") // without the password
	}
	if f.variable == &c.Flags.Store && c.Configured != nil && c.Configured.Config != nil {
		// The command may be typed in another directory.
		if abs, err := c.Configured.Config.Stores().Absolute(value); err == nil {
			value = abs
		}
	}
	if _, err := input.CutFlag([]string{name, value}); err != nil { // the value looks like a flag
		return []string{name + "=" + value}
	}
	return []string{name, value}
}

// StoreArgs returns the flags with which another machine finds this repository. They include what the
// environment says here.
func (c *Call) StoreArgs() (words []string) {
	for _, f := range c.spec.accepted {
		if value := c.GivenOrEnv(f.variable); f.carried&Store != 0 && f.groups != 0 && value != "" {
			words = append(words, c.spell(f, value)...)
		}
	}
	return words
}

// CommonArgs adds to StoreArgs what reading takes: identities and trusted hosts. None of them is a secret.
func (c *Call) CommonArgs() []string {
	words := c.StoreArgs()
	for _, file := range c.IdentityFiles() {
		if !input.HoldsKey(file) {
			words = append(words, "--identity", file)
		}
	}
	return append(words, c.RepeatEach(&c.Flags.Trust, &c.Flags.AllowUnsigned, &c.Flags.IgnoreUnverified)...)
}
