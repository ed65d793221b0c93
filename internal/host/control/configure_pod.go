package control

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// podEdit is the container of a manifest that is being changed.
type podEdit struct{ container *yaml.Node }

// arguments returns the nodes of command: and args: together, without the program.
func (p podEdit) arguments() []*yaml.Node {
	command, args := conf.YAMLField(p.container, "command"), conf.YAMLField(p.container, "args")
	var all []*yaml.Node
	if command != nil {
		all = command.Content
	}
	named := len(all) > 0
	if args != nil {
		all = slices.Concat(all, args.Content)
	}
	if named || len(all) > 0 && !strings.HasPrefix(all[0].Value, "-") {
		return all[1:]
	}
	return all
}

// flagList returns the list for new flags.
func (p podEdit) flagList() *yaml.Node {
	for _, name := range []string{"args", "command"} {
		if list := conf.YAMLField(p.container, name); list != nil && len(list.Content) > 0 {
			return list
		}
	}
	return nil
}

// setPodFlag changes one flag in the text of a manifest; an empty value removes it.
func setPodFlag(text []byte, w *host.Workload, flag, value string) ([]byte, error) {
	d, err := conf.ParseYAML(text)
	if err != nil {
		return nil, err
	}
	all := conf.YAMLField(d.Root, "spec", "containers")
	if all == nil || w.PodContainer >= len(all.Content) {
		return nil, errors.New("the manifest no longer has the container")
	}
	p, s := podEdit{all.Content[w.PodContainer]}, w.Settings[flag]
	value = escapeDollars(value)
	item, list, write := "--"+flag+"="+value, p.flagList(), conf.YAMLScalar
	if list != nil && list.Style&yaml.FlowStyle != 0 {
		write = conf.YAMLFlowScalar
	}
	switch s.Origin.Kind {
	case conf.InScript, conf.InEnvFile:
		return nil, refuseScript(flag, s.Source)
	case conf.InEnvironment:
		node := p.variable(s.Origin.Name)
		if node == nil {
			return nil, fmt.Errorf("the manifest has no variable %s", s.Origin.Name)
		}
		return d.Replace(node, `"`+strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value)+`"`)
	case conf.InCommand:
		nodes := p.wordsAt(s.Origin)
		switch {
		case nodes == nil:
			return nil, fmt.Errorf("the manifest no longer has --%s", flag)
		case value == "":
			return d.Remove(nodes...)
		case len(nodes) == 2:
			return d.Replace(nodes[1], write(value))
		}
		return d.Replace(nodes[0], write(item))
	}
	if w.Fixed {
		return nil, refuseScript(flag, "its manifest")
	}
	if list == nil {
		return nil, fail.Refused(errors.New("the manifest has neither command nor args"),
			"add one of them by hand, then repeat the command")
	}
	return d.Append(list, write(item))
}

func refuseScript(flag string, source string) error {
	return fail.Refused(fmt.Errorf("a shell or a script sets %s in %s, which is not rewritten", flag, source),
		"change it by hand, then repeat the command")
}

// wordsAt returns the node of a flag, and of its value if that is a separate argument; nil if the manifest
// has changed.
func (p podEdit) wordsAt(at conf.Origin) []*yaml.Node {
	words := p.arguments()
	switch {
	case max(at.Index, at.Next) >= len(words):
		return nil
	case at.Next > 0:
		return []*yaml.Node{words[at.Index], words[at.Next]}
	}
	return []*yaml.Node{words[at.Index]}
}

// variable returns the value of a variable of the container.
func (p podEdit) variable(name string) (found *yaml.Node) {
	if list := conf.YAMLField(p.container, "env"); list != nil {
		for _, e := range list.Content {
			if n := conf.YAMLField(e, "name"); n != nil && n.Value == name {
				found = conf.YAMLField(e, "value")
			}
		}
	}
	return found
}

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
