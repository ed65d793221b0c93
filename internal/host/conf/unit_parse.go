package conf

import (
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"
)

// UnitEntry is one assignment of a unit file.
type UnitEntry struct {
	Section, Name, Value string
	File                 string // that has it
	Line                 int    // the first one, from 1
}

const whitespace = " \t\n\r"

// ParseUnit returns the entries of a unit file, except for those that systemd ignores.
func ParseUnit(text []byte) []UnitEntry {
	var entries []UnitEntry
	section := ""
	for _, l := range logicalLines(text) {
		line := strings.Trim(l.text, whitespace)
		switch name, value, found := strings.Cut(line, "="); {
		case line == "":
		case line[0] == '[':
			if strings.HasSuffix(line, "]") {
				section = line[1 : len(line)-1]
			}
		case found && section != "" && strings.Trim(name, whitespace) != "":
			entries = append(entries, UnitEntry{
				Section: section, Name: strings.Trim(name, whitespace),
				Value: strings.Trim(value, whitespace), Line: l.number,
			})
		}
	}
	return entries
}

// logicalLine is a line with those that continue it, up to the line last.
type logicalLine struct {
	text         string
	number, last int
}

// logicalLines joins lines that end with a backslash, which becomes a space. It skips comments, also between
// such lines.
func logicalLines(text []byte) []logicalLine {
	var lines []logicalLine
	var open *logicalLine
	number := 0
	for raw := range strings.Lines(string(text)) {
		number++
		l := strings.TrimLeft(strings.TrimRight(raw, "\r\n"), whitespace)
		if number == 1 {
			l = strings.TrimPrefix(l, "\ufeff")
		}
		if l != "" && (l[0] == '#' || l[0] == ';') {
			continue
		}
		if open == nil {
			open = &logicalLine{number: number}
		}
		open.text += l
		open.last = number
		if oddBackslash(open.text) {
			open.text = open.text[:len(open.text)-1] + " "
			continue
		}
		lines = append(lines, *open)
		open = nil
	}
	if open != nil {
		lines = append(lines, *open)
	}
	return lines
}

