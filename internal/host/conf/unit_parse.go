package conf

import "strings"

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
