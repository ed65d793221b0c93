package conf

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/fail"
)

// A YAMLDocument takes one edit. It changes the nodes, and returns the edited text if that still means the
// same. Otherwise, as for a value of several lines, it writes the whole document from the nodes.
type YAMLDocument struct {
	// Root is the mapping that the document consists of. It has no keys if the document is empty.
	Root *yaml.Node
	doc  yaml.Node
	text []byte
}

// Replace replaces a value by another one, which is written as YAML.
func (d *YAMLDocument) Replace(n *yaml.Node, value string) ([]byte, error) {
	start, end := d.span(n)
	fresh, err := parseYAMLValue(value)
	if err != nil {
		return nil, err
	}
	n.Kind, n.Style, n.Tag, n.Value = fresh.Kind, fresh.Style, fresh.Tag, fresh.Value
	n.Alias, n.Content = nil, fresh.Content
	return d.result(slices.Concat(d.text[:start], []byte(value), d.text[end:]))
}

// Append appends a value to a list.
func (d *YAMLDocument) Append(list *yaml.Node, value string) ([]byte, error) {
	fresh, err := parseYAMLValue(value)
	if err != nil {
		return nil, err
	}
	var text []byte
	if last := len(list.Content) - 1; last >= 0 {
		start, end := d.span(list.Content[last])
		lineStart, _ := LineAt(d.text, start)
		if list.Style&yaml.FlowStyle != 0 {
			text = slices.Concat(d.text[:end], []byte(", "+value), d.text[end:])
		} else {
			dash := string(d.text[lineStart:start])
			lines := dash + strings.ReplaceAll(value, "\n", "\n"+strings.Repeat(" ", len(dash)))
			text = InsertLine(d.text, d.lineAfter(list), lines)
		}
	}
	list.Content = append(list.Content, fresh)
	return d.result(text)
}

// Insert adds keys with their values, written as YAML, at the end of a mapping.
func (d *YAMLDocument) Insert(block *yaml.Node, keys string) ([]byte, error) {
	fresh, err := parseYAMLValue(keys)
	if err != nil {
		return nil, err
	}
	if block.Kind != yaml.MappingNode {
		*block = yaml.Node{Kind: yaml.MappingNode}
	}
	at, indent := len(d.text), ""
	if len(block.Content) > 0 {
		at = d.lineAfter(block)
		indent = strings.Repeat(" ", block.Content[0].Column-1)
	}
	block.Content = append(block.Content, fresh.Content...)
	lines := indent + strings.ReplaceAll(keys, "\n", "\n"+indent)
	if text := InsertLine(d.text, len(d.text), lines); block == d.Root && d.means(text) {
		return text, nil // behind comments of the last key, too
	}
	return d.result(InsertLine(d.text, at, lines))
}

// lineAfter returns the offset of the line that follows the last value of a list or mapping.
func (d *YAMLDocument) lineAfter(n *yaml.Node) int {
	for len(n.Content) > 0 {
		n = n.Content[len(n.Content)-1]
	}
	start, _ := d.span(n)
	_, end := LineAt(d.text, start)
	return end
}

// Remove removes items of lists, or a key and its value.
func (d *YAMLDocument) Remove(nodes ...*yaml.Node) ([]byte, error) {
	text, line := d.text, 0
	for _, n := range slices.Backward(nodes) {
		if n.Line != line {
			at, _ := d.span(n)
			start, end := LineAt(text, min(at, len(text))) // YAML has more line breaks than "\n"
			text, line = slices.Concat(text[:start], text[end:]), n.Line
		}
	}
	removeNodes(&d.doc, nodes)
	return d.result(text)
}

func removeNodes(from *yaml.Node, nodes []*yaml.Node) {
	from.Content = slices.DeleteFunc(from.Content,
		func(n *yaml.Node) bool { return slices.Contains(nodes, n) })
	for _, n := range from.Content {
		removeNodes(n, nodes)
	}
}

// result returns the edited text if it parses to the edited nodes. Otherwise it encodes the nodes.
func (d *YAMLDocument) result(text []byte) ([]byte, error) {
	// The kubelet reads a manifest that begins with a brace as JSON, so JSON must stay JSON.
	isJSON := len(d.Root.Content) > 0 && json.Valid(d.text)
	if d.means(text) && (!isJSON || json.Valid(text)) {
		return text, nil
	}
	if isJSON {
		var value any
		if err := d.doc.Decode(&value); err != nil {
			return nil, fmt.Errorf("write JSON: %w", err)
		}
		return json.MarshalIndent(value, "", "  ")
	}
	if out, err := d.encode(); err == nil {
		return out, nil
	}
	respellNode(&d.doc)
	return d.encode()
}

