package command

import (
	"cmp"
	"errors"
	"flag"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/input"
)

// A Flag fills a variable, whose value at the declaration is the default. In its usage, a word in
// backquotes names the value.
type Flag struct {
	names              []string
	usage, defaultText string
	variable           Variable
	value              flag.Value
	empty              emptyValue
	rare, isSetting    bool
	field, env         string // of the configuration, and of the environment
	groups             Groups // none for a command's own flag
	carried            Groups // it is added to hints whose command uses one of these
}

// emptyValue is what a flag makes of an empty value, which usually comes from an unset shell variable.
type emptyValue int

const (
	emptyRefused         emptyValue = iota // the default would select other data than was meant
	emptyNone                              // it overrides the configuration with "none"
	emptyUnset                             // the flag counts as omitted
	emptyUnsetIfHarmless                   // the same, unless the command deletes or overwrites
)

// Variable is the address of what a flag fills. It identifies the flag.
type Variable any

func newFlag(v Variable, value flag.Value, name, usage string) *Flag {
	return &Flag{names: []string{name}, usage: usage, variable: v, value: value}
}

// standardFlag returns a flag that package flag parses.
func standardFlag[T comparable](define func(*flag.FlagSet, *T, string, T, string), v *T, name, usage string,
) *Flag {
	var set flag.FlagSet
	define(&set, v, name, *v, usage)
	f := newFlag(v, set.Lookup(name).Value, name, usage)
	if *v != *new(T) {
		f.defaultText = f.value.String()
	}
	return f
}

// String declares a flag with a text.
func String(v *string, name, usage string) *Flag {
	f := standardFlag((*flag.FlagSet).StringVar, v, name, usage)
	if *v != "" {
		f.defaultText = strconv.Quote(*v)
	}
	return f
}

// Bool declares a flag without a value.
func Bool(v *bool, name, usage string) *Flag {
	f := newFlag(v, (*truth)(v), name, usage)
	if *v {
		f.defaultText = "true"
	}
	return f
}

// Int declares a flag with a number.
func Int(v *int, name, usage string) *Flag {
	return standardFlag((*flag.FlagSet).IntVar, v, name, usage)
}

// Int64 declares a flag with a large number.
func Int64(v *int64, name, usage string) *Flag {
	return standardFlag((*flag.FlagSet).Int64Var, v, name, usage)
}

// Duration declares a flag that takes 30m, 2d, or a number of seconds.
func Duration(v *time.Duration, name, usage string) *Flag {
	f := newFlag(v, (*Seconds)(v), name, usage)
	if *v != 0 {
		f.defaultText = v.String()
	}
	return f
}

// List declares a flag that may be repeated, and whose values may be lists with commas. It cannot have an
// alias, for which the parser would add the values again.
func List(v *[]string, name, usage string) *Flag { return newFlag(v, &list{items: v}, name, usage) }

// LooseList is a [List] that leaves it to the command to judge empty items.
func LooseList(v *[]string, name, usage string) *Flag {
	return newFlag(v, &list{items: v, loose: true}, name, usage)
}

// Alias adds a name.
func (f *Flag) Alias(name string) *Flag {
	f.names = append(f.names, name)
	return f
}

// DefaultText sets what the help calls the default.
func (f *Flag) DefaultText(text string) *Flag {
	f.defaultText = text
	return f
}

// MayBeEmpty accepts an empty value for "none". It is not for flags that select a restore point or a target:
// an unset shell variable would select the default.
func (f *Flag) MayBeEmpty() *Flag { return f.ifEmpty(emptyNone) }

// EmptyIsUnset takes an empty value for an omitted flag. It is for flags that say how, never what.
func (f *Flag) EmptyIsUnset() *Flag { return f.ifEmpty(emptyUnset) }

func (f *Flag) ifEmpty(e emptyValue) *Flag {
	f.empty = e
	return f
}

// Sets lets the flag override a field of the configuration, such as cluster.retention.last.
func (f *Flag) Sets(field string) *Flag {
	f.field = field
	return f
}

// Rare marks flags that few people need. The short help only names them.
func Rare(flags ...*Flag) []*Flag {
	for _, f := range flags {
		f.rare = true
	}
	return flags
}

// Name returns the flag's name, without dashes.
func (f *Flag) Name() string { return f.names[0] }

// Names returns the name and the aliases.
func (f *Flag) Names() []string { return f.names }

// IsShared reports whether every command accepts the flag.
func (f *Flag) IsShared() bool { return f.groups&^optional != 0 }

// Placeholder returns the name of the flag's value; "" if it takes none.
func (f *Flag) Placeholder() string {
	if _, isBool := f.variable.(*bool); isBool {
		return ""
	}
	_, rest, _ := strings.Cut(f.usage, "`")
	name, _, _ := strings.Cut(rest, "`")
	return cmp.Or(name, "value")
}

// Variables returns what flags fill.
func Variables(flags []*Flag) (all []Variable) {
	for _, f := range flags {
		all = append(all, f.variable)
	}
	return all
}

// truth is the value of a switch, which --flag=no turns off.
type truth bool

func (t *truth) Set(text string) error {
	on, err := input.ParseBool(text)
	*t = truth(on)
	return err
}

func (t *truth) String() string { return strconv.FormatBool(bool(*t)) }

func (*truth) IsBoolFlag() bool { return true }

type list struct {
	items *[]string
	loose bool
}

func (l *list) Set(text string) error {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item == "" && !l.loose {
			return errors.New("empty value")
		}
		*l.items = append(*l.items, item)
	}
	return nil
}

func (l *list) String() string {
	if l.items == nil { // package flag asks a zero value
		return ""
	}
	return strings.Join(*l.items, ",")
}

// Carried puts a command's own flag into the hints that name the same command.
func (f *Flag) Carried() *Flag { return f.carriedTo(Store) }
