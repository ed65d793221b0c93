// Package hint holds advice with the commands to type next. A command stays a list of words until it is
// printed, so each value is quoted once, and the program can add the flags that the command needs.
package hint

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/term"
)

// Command is a program with its arguments.
type Command struct {
	Words []string
	// Elsewhere marks a command for another machine, where this machine's flags do not apply.
	Elsewhere bool
}

// String returns the command as a person types it into a shell.
func (c Command) String() string {
	quoted := make([]string, len(c.Words))
	for i, word := range c.Words {
		quoted[i] = term.ShellWord(word)
	}
	return strings.Join(quoted, " ")
}

// Is reports whether this is one of steward's commands, given as "member add", or as "backup" for a group.
func (c Command) Is(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		words := strings.Fields("steward " + name)
		return len(c.Words) >= len(words) && slices.Equal(c.Words[:len(words)], words)
	})
}

// Text is advice: prose and commands. The zero value is no advice.
type Text struct{ parts []part }

// A part is a command if it has words, and prose otherwise. Its fields are exported for [WithParts].
type part struct {
	Prose   string  `json:",omitzero"`
	Command Command `json:",omitzero"`
	// IsMachine marks the prose of [Step.Machine].
	IsMachine bool `json:",omitzero"`
}

// Plain returns advice without commands. Braces and percent signs have no meaning in it.
func Plain(prose string) Text {
	if prose == "" {
		return Text{}
	}
	return Text{[]part{{Prose: prose}}}
}

// token matches a verb of package fmt, a brace, a space, or the text between them.
var token = regexp.MustCompile(`%([-+# 0-9.]*)(?:\[(\d+)\])?([a-zA-Z%])|[{} ]|[^%{} ]+`)

// F formats advice like [fmt.Sprintf]. Braces in format enclose a command:
//
//	hint.F("move it aside: {mv %s %[1]s.old}; then {steward plan run %s}", dir, id)
//
// In a command, a value never becomes several words or shell syntax. Only a []string, or a Text with a
// command, adds its words one by one. Pipes and redirections stand outside of the braces. A Text that is a
// value in prose keeps its commands.
func F(format string, a ...any) Text {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	var b builder
	next := 0
	for _, m := range token.FindAllStringSubmatch(format, -1) {
		text, flags, index, verb := m[0], m[1], m[2], m[3]
		if n, err := strconv.Atoi(index); err == nil {
			next = n - 1
		}
		switch {
		case text == "{", text == "}":
			b.parts, b.inCommand, b.inWord = append(b.parts, part{}), text == "{", false
		case text == " " && b.inCommand:
			b.inWord = false
		case verb == "%":
			b.write("%")
		case verb != "" && next < len(a):
			b.writeValue("%"+flags+verb, a[next])
			next++
		default:
			b.write(text)
		}
	}
	return b.Text
}

// List returns the advice for each format of [F], for a table.
func List(formats ...string) (all []Text) {
	for _, format := range formats {
		all = append(all, F(format, []any{}...))
	}
	return all
}

type builder struct {
	Text
	inCommand, inWord bool
}

func (b *builder) write(text string) {
	if !b.inCommand {
		b.parts = append(b.parts, part{Prose: text})
		return
	}
	c := &b.parts[len(b.parts)-1].Command
	if !b.inWord {
		c.Words, b.inWord = append(c.Words, ""), true
	}
	c.Words[len(c.Words)-1] += text
}

func (b *builder) writeValue(verb string, value any) {
	text, isText := value.(Text)
	words, isList := value.([]string)
	switch {
	case b.inCommand && (isText || isList):
		c := &b.parts[len(b.parts)-1].Command
		for _, inner := range text.Commands() {
			words, c.Elsewhere = append(words, inner.Words...), c.Elsewhere || inner.Elsewhere
		}
		c.Words, b.inWord = append(c.Words, words...), false
	case isText:
		b.parts = append(b.parts, text.parts...)
	default:
		b.write(fmt.Sprintf(verb, value))
	}
}

// Join returns the texts that are not empty, with sep between them.
func Join(sep string, texts ...Text) (all Text) {
	for _, t := range texts {
		if !t.IsZero() && !all.IsZero() {
			all.parts = append(all.parts, part{Prose: sep})
		}
		all.parts = append(all.parts, t.parts...)
	}
	return all
}

