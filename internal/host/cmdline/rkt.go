package cmdline

import (
	"strings"

	"etcd-steward/internal/host/conf"
)

// followRkt follows rkt run: options, an image with options of its own, and its arguments after "--".
func (r Resolver) followRkt(p Process, l Launch) ([]Process, error) {
	_, args, err := rktOptions.parse("rkt", l.Args)
	if err != nil || len(args) == 0 || args[0].Text != "run" {
		return nil, aboutEtcd(l.text(), err)
	}
	found, rest, err := rktOptions.parse("rkt run", args[1:])
	if err != nil || len(rest) == 0 {
		return nil, aboutEtcd(l.text(), err)
	}
	run := ContainerRun{network: "host", image: strings.TrimPrefix(rest[0].Text, "docker://")}
	own := rest[1:]
	for i, a := range own {
		if a.Text == "--" {
			own, run.command = own[:i], own[i+1:]
			break
		}
	}
	more, _, err := rktOptions.parse("rkt run "+run.image, own)
	if err != nil {
		return nil, err
	}
	volumes := map[string]string{}
	for _, o := range found {
		if o.name == "volume" {
			name, fields, _ := strings.Cut(o.value.Text, ",")
			volumes[name] = field(fields, "source")
		}
	}
	for _, o := range append(found, more...) {
		switch o.name {
		case "mount":
			run.bind(volumes[field(o.value.Text, "volume")], field(o.value.Text, "target"))
		case "set-env", "environment":
			run.env = append(run.env, option{"env", o.value})
		case "set-env-file":
			run.envFiles = append(run.envFiles, o.value.Text)
		case "inherit-env":
			run.inherits = true
		case "exec":
			run.entrypoint = []conf.Argument{o.value}
		case "working-dir":
			run.dir = o.value.Text
		}
	}
	if len(run.entrypoint) == 0 { // words after an image are arguments, never a program
		run.entrypoint = []conf.Argument{{Text: ImageProgram(run.image)}}
	}
	return r.FollowContainer(p, l, run)
}

// field returns one of several NAME=VALUE with commas between them.
func field(text, name string) string {
	for part := range strings.SplitSeq(text, ",") {
		if key, value, ok := strings.Cut(part, "="); ok && key == name {
			return value
		}
	}
	return ""
}
