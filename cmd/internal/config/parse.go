package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/input"
)

const (
	// maxFile limits the size of the config and of the files that it names.
	maxFile = input.MaxFile
	// maxEntries limits a list or a block. An entry takes far more memory than its text.
	maxEntries = 10000
)

// parser fills a Config from a YAML tree and records the line of every field.
type parser struct {
	file     string
	origins  map[string]Origin
	problems Problems
}

// parse reads the file's text and returns all errors of its structure.
func (c *Config) parse(text []byte) error {
	p := parser{file: c.path, origins: c.origins}
	dec := yaml.NewDecoder(bytes.NewReader(text))
	var doc, more yaml.Node
	switch err := dec.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil // an empty file
	case err != nil:
		return p.syntax(err, text)
	}
	if err := dec.Decode(&more); !errors.Is(err, io.EOF) {
		p.problems.add(p.at(&more), "second YAML document: only one is allowed")
		return p.problems.err()
	}
	p.value(doc.Content[0], reflect.ValueOf(c).Elem(), "")
	return p.problems.err()
}

func (p *parser) at(n *yaml.Node) Origin { return Origin{Kind: originFile, Name: p.file, Line: n.Line} }

var (
	yamlLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)$`)
	// The library counts lines from 0 in errors of its parser, as opposed to its scanner (yaml/v3 decode.go,
	// parser.fail).
	fromZero    = regexp.MustCompile(`^did not find expected (['<]|node content|key)`)
	tabIndented = regexp.MustCompile(`^[ -]*\t`)
)

// syntax converts an error of the YAML library to a problem with a line.
func (p *parser) syntax(err error, file []byte) error {
	at, text := Origin{Kind: originFile, Name: p.file, Line: 1}, err.Error()
	if m := yamlLine.FindStringSubmatch(text); m != nil {
		if n, err := strconv.Atoi(m[1]); err == nil {
			if at.Line = n; fromZero.MatchString(m[2]) {
				at.Line++
			}
		}
		text = m[2]
	}
	lines := strings.Split(string(input.Text(file)), "\n")
	switch {
	case at.Line <= len(lines) && tabIndented.MatchString(lines[at.Line-1]), strings.Contains(text, "tab character"):
		text += " (indent with spaces, not tabs)"
	case strings.Contains(text, "cannot start any token"), strings.Contains(text, "expected alphabetic or numeric"):
		text += ` (quote a value that begins with @ or with *: "@daily")`
	}
	p.problems.add(at, "%s", text)
	return p.problems.err()
}

// value stores a node in the field v at path.
func (p *parser) value(n *yaml.Node, v reflect.Value, path string) {
	p.origins[path] = p.at(n)
	switch {
	case n.Kind == yaml.AliasNode || n.Anchor != "":
		p.problems.add(p.at(n), "%s: anchors and aliases are not supported", path)
	case n.Kind == yaml.ScalarNode && (n.Tag == "!!null" || n.Value == ""):
		p.problems.add(p.at(n), "%s is empty: set a value or remove the field", named(path))
	case n.Kind == yaml.SequenceNode && len(n.Content) > maxEntries, len(n.Content) > 2*maxEntries:
		p.problems.add(p.at(n), "%s has more than %d entries", named(path), maxEntries)
	case v.Kind() == reflect.Struct:
		p.block(n, v, path)
	case isList(v):
		p.list(n, v, path)
	case v.Kind() == reflect.Slice && n.Kind != yaml.ScalarNode: // a scalar is read like a flag
		p.words(n, v, path)
	default:
		p.leaf(n, v, path)
	}
}

func named(path string) string {
	if path == "" {
		return "the file"
	}
	return path
}

// block reads a mapping into a struct.
func (p *parser) block(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		p.problems.add(p.at(n), "%s must be a block with the fields %s", named(path),
			strings.Join(fieldNames(v.Type()), ", "))
		return
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Kind != yaml.ScalarNode || key.Value == "" {
			p.problems.add(p.at(key), "%s has a field without a name", named(path))
			continue
		}
		field, known := fieldNamed(v, key.Value)
		switch first, again := seen[key.Value]; {
		case again:
			p.problems.add(p.at(key), "duplicate field %q, first on line %d", key.Value, first)
		case !known:
			p.unknown(key, v.Type(), path)
		default:
			p.value(value, field, join(path, key.Value))
			p.origins[join(path, key.Value)] = p.at(key)
		}
		seen[key.Value] = key.Line
	}
}

