package control

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host/conf"
)

// A yamlText takes a series of edits. After an error, further edits do nothing. Paths consist of keys, and of
// numbers for the items of lists.
type yamlText struct {
	text []byte
	err  error
}

// locateNode returns the document and its node at a path, which is nil if there is none.
func (y *yamlText) locateNode(at ...string) (d *conf.YAMLDocument, n *yaml.Node) {
	if y.err != nil {
		return nil, nil
	}
	if d, y.err = conf.ParseYAML(y.text); y.err != nil {
		return nil, nil
	}
	n = d.Root
	for _, key := range at {
		if i, err := strconv.Atoi(key); err == nil && n != nil && i < len(n.Content) {
			n = n.Content[i]
		} else {
			n = conf.YAMLField(n, key)
		}
	}
	return d, n
}

// valueAt returns the value at a path, or "".
func (y *yamlText) valueAt(at ...string) string {
	if _, n := y.locateNode(at...); n != nil {
		return conf.YAMLText(n)
	}
	return ""
}

// countAt returns the length of the list at a path.
func (y *yamlText) countAt(at ...string) int {
	if _, n := y.locateNode(at...); n != nil {
		return len(n.Content)
	}
	return 0
}

// setValue sets the value at a path, and creates missing mappings. A block begins with a newline.
func (y *yamlText) setValue(value string, at ...string) {
	if d, n := y.locateNode(at...); n != nil {
		y.text, y.err = d.Replace(n, value)
		return
	}
	parent, key := at[:len(at)-1], at[len(at)-1]
	entry := key + ": " + value
	if strings.HasPrefix(value, "\n") {
		entry = key + ":" + strings.ReplaceAll(value, "\n", "\n  ")
	}
	switch d, n := y.locateNode(parent...); {
	case y.err != nil:
	case n == nil:
		y.setValue("\n"+entry, parent...)
	case n.Kind == yaml.AliasNode:
		y.err = fmt.Errorf("%s is a YAML alias, which is not rewritten", strings.Join(parent, "."))
	default:
		y.text, y.err = d.Insert(n, entry)
	}
}

// appendItem appends to the list at a path, which may be missing.
func (y *yamlText) appendItem(item string, at ...string) {
	switch d, n := y.locateNode(at...); {
	case n == nil || n.Kind == yaml.ScalarNode:
		y.setValue("\n- "+strings.ReplaceAll(item, "\n", "\n  "), at...)
	case n.Kind == yaml.SequenceNode:
		y.text, y.err = d.Append(n, item)
	default:
		y.err = fmt.Errorf("%s is not a plain list", strings.Join(at, "."))
	}
}

// removeKey removes the key at a path, if it exists.
func (y *yamlText) removeKey(at ...string) {
	d, parent := y.locateNode(at[:len(at)-1]...)
	if n := conf.YAMLField(parent, at[len(at)-1]); n != nil {
		y.text, y.err = d.Remove(parent.Content[slices.Index(parent.Content, n)-1], n)
		y.removeKey(at...) // an earlier key of the same name would count now
	}
}
