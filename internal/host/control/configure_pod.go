package control

import (
	"errors"
	"fmt"
	"slices"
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
