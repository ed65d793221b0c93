package config

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// fieldLine matches a line with a field: the dash of a new list entry, the field's name, and its value.
var fieldLine = regexp.MustCompile(`^(- +)?([a-z0-9_]+):(?: +(.*))?$`)

// openBlock is a block or a list to which further lines can belong.
type openBlock struct {
	value  reflect.Value
	indent int // of its fields, or of its dashes
}

// Reindent restores the indentation of a configuration from the names of its fields. It returns an error for
// a line that fits into no block, or into several.
func Reindent(text []byte) ([]byte, error) {
	open := []openBlock{{value: reflect.ValueOf(Config{})}}
	var out []byte
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		field := fieldLine.FindStringSubmatch(line)
		depth, found := placeLine(open, line, field)
		if !found {
			return nil, fmt.Errorf("line %d: cannot determine the block of %.40q", i+1, line)
		}
		open = open[:depth+1]
		block := open[depth]
		out = fmt.Appendf(out, "%*s%s\n", block.indent, "", line)
		if field == nil {
			continue
		}
		if dash := field[1]; dash != "" {
			block = openBlock{reflect.Zero(block.value.Type().Elem()), block.indent + len(dash)}
			open = append(open, block)
		}
		if value := field[3]; value == "" || value[0] == '#' {
			inner, _ := fieldNamed(block.value, field[2])
			open = append(open, openBlock{inner, block.indent + 2})
		}
	}
	return out, nil
}

// placeLine returns the index of the only open block to which a line can belong.
func placeLine(open []openBlock, line string, field []string) (depth int, found bool) {
	candidates := 0
	for i, block := range open {
		v, fits := block.value, false
		switch {
		case field == nil:
			fits = strings.HasPrefix(line, "- ") && v.Kind() == reflect.Slice && !isList(v)
		case field[1] != "" && isList(v):
			_, fits = fieldNamed(reflect.Zero(v.Type().Elem()), field[2])
		case field[1] == "" && v.Kind() == reflect.Struct:
			_, fits = fieldNamed(v, field[2])
		}
		if fits {
			depth = i
			candidates++
		}
	}
	return depth, candidates == 1
}
