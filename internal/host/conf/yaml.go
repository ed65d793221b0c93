package conf

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ParseYAML reads a document that consists of one mapping, or is empty.
func ParseYAML(text []byte) (*YAMLDocument, error) {
	d := &YAMLDocument{Root: &yaml.Node{Kind: yaml.MappingNode}, text: text}
	if err := yaml.Unmarshal(text, &d.doc); err != nil {
		return nil, fmt.Errorf("parse YAML: %w", err)
	}
	if d.doc.Kind == 0 || d.doc.Content[0].Tag == "!!null" {
		d.doc.Kind, d.doc.Content = yaml.DocumentNode, []*yaml.Node{d.Root}
		return d, nil
	}
	if d.Root = d.doc.Content[0]; d.Root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("parse YAML: line %d: want a mapping", d.Root.Line)
	}
	return d, nil
}

// YAMLField returns the value at a path of keys, or nil.
func YAMLField(n *yaml.Node, path ...string) *yaml.Node {
	for _, key := range path {
		if n == nil || n.Kind != yaml.MappingNode {
			return nil
		}
		var next *yaml.Node
		for i := 0; i+1 < len(n.Content); i += 2 {
			if n.Content[i].Value == key {
				next = n.Content[i+1]
			}
		}
		n = next
	}
	return n
}

// YAMLText returns a value as a flag would take it: the items of a list with commas between them.
func YAMLText(n *yaml.Node) string {
	switch n.Kind {
	case yaml.ScalarNode:
		if n.Tag != "!!null" {
			return n.Value
		}
	case yaml.AliasNode:
		if n.Alias.Kind == yaml.ScalarNode {
			return n.Alias.Value
		}
	case yaml.SequenceNode:
		parts := make([]string, 0, len(n.Content))
		for _, c := range n.Content {
			parts = append(parts, c.Value)
		}
		return strings.Join(parts, ",")
	}
	return ""
}

// DecodeYAML is yaml.Unmarshal with the kubelet's rule for a repeated key: the last one counts, as in
// [YAMLField]. In JSON it stays an error, since the kubelet merges the values there.
func DecodeYAML[T any](text []byte, into *T) error {
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return err
	}
	if !json.Valid(text) {
		dropOverridden(&doc)
	}
	return doc.Decode(into)
}

func dropOverridden(n *yaml.Node) {
	for _, child := range n.Content {
		dropOverridden(child)
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	last := map[string]*yaml.Node{}
	for pair := range slices.Chunk(n.Content, 2) {
		last[pair[0].Value] = pair[0]
	}
	var kept []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		if key := pair[0]; last[key.Value] == key || key.Tag != "!!str" {
			kept = append(kept, pair...)
		}
	}
	n.Content = kept
}

// MergePrecedence decides between the keys of a mapping and those that a merge key (<<) adds to it.
type MergePrecedence int

const (
	// OwnWins is the rule of YAML 1.1, and of Compose. A mapping must not repeat a key.
	OwnWins MergePrecedence = iota
	// LastWins is the rule of sigs.k8s.io/yaml, with which etcd reads its config file.
	LastWins
)

// maxNodes bounds a document whose aliases are replaced. Each nodeBytes of a value count as another node.
const maxNodes, nodeBytes = 100_000, 64

// PlainYAML returns a copy in which aliases and merge keys are replaced by what they refer to. No key of the
// copy is repeated.
func PlainYAML(n *yaml.Node, p MergePrecedence) (*yaml.Node, error) {
	return (&aliasExpander{p, maxNodes}).copyNode(n)
}

// ExpandYAML returns the text of a document's [PlainYAML] form.
func ExpandYAML(text []byte, p MergePrecedence) ([]byte, error) {
	d, err := ParseYAML(text)
	if err != nil {
		return nil, err
	}
	root, err := PlainYAML(d.Root, p)
	if err != nil {
		return nil, err
	}
	*d.Root = *root
	return d.result(text)
}

type aliasExpander struct {
	precedence MergePrecedence
	budget     int // in nodes
}

func (e *aliasExpander) copyNode(n *yaml.Node) (_ *yaml.Node, err error) {
	if err := e.spendNodes(1 + len(n.Value)/nodeBytes); err != nil {
		return nil, err
	}
	if n.Kind == yaml.AliasNode {
		return e.copyNode(n.Alias)
	}
	out := *n
	out.Anchor, out.Content = "", nil
	for _, c := range n.Content {
		if c, err = e.copyNode(c); err != nil {
			return nil, err
		}
		out.Content = append(out.Content, c)
	}
	if n.Kind == yaml.MappingNode {
		out.Content, err = e.mergeKeys(out.Content)
	}
	return &out, err
}

func (e *aliasExpander) spendNodes(n int) error {
	if e.budget -= n; e.budget < 0 {
		return errors.New("its aliases make it too long")
	}
	return nil
}

// mergeKeys returns the keys and values of a mapping without merge keys and repeats.
func (e *aliasExpander) mergeKeys(content []*yaml.Node) (out []*yaml.Node, _ error) {
	index, own := map[string]int{}, map[string]bool{}
	set := func(pair []*yaml.Node) {
		if i, ok := index[pair[0].Value]; ok {
			copy(out[i:], pair)
		} else {
			index[pair[0].Value], out = len(out), append(out, pair...)
		}
	}
	for pair := range slices.Chunk(content, 2) {
		if pair[0].Tag != "!!merge" {
			if own[pair[0].Value] && e.precedence == OwnWins {
				return nil, fmt.Errorf("line %d: key %.80q is repeated", pair[0].Line, pair[0].Value)
			}
			own[pair[0].Value] = true
			set(pair)
			continue
		}
		merged, err := e.mergedContent(pair[1])
		if err != nil {
			return nil, err
		}
		for added := range slices.Chunk(merged, 2) {
			if e.precedence == LastWins || !own[added[0].Value] {
				set(added)
			}
		}
	}
	return out, nil
}

// mergedContent returns the keys and values that a merge key adds. Of a list of mappings the first one wins,
// so it comes last.
func (e *aliasExpander) mergedContent(value *yaml.Node) (content []*yaml.Node, _ error) {
	sources := []*yaml.Node{value}
	if value.Kind == yaml.SequenceNode {
		sources = value.Content
	}
	for _, from := range slices.Backward(sources) {
		if from.Kind != yaml.MappingNode {
			return nil, fmt.Errorf("line %d: only a mapping can be merged", from.Line)
		}
		content = append(content, from.Content...)
	}
	return content, e.spendNodes(len(content) / 2)
}
