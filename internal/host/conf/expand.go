package conf

import (
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"strings"
	"unicode"
)

// Specifiers are the values of % and a letter in a unit.
type Specifiers map[byte]string

// NewSpecifiers returns those of a system unit.
func NewSpecifiers(unit, hostname string) Specifiers {
	name, _, _ := strings.Cut(unit, ".service")
	prefix, instance, _ := strings.Cut(name, "@")
	short, _, _ := strings.Cut(hostname, ".")
	last := prefix[strings.LastIndexByte(prefix, '-')+1:]
	file := instance
	if file == "" {
		file = prefix
	}
	return Specifiers{
		'f': "/" + strings.TrimPrefix(unescapeName(file), "/"), 'j': last, 'J': unescapeName(last),
		'd': "/run/credentials/" + unit, 'D': "/usr/share",
		'%': "%", 'n': unit, 'N': name, 'p': prefix, 'P': unescapeName(prefix), 'i': instance,
		'I': unescapeName(instance), 'H': hostname, 'l': short,
		't': "/run", 'S': "/var/lib", 'C': "/var/cache", 'L': "/var/log", 'E': "/etc", 'T': "/tmp",
		'V': "/var/tmp", 'u': "root", 'U': "0", 'g': "root", 'G': "0",
		'h': "/root", 's': "/bin/bash",
	}
}

// MachineSpecifiers returns the specifiers that a machine's files define. Others are unknown.
func MachineSpecifiers(t Tree) Specifiers {
	s := Specifiers{}
	for letter, file := range map[byte]string{
		'm': "/etc/machine-id", 'b': "/proc/sys/kernel/random/boot_id",
		'v': "/proc/sys/kernel/osrelease",
	} {
		if text, err := t.Read(file); err == nil && len(strings.TrimSpace(string(text))) > 0 {
			s[letter] = strings.TrimSpace(string(text))
		}
	}
	if id := strings.ReplaceAll(s['b'], "-", ""); id != "" {
		s['b'] = id
	}
	for _, file := range []string{"/etc/os-release", "/usr/lib/os-release"} {
		text, err := t.Read(file)
		if err != nil {
			continue
		}
		release := map[string]string{}
		for _, a := range EnvFile(text) {
			release[a.Name] = a.Value
		}
		for letter, name := range map[byte]string{
			'o': "ID", 'w': "VERSION_ID", 'B': "BUILD_ID",
			'W': "VARIANT_ID", 'M': "IMAGE_ID", 'A': "IMAGE_VERSION",
		} {
			s[letter] = release[name]
		}
		break
	}
	if name, ok := map[string]string{
		"amd64": "x86-64", "386": "x86", "arm64": "arm64", "arm": "arm",
		"ppc64le": "ppc64-le", "s390x": "s390x", "riscv64": "riscv64",
	}[runtime.GOARCH]; ok {
		s['a'] = name
	}
	return s
}

// With adds specifiers, and returns s.
func (s Specifiers) With(more Specifiers) Specifiers {
	maps.Copy(s, more)
	return s
}

// unescapeName reverses systemd-escape(1) without --path: dashes are slashes, \xHH are bytes.
func unescapeName(s string) string {
	var out strings.Builder
	for i := 0; i < len(s); {
		switch s[i] {
		case '-':
			out.WriteByte('/')
			i++
		case '\\':
			n, _ := unescape(&out, s[i:])
			i += n
		default:
			out.WriteByte(s[i])
			i++
		}
	}
	return out.String()
}

var specifier = regexp.MustCompile(`%[ -~]`)

// Expand replaces specifiers by their values. An unknown one is an error: its value depends on more than
// files.
func (s Specifiers) Expand(text string) (_ string, err error) {
	text = specifier.ReplaceAllStringFunc(text, func(found string) string {
		value, ok := s[found[1]]
		switch {
		case ok:
			return value
		case unicode.IsLetter(rune(found[1])):
			err = fmt.Errorf("unknown specifier %s", found)
		}
		return found
	})
	return text, err
}

// UnitArgument is one argument of a command line.
type UnitArgument struct {
	Text string
	Word UnitWord // its origin; one $VARIABLE can give several arguments
	// Variables are the names of the variables in it.
	Variables []string
	// Part is its position in the value of a $VARIABLE that is a separate word.
	Part *UnitWord
}

// ExpandArguments expands variables in a command line's words: ${A} anywhere, and $A as a separate word, which is
// split. With the prefix ":" nothing is expanded.
func ExpandArguments(words []UnitWord, env map[string]string, s Specifiers, expand bool) ([]UnitArgument, error) {
	var args []UnitArgument
	for _, w := range words {
		text, err := s.Expand(w.Text)
		if err != nil {
			return nil, err
		}
		if !expand {
			args = append(args, UnitArgument{Text: text, Word: w})
			continue
		}
		if text != "" && text[0] == '$' && (len(text) == 1 || text[1] != '{' && text[1] != '$') {
			for _, part := range variableWords(env[text[1:]]) {
				args = append(args, UnitArgument{
					Text: part.Text, Word: w, Variables: []string{text[1:]},
					Part: &part,
				})
			}
			continue
		}
		text, used := expandBraces(text, env)
		args = append(args, UnitArgument{Text: text, Word: w, Variables: used})
	}
	return args, nil
}

var inBraces = regexp.MustCompile(`\$(\$|\{[^}]*\}?)`)

// expandBraces expands ${A}, and $$ to one dollar. After an unclosed brace, systemd expands nothing.
func expandBraces(text string, env map[string]string) (_ string, used []string) {
	text = inBraces.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}
		if !strings.HasSuffix(found, "}") {
			return found
		}
		name := found[2 : len(found)-1]
		used = append(used, name)
		return env[name]
	})
	return text, used
}