// oddBackslash reports whether a line ends with a backslash that is not escaped.
func oddBackslash(s string) bool {
	return (len(s)-len(strings.TrimRight(s, `\`)))%2 == 1
}

// LastValue returns the value of a setting with one value: the last one counts.
func LastValue(entries []UnitEntry, section, name string) string {
	value := ""
	for _, e := range entries {
		if e.Section == section && e.Name == name {
			value = e.Value
		}
	}
	return value
}

// ListEntries returns the entries of a setting with several values. An empty one resets those before it.
func ListEntries(entries []UnitEntry, section, name string) []UnitEntry {
	var list []UnitEntry
	for _, e := range entries {
		if e.Section != section || e.Name != name {
			continue
		}
		if e.Value == "" {
			list = nil
			continue
		}
		list = append(list, e)
	}
	return list
}

// UnitWord is a word of a value without quotes and escapes, with its position.
type UnitWord struct {
	Text       string
	Start, End int
	odd        bool // it has an invalid escape
}

// ErrQuotes is returned for a value with unbalanced quotes, which systemd ignores.
var ErrQuotes = errors.New("unbalanced quotes")

// UnitWords splits a value as systemd does for ExecStart=: at white space, with quotes anywhere and C's
// escapes.
func UnitWords(value string) ([]UnitWord, error) { return splitWords(value, unescape) }

// splitWords splits a value with a given function for escapes. With an error, it also returns the words
// before it.
func splitWords(value string, escape func(*strings.Builder, string) (int, bool)) ([]UnitWord, error) {
	var words []UnitWord
	for i := 0; ; {
		for i < len(value) && strings.IndexByte(whitespace, value[i]) >= 0 {
			i++
		}
		if i == len(value) {
			return words, nil
		}
		w, err := firstWord(value, i, escape)
		if err != nil {
			return append(words, w), err
		}
		words = append(words, w)
		i = w.End
	}
}

// firstWord reads one word. An unclosed quote is an error, and ends with the value.
func firstWord(value string, start int, escape func(*strings.Builder, string) (int, bool)) (UnitWord, error) {
	var text strings.Builder
	var quote byte
	w := UnitWord{Start: start}
	i := start
	for i < len(value) {
		c := value[i]
		switch {
		case c == '\\':
			n, ok := escape(&text, value[i:])
			w.odd = w.odd || !ok
			i += n
			continue
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '\'' || c == '"'):
			quote = c
		case quote == 0 && strings.IndexByte(whitespace, c) >= 0:
			w.Text, w.End = text.String(), i
			return w, nil
		default:
			text.WriteByte(c)
		}
		i++
	}
	w.Text, w.End = text.String(), i
	if quote != 0 {
		return w, ErrQuotes
	}
	return w, nil
}

// assignments returns the words of Environment=. Systemd ignores an invalid word, and all after it.
func assignments(value string) []UnitWord {
	all, err := UnitWords(value)
	if err != nil {
		all = all[:len(all)-1]
	}
	for i, w := range all {
		if w.odd {
			return all[:i]
		}
	}
	return all
}

// variableWords splits the value of a $VARIABLE that is a separate word: a backslash escapes any character,
// and quotes can stay open.
func variableWords(value string) []UnitWord {
	all, _ := splitWords(value, func(to *strings.Builder, s string) (int, bool) {
		if len(s) > 1 {
			to.WriteByte(s[1])
		}
		return min(len(s), 2), true
	})
	return all
}

var simpleEscapes = map[byte]byte{
	'a': '\a', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v', '\\': '\\', '"': '"',
	'\'': '\'', 's': ' ',
}

// unescape writes the character of the escape at the beginning of s, and returns its length. An invalid
// escape stands for itself, and is not ok.
func unescape(to *strings.Builder, s string) (n int, ok bool) {
	if len(s) < 2 {
		to.WriteByte('\\')
		return 1, false
	}
	if c, ok := simpleEscapes[s[1]]; ok {
		to.WriteByte(c)
		return 2, true
	}
	from, digits, base := 2, 0, 16
	switch {
	case s[1] == 'x':
		digits = 2
	case s[1] == 'u':
		digits = 4
	case s[1] == 'U':
		digits = 8
	case s[1] >= '0' && s[1] <= '7':
		from, digits, base = 1, 3, 8
	}
	if digits > 0 && len(s) >= from+digits {
		n, err := strconv.ParseUint(s[from:from+digits], base, 32)
		switch {
		case err != nil || n == 0:
		case base == 16 && digits > 2:
			if utf8.ValidRune(rune(n)) {
				to.WriteRune(rune(n))
				return from + digits, true
			}
		case n <= 255:
			to.WriteByte(byte(n))
			return from + digits, true
		}
	}
	to.WriteByte('\\')
	return 1, false
}

// QuoteUnitWord quotes a word for ExecStart= (where $ and % have a meaning) if command is true, else for
// Environment=, where only % has one.
func QuoteUnitWord(word string, command bool) string {
	word = strings.ReplaceAll(word, "%", "%%")
	if command {
		word = strings.ReplaceAll(word, "$", "$$")
	}
	plain := word != "" && word != ";" && strings.IndexFunc(word, func(r rune) bool {
		return r <= ' ' || r == 0x7f || strings.ContainsRune("\"'\\", r)
	}) < 0
	if plain {
		return word
	}
	var out strings.Builder
	out.WriteByte('"')
	for i := range len(word) {
		switch c := word[i]; {
		case c == '"' || c == '\\':
			out.WriteByte('\\')
			out.WriteByte(c)
		case c < ' ' || c == 0x7f:
			out.WriteString(`\x` + strconv.FormatUint(uint64(c)+0x100, 16)[1:])
		default:
			out.WriteByte(c)
		}
	}
	out.WriteByte('"')
	return out.String()
}