// respellNode avoids two bugs of the encoder. In a folded scalar it adds an empty line before each indented
// line, which cuts a shell command in two. Between braces it writes an omitted value as an empty string.
func respellNode(n *yaml.Node) {
	if n.Style&(yaml.FoldedStyle|yaml.LiteralStyle) != 0 || strings.Contains(n.Value, "\n") {
		n.Style = n.Style&yaml.TaggedStyle | yaml.DoubleQuotedStyle
	}
	for i, child := range n.Content {
		if isValue := n.Kind == yaml.MappingNode && i%2 == 1; isValue && child.Tag == "!!null" {
			child.Value = cmp.Or(child.Value, "null")
		}
		respellNode(child)
	}
}

// encode writes the nodes as text. It fails unless the text parses to them again.
func (d *YAMLDocument) encode() ([]byte, error) {
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := cmp.Or(enc.Encode(&d.doc), enc.Close()); err != nil {
		return nil, fmt.Errorf("write YAML: %w", err)
	}
	if !d.means(out.Bytes()) {
		return nil, fail.Refused(errors.New("cannot rewrite the YAML without changing other values"),
			"make the change by hand, then repeat the command")
	}
	return out.Bytes(), nil
}

// means reports whether a text parses to the nodes.
func (d *YAMLDocument) means(text []byte) bool {
	var now yaml.Node
	return yaml.Unmarshal(text, &now) == nil && equalNodes(&now, &d.doc)
}

func equalNodes(a, b *yaml.Node) bool {
	if isEmptyNode(a) && isEmptyNode(b) {
		return true
	}
	return a.Kind == b.Kind && a.Value == b.Value && a.ShortTag() == b.ShortTag() && a.Anchor == b.Anchor &&
		slices.EqualFunc(a.Content, b.Content, equalNodes)
}

// isEmptyNode reports whether a node is null, or a mapping or list without content.
func isEmptyNode(n *yaml.Node) bool {
	return n.ShortTag() == "!!null" || len(n.Content) == 0 && n.Kind&(yaml.MappingNode|yaml.SequenceNode) != 0
}

func parseYAMLValue(text string) (*yaml.Node, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil || len(doc.Content) == 0 {
		return nil, fmt.Errorf("write %q as YAML: %w", text, err)
	}
	return doc.Content[0], nil
}

var quotedScalar = regexp.MustCompile(`^('([^'\n]|'')*'|"([^"\\\n]|\\.)*")`)

// span returns where a scalar of one line stands, with its quotes. For other values, it is wrong.
func (d *YAMLDocument) span(n *yaml.Node) (start, end int) {
	lines := bytes.SplitAfterN(d.text, []byte("\n"), n.Line)
	start = len(d.text) - len(lines[len(lines)-1])
	for range n.Column - 1 {
		_, size := utf8.DecodeRune(d.text[start:])
		start += size
	}
	size := len(n.Value)
	if found := quotedScalar.Find(d.text[start:]); found != nil {
		size = len(found)
	}
	return start, min(start+size, len(d.text))
}

// LineAt returns the bounds of the line that an offset is in, with its newline.
func LineAt(text []byte, at int) (start, end int) {
	start, end = bytes.LastIndexByte(text[:at], '\n')+1, len(text)
	if i := bytes.IndexByte(text[at:], '\n'); i >= 0 {
		end = at + i + 1
	}
	return start, end
}

// InsertLine inserts a line at an offset where a line begins, or after a last line without a newline.
func InsertLine(text []byte, at int, line string) []byte {
	if at > 0 && text[at-1] != '\n' {
		line = "\n" + line
	} else {
		line += "\n"
	}
	return slices.Concat(text[:at], []byte(line), text[at:])
}

// YAMLScalar writes a text as a YAML scalar of one line that is read back as that text.
func YAMLScalar(text string) string {
	out, err := yaml.Marshal(&yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text})
	if s := strings.TrimSuffix(string(out), "\n"); err == nil && !strings.Contains(s, "\n") &&
		!strings.HasPrefix(s, "|") && !strings.HasPrefix(s, ">") {
		return s
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\t", `\t`).Replace(text) + `"`
}

// YAMLFlowScalar is YAMLScalar for a list or a mapping in brackets, where commas and brackets have a meaning.
func YAMLFlowScalar(text string) string {
	s := YAMLScalar(text)
	if s != "" && s[0] != '"' && s[0] != '\'' && strings.ContainsAny(s, ",[]{}") {
		return "'" + strings.ReplaceAll(text, "'", "''") + "'"
	}
	return s
}