// unknown reports an unknown field and suggests another.
func (p *parser) unknown(key *yaml.Node, t reflect.Type, path string) {
	known := fieldNames(t)
	text := fmt.Sprintf("unknown field %.80q", key.Value)
	if in := strings.TrimPrefix(anyCluster(path), "clusters[]."); path != "" {
		text += " in " + strings.TrimSuffix(strings.Replace(in, "clusters[]", "clusters", 1), ".")
	}
	if near := nearest(key.Value, known); near != "" {
		text += fmt.Sprintf(" (did you mean %q?)", near)
	} else {
		text += ": want one of " + strings.Join(slices.Sorted(slices.Values(known)), ", ")
	}
	p.problems.add(p.at(key), "%s", text)
}

// list reads a sequence of blocks.
func (p *parser) list(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.SequenceNode || len(n.Content) == 0 {
		p.problems.add(p.at(n), "%s must be a list of at least one block, each beginning with a dash", path)
		return
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, entry := range n.Content {
		p.value(entry, v.Index(i), index(path, i))
	}
}

// words reads a sequence of plain values.
func (p *parser) words(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.SequenceNode || len(n.Content) == 0 {
		p.problems.add(p.at(n), "%s must be a list of at least one value: [a, b]", path)
		return
	}
	for _, entry := range n.Content {
		if entry.Kind != yaml.ScalarNode || entry.Tag == "!!null" || strings.TrimSpace(entry.Value) == "" ||
			entry.Anchor != "" {
			p.problems.add(p.at(entry), "%s must hold plain values", path)
			continue
		}
		v.Set(reflect.Append(v, reflect.ValueOf(entry.Value)))
	}
}

// leaf reads one value.
func (p *parser) leaf(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.ScalarNode {
		p.problems.add(p.at(n), "%s must be one value", path)
		return
	}
	if err := setLeaf(v, n.Value); err != nil {
		p.problems.add(p.at(n), "%s: %v", path, err)
	}
}

// A field has a path such as clusters[0].tls.ca, made from the yaml tags of Config.

// fieldNames returns the names of a struct's fields in the file.
func fieldNames(t reflect.Type) []string {
	var names []string
	for i := range t.NumField() {
		if name := t.Field(i).Tag.Get("yaml"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// fieldNamed returns the struct's field with that name in the file.
func fieldNamed(v reflect.Value, name string) (reflect.Value, bool) {
	for i := range v.NumField() {
		if name != "" && v.Type().Field(i).Tag.Get("yaml") == name {
			return v.Field(i), true
		}
	}
	return reflect.Value{}, false
}

// isList reports whether v is a list of blocks, as opposed to a list of words.
func isList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// eachLeaf calls f for every field without subfields, in the order of declaration.
func eachLeaf(v reflect.Value, path string, f func(path string, v reflect.Value)) {
	switch {
	case v.Kind() == reflect.Struct:
		for _, name := range fieldNames(v.Type()) {
			field, _ := fieldNamed(v, name)
			eachLeaf(field, join(path, name), f)
		}
	case isList(v):
		for i := range v.Len() {
			eachLeaf(v.Index(i), index(path, i), f)
		}
	default:
		f(path, v)
	}
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

func index(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }

// parent returns the block that contains a field: clusters[0].tls of clusters[0].tls.ca, clusters of
// clusters[0].
func parent(path string) string {
	return path[:max(strings.LastIndexAny(path, ".["), 0)]
}

var number = regexp.MustCompile(`\[\d+\]`)

// anyCluster returns the path with [] for every index, as the tables of fields have it.
func anyCluster(path string) string { return number.ReplaceAllString(path, "[]") }
