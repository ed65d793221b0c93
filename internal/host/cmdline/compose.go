package cmdline

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host/conf"
)

// followClient follows a call of docker, podman or nerdctl.
func (r Resolver) followClient(p Process, l Launch, program string) ([]Process, error) {
	_, args, err := clientOptions.parse(program, l.Args)
	if err != nil {
		return nil, aboutEtcd(l.text(), err)
	}
	if len(args) > 1 && args[0].Text == "container" {
		args = args[1:]
	}
	if len(args) == 0 {
		return nil, nil
	}
	l.Args = args[1:]
	switch args[0].Text {
	case "run", "create":
		run, err := parseRun(program, l.Args)
		if err != nil {
			return nil, aboutEtcd(l.text(), err)
		}
		return r.FollowContainer(p, l, run)
	case "kube", "play":
		if len(l.Args) > 0 && (l.Args[0].Text == "play" || l.Args[0].Text == "kube") {
			l.Args = l.Args[1:]
			return r.followKubePlay(p, l)
		}
	case "compose":
		return r.followCompose(p, l, program+" compose")
	case "start", "logs", "attach", "wait":
		_, names, err := startOptions.parse(program+" "+args[0].Text, l.Args)
		if err != nil || len(names) == 0 {
			return nil, aboutEtcd(l.text(), err)
		}
		return r.followStored(p, l, program, names[0].Text)
	}
	return nil, nil
}

// followCompose follows the services of a call of docker compose.
func (r Resolver) followCompose(p Process, l Launch, program string) ([]Process, error) {
	found, args, err := composeOptions.parse(program, l.Args)
	if err != nil {
		return nil, aboutEtcd(l.text(), err)
	}
	if len(args) == 0 || !slices.Contains([]string{"up", "start", "run"}, args[0].Text) {
		return nil, nil
	}
	_, services, err := composeOptions.parse(program+" "+args[0].Text, args[1:])
	if err != nil {
		return nil, aboutEtcd(l.text(), err)
	}
	project, err := readProject(r.Tree, l, found)
	if err != nil {
		return nil, err
	}
	project.runtime = "docker"
	if strings.HasPrefix(program, "podman") {
		project.runtime = "podman"
	}
	files := strings.Join(project.files, ", ")
	p.AddFiles(project.files...)
	p.ReadOnly = "its settings are in " + files + ", which steward does not rewrite"
	var all []Process
	for _, name := range slices.Sorted(maps.Keys(project.services)) {
		if len(services) > 0 && !slices.ContainsFunc(services,
			func(a conf.Argument) bool { return a.Text == name }) {
			continue
		}
		run, err := project.containerRun(name)
		if err != nil {
			return nil, aboutEtcd(name+" "+run.image,
				fmt.Errorf("service %s in %s: %w", name, project.files[0], err))
		}
		inner := l
		inner.Env, inner.Dir = project.env, project.dir
		some, err := r.FollowContainer(p, inner, run)
		if err == nil && len(some) == 0 && NamedEtcd(name) && run.image == "" {
			err = &EtcdError{fmt.Errorf("cannot determine what service %s in %s runs", name,
				project.files[0])}
		}
		if err != nil {
			return nil, err
		}
		for i := range some {
			some[i].ComposeService = name
		}
		all = append(all, some...)
	}
	if len(all) == 1 {
		all[0].ComposeService = ""
	}
	return all, nil
}

// composeWords returns a command: a list, or a text with a shell's quotes.
func composeWords(n *yaml.Node, file string) ([]conf.Argument, error) {
	list := composeList(n, "")
	if n.Kind != yaml.SequenceNode {
		words, err := conf.UnitWords(n.Value)
		if err != nil {
			return nil, err
		}
		list = nil
		for _, w := range words {
			list = append(list, w.Text)
		}
	}
	return conf.FromScript(file, list), nil
}

// composeList returns a list, a mapping as NAME=VALUE, or one text.
func composeList(n *yaml.Node, between string) []string {
	var all []string
	switch n.Kind {
	case yaml.ScalarNode:
		return []string{n.Value}
	case yaml.SequenceNode:
		for _, c := range n.Content {
			if path := conf.YAMLField(c, "path"); path != nil {
				c = path
			}
			all = append(all, c.Value)
		}
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			item := n.Content[i].Value
			if n.Content[i+1].Tag != "!!null" { // else a variable with compose's own value
				item += between + n.Content[i+1].Value
			}
			all = append(all, item)
		}
	}
	return all
}
