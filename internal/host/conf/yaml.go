package conf

import (
	"fmt"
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
