package conf

import (
	"encoding/json"
	"slices"

	"go.yaml.in/yaml/v3"
)

// DecodeYAML is yaml.Unmarshal with the kubelet's rule for a repeated key: the last one counts, as in [YAMLField]. In
// JSON it stays an error, since the kubelet merges the values there.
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