// IsZero reports whether there is no advice.
func (t Text) IsZero() bool { return t.String() == "" }

// Equal reports whether both print the same.
func (t Text) Equal(other Text) bool { return t.String() == other.String() }

// Or returns t, or other if t is empty.
func (t Text) Or(other Text) Text {
	if t.IsZero() {
		return other
	}
	return t
}

// String returns the advice as it is printed.
func (t Text) String() string {
	var out strings.Builder
	for _, p := range t.parts {
		out.WriteString(p.Prose + p.Command.String())
	}
	return out.String()
}

// MarshalText makes advice a string in JSON.
func (t Text) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// LogValue makes advice a string for every handler of a log.
func (t Text) LogValue() slog.Value { return slog.StringValue(t.String()) }

// UnmarshalText keeps advice as it was stored. Its commands are then prose, and get no flags.
func (t *Text) UnmarshalText(text []byte) error {
	*t = Plain(string(text))
	return nil
}

// WithParts makes JSON carry the commands of all advice word by word, for a reader that prints it later.
var WithParts = json.JoinOptions(
	json.WithMarshalers(json.MarshalToFunc(func(to *jsontext.Encoder, t Text) error {
		return json.MarshalEncode(to, t.parts)
	})),
	json.WithUnmarshalers(json.UnmarshalFromFunc(func(from *jsontext.Decoder, t *Text) error {
		return json.UnmarshalDecode(from, &t.parts)
	})),
)

// Commands returns the commands in their order.
func (t Text) Commands() (all []Command) {
	for _, p := range t.parts {
		if len(p.Command.Words) > 0 {
			all = append(all, p.Command)
		}
	}
	return all
}

// Has reports whether a command of the advice [Command.Is] one of these.
func (t Text) Has(names ...string) bool {
	return slices.ContainsFunc(t.Commands(), func(c Command) bool { return c.Is(names...) })
}

// Map returns the advice with each command replaced by what f makes of a copy.
func (t Text) Map(f func(Command) Command) Text {
	parts := slices.Clone(t.parts)
	for i, p := range parts {
		if len(p.Command.Words) > 0 {
			p.Command.Words = slices.Clone(p.Command.Words)
			parts[i].Command = f(p.Command)
		}
	}
	return Text{parts}
}

// Replace returns the advice with other advice in place of the commands for which f reports true.
func (t Text) Replace(f func(Command) (Text, bool)) (out Text) {
	for _, p := range t.parts {
		other, replaced := Text{}, false
		if len(p.Command.Words) > 0 {
			other, replaced = f(p.Command)
		}
		if !replaced {
			other = Text{[]part{p}}
		}
		out.parts = append(out.parts, other.parts...)
	}
	return out
}

// Elsewhere marks all commands as those of another machine.
func (t Text) Elsewhere() Text {
	return t.Map(func(c Command) Command { return Command{Words: c.Words, Elsewhere: true} })
}

// Here lets all commands get this machine's flags.
func (t Text) Here() Text {
	return t.Map(func(c Command) Command { return Command{Words: c.Words} })
}

// Reword returns the advice with what f makes of its prose, and of each word of its commands.
func (t Text) Reword(f func(string) string) Text {
	parts := t.merged()
	for i, p := range parts {
		parts[i].Prose, parts[i].Command.Words = f(p.Prose), nil
		for _, word := range p.Command.Words {
			parts[i].Command.Words = append(parts[i].Command.Words, f(word))
		}
	}
	return Text{parts}
}

// PassIdentity is the advice for a command that has no identity. A person needs one for many commands in a
// row, so the advice names the variable too.
const PassIdentity = "pass the file with the secret key: --identity FILE; for all commands: export STEWARD_IDENTITY=FILE"

// MoveAside returns the command that gives a path an unused name. With a name that exists, mv would replace
// an earlier file, or move a directory into an earlier one.
func MoveAside(path string) Text {
	to := path + ".old"
	for n := 2; ; n++ {
		if _, err := os.Lstat(to); err != nil {
			return F("{mv %s %s}", path, to)
		}
		to = fmt.Sprintf("%s.old-%d", path, n)
	}
}
