package conf

import "strings"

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
