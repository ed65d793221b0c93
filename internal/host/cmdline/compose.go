package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host/cmdline/shell"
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

// A composeService has the fields of a service that matter here, as one file has them.
type composeService struct {
	Image       string    `yaml:"image"`
	Command     yaml.Node `yaml:"command"`
	Entrypoint  yaml.Node `yaml:"entrypoint"`
	Environment yaml.Node `yaml:"environment"`
	EnvFile     yaml.Node `yaml:"env_file"`
	Volumes     yaml.Node `yaml:"volumes"`
	Ports       yaml.Node `yaml:"ports"`
	NetworkMode string    `yaml:"network_mode"`
	WorkingDir  string    `yaml:"working_dir"`
	Extends     yaml.Node `yaml:"extends"`

	file, dir string
}

type composeVolume struct {
	Name     string    `yaml:"name"`
	External yaml.Node `yaml:"external"`
	Options  struct {
		Device string `yaml:"device"`
		Mount  string `yaml:"o"`
	} `yaml:"driver_opts"`
}

// A composeProject is the result of all files of one call of compose.
type composeProject struct {
	conf.Tree
	name, dir string
	runtime   string
	env       conf.Settings
	files     []string
	services  map[string][]composeService // later ones extend and override those before them
	volumes   map[string]composeVolume
}

// readProject reads the files of a call of compose.
func readProject(t conf.Tree, l Launch, given []option) (*composeProject, error) {
	p := &composeProject{
		Tree: t, services: map[string][]composeService{},
		volumes: map[string]composeVolume{},
	}
	var files, envFiles []string
	for _, o := range given {
		switch o.name {
		case "f", "file":
			files = append(files, absolute(l.Dir, o.value.Text))
		case "project-directory":
			p.dir = absolute(l.Dir, o.value.Text)
		case "p", "project-name":
			p.name = o.value.Text
		case "env-file":
			envFiles = append(envFiles, absolute(l.Dir, o.value.Text))
		}
	}
	start := cmp.Or(p.dir, l.Dir)
	if files == nil {
		files = p.defaultFiles(l, start)
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no compose file in %s", start)
	}
	p.dir = cmp.Or(p.dir, path.Dir(files[0]))
	if envFiles == nil {
		envFiles = []string{path.Join(p.dir, ".env")}
	}
	p.env = conf.Settings{}
	for _, file := range envFiles {
		text, _ := p.Read(file)
		maps.Copy(p.env, readDotEnv(text, file, p.env))
	}
	maps.Copy(p.env, l.Env)
	p.name = cmp.Or(p.name, p.env["COMPOSE_PROJECT_NAME"].Value)
	for _, file := range files {
		if err := p.addFile(file); err != nil {
			text, _ := p.Read(file)
			return nil, aboutEtcd(string(text), err)
		}
	}
	p.name = cmp.Or(p.name, projectName(path.Base(p.dir)))
	return p, nil
}

// readDotEnv returns the variables of a file as compose reads it, which may use those in env.
func readDotEnv(text []byte, file string, env conf.Settings) conf.Settings {
	all, known := conf.Settings{}, shell.NewEnvironment(env)
	for _, a := range conf.DotEnvFile(text) {
		value, unclear := interpolateText(a.Value, known)
		all[a.Name] = scriptVariable(a.Name, value, unclear, file)
		known.Set(a.Name, all[a.Name])
	}
	return all
}

// composeFiles are the names that compose looks for.
var composeFiles = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}

// defaultFiles returns the files that compose reads if none are given: those of a variable, or the first of
// its default names in the directory or above, with its override file.
func (p *composeProject) defaultFiles(l Launch, dir string) []string {
	text, _ := p.Read(path.Join(dir, ".env"))
	list := l.Env["COMPOSE_FILE"].Value
	for _, a := range conf.DotEnvFile(text) {
		if a.Name == "COMPOSE_FILE" {
			list = cmp.Or(list, a.Value)
		}
	}
	if list != "" {
		var files []string
		for file := range strings.SplitSeq(list, ":") {
			files = append(files, absolute(dir, file))
		}
		return files
	}
	for ; ; dir = path.Dir(dir) {
		for _, name := range composeFiles {
			file := path.Join(dir, name)
			if !p.Exists(file) {
				continue
			}
			for _, ext := range []string{".yml", ".yaml"} {
				if over := strings.TrimSuffix(file, path.Ext(file)) + ".override" + ext; p.Exists(over) {
					return []string{file, over}
				}
			}
			return []string{file}
		}
		if dir == "/" || dir == "." {
			return nil
		}
	}
}

var notInNames = regexp.MustCompile(`[^a-z0-9_-]`)

// projectName returns the name that compose derives from a directory's.
func projectName(dir string) string {
	return strings.TrimLeft(notInNames.ReplaceAllString(strings.ToLower(dir), ""), "_-")
}

