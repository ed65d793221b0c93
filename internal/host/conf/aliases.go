package conf

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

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

// PlainYAML returns a copy in which aliases and merge keys are replaced by what they refer to. No key of the copy
// is repeated.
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
