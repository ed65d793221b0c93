package conf

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ReadEtcdYAML reads etcd's YAML file. Like etcd, it follows aliases, and ignores a setting that is not at
// its [YAMLPath].
func ReadEtcdYAML(text []byte, source string) (Settings, error) {
	d, err := ParseYAML(text)
	if err != nil {
		return nil, err
	}
	root, err := PlainYAML(d.Root, LastWins)
	if err != nil {
		return nil, fmt.Errorf("parse YAML: %w", err)
	}
	settings := Settings{}
	set := func(flag string, value *yaml.Node, path ...string) {
		if slices.Equal(YAMLPath(flag), path) {
			settings[flag] = Setting{Value: YAMLText(value), Source: source}
		}
	}
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := pair[0].Value, pair[1]
		if (key == clientBlock || key == peerBlock) && value.Kind == yaml.MappingNode {
			for j := 0; j+1 < len(value.Content); j += 2 {
				field := value.Content[j].Value
				set(fromYAML(key, field), value.Content[j+1], key, field)
			}
			continue
		}
		set(key, value, key)
	}
	return settings, nil
}

// yamlValue returns a flag's value as etcd's YAML file has it.
func yamlValue(flag, value string) string {
	switch {
	case listFlags[flag]:
		parts := SplitList(value)
		for i := range parts {
			parts[i] = YAMLFlowScalar(parts[i])
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case numberFlags[flag] && strings.Trim(value, "0123456789") == "",
		toggleFlags[flag] && (value == "true" || value == "false"):
		return value
	}
	return YAMLScalar(value)
}

// SetEtcdYAML changes one flag in the text of etcd's YAML file; an empty value removes it. If aliases prevent
// changing that flag alone, it replaces them all with their values.
func SetEtcdYAML(text []byte, flag, value string) ([]byte, error) {
	before, err := ReadEtcdYAML(text, "")
	if err != nil {
		return nil, err
	}
	if edited, err := editYAML(text, flag, value); err == nil { // it fails if an alias loses its anchor
		after, err := ReadEtcdYAML(edited, "")
		applied := yamlValue(flag, after[flag].Value) == yamlValue(flag, value)
		if err == nil && applied && before.EqualExcept(after, flag, clientBlock, peerBlock) {
			return edited, nil
		}
	}
	if text, err = ExpandYAML(text, LastWins); err != nil {
		return nil, err
	}
	return editYAML(text, flag, value)
}

func editYAML(text []byte, flag, value string) ([]byte, error) {
	d, err := ParseYAML(text)
	if err != nil {
		return nil, err
	}
	path := YAMLPath(flag)
	name := path[len(path)-1]
	line := name + ": " + yamlValue(flag, value)
	block := YAMLField(d.Root, path[:len(path)-1]...)
	if old := YAMLField(block, name); old != nil {
		if value != "" {
			return d.Replace(old, yamlValue(flag, value))
		}
		var pairs []*yaml.Node // all of them, or an earlier value would apply again
		for pair := range slices.Chunk(block.Content, 2) {
			if pair[0].Value == name {
				pairs = append(pairs, pair...)
			}
		}
		return d.Remove(pairs...)
	}
	switch {
	case value == "":
		return text, nil
	case block == nil:
		return d.Insert(d.Root, path[0]+":\n  "+line)
	}
	return d.Insert(block, line)
}