// addFile adds the services and volumes of a file.
func (p *composeProject) addFile(file string) error {
	text, err := p.Read(file)
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return fmt.Errorf("parse %s: %w", file, err)
	}
	root, err := conf.PlainYAML(&doc, conf.OwnWins)
	if err != nil {
		return fmt.Errorf("parse %s: %w", file, err)
	}
	if err := interpolateNode(root, shell.NewEnvironment(p.env), 0); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	var c struct {
		Name     string                    `yaml:"name"`
		Include  yaml.Node                 `yaml:"include"`
		Services map[string]composeService `yaml:"services"`
		Volumes  map[string]composeVolume  `yaml:"volumes"`
	}
	if err := root.Decode(&c); err != nil {
		return fmt.Errorf("parse %s: %w", file, err)
	}
	p.files = append(p.files, file)
	if len(p.files) > maxNesting {
		return errors.New("too many files include each other")
	}
	p.name = cmp.Or(p.name, c.Name)
	for _, name := range composeList(&c.Include, "") {
		if err := p.addFile(absolute(path.Dir(file), name)); err != nil {
			return err
		}
	}
	for name, s := range c.Services {
		s.file, s.dir = file, p.dir
		layers, err := p.resolveExtends(s, c.Services, 0)
		if err != nil {
			return fmt.Errorf("service %s in %s: %w", name, file, err)
		}
		p.services[name] = append(p.services[name], layers...)
	}
	maps.Copy(p.volumes, c.Volumes)
	return nil
}

// maxNesting bounds how many compose files and services build on each other.
const maxNesting = 16

// resolveExtends returns a service after those that it extends.
func (p *composeProject) resolveExtends(s composeService, siblings map[string]composeService, depth int) (
	[]composeService, error,
) {
	if s.Extends.Kind == 0 {
		return []composeService{s}, nil
	}
	if depth > maxNesting {
		return nil, errors.New("too many services extend each other")
	}
	name, file := s.Extends.Value, ""
	if n := conf.YAMLField(&s.Extends, "service"); n != nil {
		name = n.Value
	}
	if n := conf.YAMLField(&s.Extends, "file"); n != nil {
		file = absolute(s.dir, n.Value)
	}
	if file != "" && file != s.file {
		other := *p
		other.name, other.dir, other.services = "", path.Dir(file), map[string][]composeService{}
		if err := other.addFile(file); err != nil {
			return nil, err
		}
		p.files = other.files
		if len(other.services[name]) == 0 {
			return nil, fmt.Errorf("%s has no service %s", file, name)
		}
		return append(other.services[name], s), nil
	}
	base, ok := siblings[name]
	if !ok {
		return nil, fmt.Errorf("the extended service %s does not exist", name)
	}
	base.file, base.dir = s.file, s.dir
	layers, err := p.resolveExtends(base, siblings, depth+1)
	return append(layers, s), err
}

// interpolateText expands the variables in a text; $$ is one dollar.
func interpolateText(text string, env shell.Environment) (result, unclear string) {
	parts := strings.Split(text, "$$")
	for i, part := range parts {
		if parts[i], unclear = env.Interpolate(part); unclear != "" {
			return "", unclear
		}
	}
	return strings.Join(parts, "$"), ""
}

func interpolateNode(n *yaml.Node, env shell.Environment, depth int) error {
	if depth > 64 {
		return errors.New("the YAML is nested too deeply")
	}
	if n.Kind == yaml.ScalarNode {
		text, unclear := interpolateText(n.Value, env)
		if unclear != "" {
			return errors.New(unclear)
		}
		n.Value = text
	}
	for _, c := range n.Content {
		if err := interpolateNode(c, env, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// containerRun returns how a service's container is started.
func (p *composeProject) containerRun(name string) (ContainerRun, error) {
	run := ContainerRun{Runtime: p.runtime, Name: name, compose: p.env}
	for _, s := range p.services[name] {
		if err := s.addTo(&run); err != nil {
			return run, err
		}
	}
	for i, m := range run.mounts {
		v, named := p.volumes[m.Host]
		external := conf.YAMLField(&v.External, "name")
		switch {
		case path.IsAbs(m.Host) || strings.HasPrefix(m.Host, "."):
		case path.IsAbs(v.Options.Device) && binds(v.Options.Mount):
			run.mounts[i].Host = v.Options.Device
		case v.Name != "":
			run.mounts[i].Host = v.Name
		case external != nil:
			run.mounts[i].Host = external.Value
		case named && v.External.Value != "true":
			run.mounts[i].Host = p.name + "_" + m.Host
		}
	}
	return run, nil
}

// addTo extends and overrides what earlier files say of the service.
func (s *composeService) addTo(run *ContainerRun) error {
	run.image, run.network = cmp.Or(s.Image, run.image), cmp.Or(s.NetworkMode, run.network)
	run.dir = cmp.Or(s.WorkingDir, run.dir)
	for to, from := range map[*[]conf.Argument]*yaml.Node{
		&run.command: &s.Command, &run.entrypoint: &s.Entrypoint,
	} {
		if from.Kind == 0 || from.Tag == "!!null" {
			continue
		}
		words, err := composeWords(from, s.file)
		if err != nil {
			return err
		}
		*to = words
	}
	for _, text := range composeList(&s.Environment, "=") {
		run.addOption("env", conf.Argument{Text: text, Source: s.file})
	}
	for _, text := range composeList(&s.EnvFile, "") {
		run.envFiles = append(run.envFiles, absolute(s.dir, text))
	}
	for _, v := range s.Ports.Content {
		text := v.Value
		if published, target := conf.YAMLField(v, "published"),
			conf.YAMLField(v, "target"); published != nil &&
			target != nil {
			text = published.Value + ":" + target.Value
		}
		run.publishPort(text)
	}
	for _, v := range s.Volumes.Content {
		kind, text := "volume", v.Value
		if v.Kind == yaml.MappingNode {
			kind, text = "mount", strings.Join(composeList(v, "="), ",")
		}
		if m, ok := parseMount(kind, text); ok {
			if strings.HasPrefix(m.Host, ".") || kind == "mount" && strings.Contains(text, "type=bind") {
				m.Host = absolute(s.dir, m.Host)
			}
			run.mounts = append(run.mounts, m)
		}
	}
	return nil
}
