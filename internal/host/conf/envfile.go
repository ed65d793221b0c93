package conf

import (
	"strings"
	"unicode/utf8"
)

// EnvAssignment is a variable of an environment file, with its position from the name to the end of the
// value.
type EnvAssignment struct {
	Name, Value string
	Start, End  int
}

// EnvFile reads a file as EnvironmentFile= does: # and ; begin comments, quotes are those of a shell, and a
// backslash continues a line. Nothing is expanded. Invalid names are skipped.
func EnvFile(text []byte) []EnvAssignment {
	return parseEnv(text).all
}

func parseEnv(text []byte) envParser {
	p := envParser{text: string(text)}
	for p.i < len(p.text) {
		p.line()
	}
	return p
}

type envParser struct {
	text    string
	i       int
	all     []EnvAssignment
	ignored []string // invalid names: systemd ignores "export A"
	odd     bool     // not UTF-8: systemd refuses the file
}

// line reads a comment, an assignment or a meaningless line.
func (p *envParser) line() {
	for p.i < len(p.text) && strings.IndexByte(whitespace, p.text[p.i]) >= 0 {
		p.i++
	}
	if p.i == len(p.text) {
		return
	}
	start := p.i
	rest := p.text[start:]
	eol := strings.IndexAny(rest, "\n\r")
	if eol < 0 {
		eol = len(rest)
	}
	name, _, found := strings.Cut(rest[:eol], "=")
	if rest[0] == '#' || rest[0] == ';' || !found {
		p.i += eol
		return
	}
	p.i += len(name) + 1
	name = strings.TrimRight(name, whitespace)
	value := p.readValue()
	p.odd = p.odd || !utf8.ValidString(name+value)
	if validName(name) {
		p.all = append(p.all, EnvAssignment{Name: name, Value: value, Start: start, End: p.i})
	} else {
		p.ignored = append(p.ignored, name)
	}
}

// readValue reads up to the end of the line, which can have several quoted parts.
func (p *envParser) readValue() string {
	var out []byte
	keep := 0 // length of out without trailing white space
	blank := true
	for ; p.i < len(p.text); p.i++ {
		switch c := p.text[p.i]; {
		case c == '\n' || c == '\r':
			return string(out[:keep])
		case c == '\\':
			blank = false
			if p.i++; p.i < len(p.text) && p.text[p.i] != '\n' && p.text[p.i] != '\r' {
				out = append(out, p.text[p.i])
			}
			keep = len(out)
		case blank && (c == '\'' || c == '"'):
			// White space between a quoted part and what follows it is dropped, as systemd does.
			out = p.quoted(out[:keep], c)
			keep = len(out)
		case strings.IndexByte(whitespace, c) >= 0:
			if !blank {
				out = append(out, c)
			}
		default:
			blank = false
			out = append(out, c)
			keep = len(out)
		}
	}
	p.i = len(p.text) // a quote or a backslash may have read past the end
	return string(out[:keep])
}

// quoted reads to the closing quote, or to the end of the file, and leaves p.i there.
func (p *envParser) quoted(out []byte, quote byte) []byte {
	for p.i++; p.i < len(p.text); p.i++ {
		c := p.text[p.i]
		switch {
		case c == quote:
			return out
		case c == '\\' && quote == '"':
			if p.i++; p.i == len(p.text) {
				return out
			}
			if next := p.text[p.i]; strings.IndexByte("\"\\`$", next) >= 0 {
				out = append(out, next)
			} else if next != '\n' {
				out = append(out, '\\', next)
			}
		default:
			out = append(out, c)
		}
	}
	return out
}

func validName(name string) bool {
	for i := range len(name) {
		c := name[i]
		if c != '_' && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return name != ""
}

// PlainEnvFile reads a file as container runtimes read --env-file: each line has a name and a literal value.
func PlainEnvFile(text []byte) []EnvAssignment {
	var all []EnvAssignment
	at := 0
	for raw := range strings.Lines(string(text)) {
		line := strings.TrimRight(raw, "\r\n")
		lead := len(line) - len(strings.TrimLeft(line, " \t"))
		name, value, found := strings.Cut(line[lead:], "=")
		if found && validName(name) {
			all = append(all, EnvAssignment{Name: name, Value: value, Start: at + lead, End: at + len(line)})
		}
		at += len(raw)
	}
	return all
}

// EnvLine returns an assignment that EnvFile reads back.
func EnvLine(name, value string) string {
	if !strings.ContainsAny(value, " \t\r\n\"'\\`$") {
		return name + "=" + value
	}
	return name + `="` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "`", "\\`", "$", `\$`).Replace(value) + `"`
}

// DotEnvFile reads a file as docker compose reads .env and env_file: with "export", quotes and comments after
// values. Variables in the values are not expanded yet; a literal dollar is doubled.
func DotEnvFile(text []byte) []EnvAssignment {
	var all []EnvAssignment
	rest := strings.ReplaceAll(strings.TrimPrefix(string(text), "\ufeff"), "\r\n", "\n")
	for rest != "" {
		var line string
		line, rest, _ = strings.Cut(rest, "\n")
		line = strings.TrimSpace(line)
		name, value, found := strings.Cut(line, "=")
		if !found || line[0] == '#' {
			continue
		}
		name = strings.TrimSpace(strings.TrimPrefix(name, "export "))
		value = strings.TrimSpace(value)
		if value != "" && (value[0] == '\'' || value[0] == '"') {
			quote := value[:1]
			inside, _, closed := strings.Cut(value[1:], quote)
			for !closed && rest != "" { // continued in the next line
				var more string
				more, rest, _ = strings.Cut(rest, "\n")
				more, _, closed = strings.Cut(more, quote)
				inside += "\n" + more
			}
			if value = inside; quote == "'" {
				value = strings.ReplaceAll(value, "$", "$$")
			}
		} else if at := strings.Index(value, " #"); at >= 0 {
			value = strings.TrimSpace(value[:at])
		}
		if validName(name) {
			all = append(all, EnvAssignment{Name: name, Value: value})
		}
	}
	return all
}
