package cmdline

import (
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/host/conf"
)

var graphRoot = regexp.MustCompile(`(?m)^[ \t]*graphroot[ \t]*=[ \t]*["']([^"']+)["']`)

// storage returns the directory where a container runtime keeps containers and volumes; "" if it is unknown.
func (r Resolver) storage(runtime string) string {
	switch runtime {
	case "podman":
		for _, file := range []string{"/etc/containers/storage.conf", "/usr/share/containers/storage.conf"} {
			if text, err := r.Read(file); err == nil {
				if m := graphRoot.FindSubmatch(text); m != nil && path.IsAbs(string(m[1])) {
					return path.Clean(string(m[1]))
				}
				break
			}
		}
		return "/var/lib/containers/storage"
	case "docker":
		var daemon struct {
			DataRoot string `json:"data-root"`
			Graph    string `json:"graph"` // before Docker 17.05
		}
		r.readJSON("/etc/docker/daemon.json", &daemon)
		for _, dir := range []string{daemon.DataRoot, daemon.Graph} {
			if path.IsAbs(dir) {
				return path.Clean(dir)
			}
		}
		return "/var/lib/docker"
	}
	return ""
}

// readJSON reports whether a file could be read.
func (r Resolver) readJSON(file string, into any) bool {
	text, err := r.Read(file)
	return err == nil && json.Unmarshal(text, into) == nil
}

// volume returns the directory of a named volume, or the directory that it binds.
func (r Resolver) volume(runtime, name string) string {
	root := r.storage(runtime)
	if root == "" {
		return ""
	}
	dir := path.Join(root, "volumes", path.Base(name))
	var options struct{ MountOpts, MountDevice string }
	if r.readJSON(path.Join(dir, "opts.json"), &options) && binds(options.MountOpts) &&
		path.IsAbs(options.MountDevice) {
		return path.Clean(options.MountDevice)
	}
	return path.Join(dir, "_data")
}

// binds reports whether a volume's mount options bind a directory of the machine.
func binds(options string) bool {
	all := strings.Split(options, ",")
	return slices.Contains(all, "bind") || slices.Contains(all, "rbind")
}

// locate resolves the mounts' sources to directories of the machine, relative to dir. It drops unknown ones.
func (r Resolver) locate(runtime, dir string, mounts []Mount) []Mount {
	all := make([]Mount, 0, len(mounts))
	for _, m := range mounts {
		switch {
		case path.IsAbs(m.Host):
			m.Host = path.Clean(m.Host)
		case strings.HasPrefix(m.Host, "."):
			m.Host = path.Join("/", dir, m.Host)
		default:
			name, below, _ := strings.Cut(m.Host, "/")
			if m.Host = r.volume(runtime, name); m.Host != "" {
				m.Host = path.Join(m.Host, below)
			}
		}
		if m.Host != "" {
			all = append(all, m)
		}
	}
	return all
}

// maxContainers bounds how many containers of an engine are read.
const maxContainers = 1024

// A Stored container was created before, and is only started.
type Stored struct {
	ContainerRun
	File string // in which the engine stores it
	id   string
	// Lives reports that it runs, or starts with the machine.
	Lives bool
	// Restart is docker's restart policy.
	Restart string
}

// DockerContainers returns the containers of docker.
func (r Resolver) DockerContainers() []Stored {
	var all []Stored
	dir := path.Join(r.storage("docker"), "containers")
	ids := r.List(dir)
	for _, id := range ids[:min(len(ids), maxContainers)] {
		if c, err := r.dockerContainer(path.Join(dir, id)); err == nil {
			c.id = id
			all = append(all, c)
		}
	}
	return all
}

func (r Resolver) dockerContainer(dir string) (Stored, error) {
	s := Stored{File: path.Join(dir, "config.v2.json")}
	text, err := r.Read(s.File)
	if err != nil {
		return s, err
	}
	var c struct {
		Name, Path string
		Args       []string
		State      struct{ Running bool }
		Config     struct {
			Env               []string
			Image, WorkingDir string
		}
		MountPoints map[string]struct{ Source, Destination, Name string }
	}
	if err := json.Unmarshal(text, &c); err != nil {
		return s, err
	}
	s.ContainerRun = ContainerRun{
		Name: strings.TrimPrefix(c.Name, "/"), image: c.Config.Image, dir: c.Config.WorkingDir,
		entrypoint: conf.FromScript(s.File, append([]string{c.Path}, c.Args...)),
		env:        envOptions(s.File, c.Config.Env),
	}
	for inside, m := range c.MountPoints {
		if m.Source == "" && m.Name != "" {
			m.Source = r.volume("docker", m.Name)
		}
		s.bind(m.Source, inside)
	}
	var h struct {
		NetworkMode   string
		RestartPolicy struct{ Name string }
		PortBindings  map[string][]struct{ HostPort string }
	}
	if r.readJSON(path.Join(dir, "hostconfig.json"), &h) {
		s.network, s.Restart = h.NetworkMode, h.RestartPolicy.Name
		for port, to := range h.PortBindings {
			if len(to) > 0 {
				s.publishPort(to[0].HostPort + ":" + port)
			}
		}
	}
	s.Lives = c.State.Running || h.RestartPolicy.Name == "always" || h.RestartPolicy.Name == "unless-stopped"
	return s, nil
}

func envOptions(file string, env []string) []option {
	all := make([]option, 0, len(env))
	for _, v := range env {
		all = append(all, option{"env", conf.Argument{Text: v, Source: file}})
	}
	return all
}

func (c *ContainerRun) bind(source, inside string) {
	if path.IsAbs(source) && path.IsAbs(inside) {
		c.mounts = append(c.mounts, Mount{Host: path.Clean(source), Inside: path.Clean(inside)})
	}
}

// podmanRestart is the unit that starts podman's containers with the machine.
const podmanRestart = "/etc/systemd/system/multi-user.target.wants/podman-restart.service"

// PodmanContainers returns the containers of podman.
func (r Resolver) PodmanContainers() []Stored {
	var list []struct {
		ID    string
		Names []string
	}
	dir := path.Join(r.storage("podman"), "overlay-containers")
	r.readJSON(path.Join(dir, "containers.json"), &list)
	var all []Stored
	for _, c := range list[:min(len(list), maxContainers)] {
		id := path.Base(c.ID)
		s := Stored{File: path.Join(dir, id, "userdata/config.json"), id: id}
		if len(c.Names) > 0 && r.readPodman(&s) {
			s.Name = c.Names[0]
			s.Lives = r.Exists(path.Join("/run/containers/storage/overlay-containers", id,
				"userdata/pidfile")) || r.Link(podmanRestart) != ""
			all = append(all, s)
		}
	}
	return all
}

// readPodman reports whether the container's file could be read.
func (r Resolver) readPodman(s *Stored) bool {
	var spec struct {
		Process struct {
			Args, Env []string
			Cwd       string
		}
		Mounts      []struct{ Source, Destination, Type string }
		Annotations map[string]string
	}
	if !r.readJSON(s.File, &spec) {
		return false
	}
	s.ContainerRun = ContainerRun{
		dir: spec.Process.Cwd, entrypoint: conf.FromScript(s.File, spec.Process.Args),
		image: spec.Annotations["io.container.image"], env: envOptions(s.File, spec.Process.Env),
	}
	for _, m := range spec.Mounts {
		if m.Type == "bind" {
			s.bind(m.Source, m.Destination)
		}
	}
	return true
}

// followStored follows the start of a container that was created before: by the unit itself, or by a person.
func (r Resolver) followStored(p Process, l Launch, program, name string) ([]Process, error) {
	for _, before := range p.Before {
		some, err := r.Follow(p, Launch{
			Given: conf.Given{Args: before, Env: l.Env, Dir: l.Dir}, depth: l.depth + 1,
		})
		if err != nil {
			return nil, err
		}
		if len(some) > 0 {
			for i := range some {
				some[i].ReadOnly = "ExecStartPre= of its unit creates the container"
			}
			return some, nil
		}
	}
	for _, s := range append(r.DockerContainers(), r.PodmanContainers()...) {
		if s.Name == name || len(name) > 11 && strings.HasPrefix(s.id, name) {
			p.AddFiles(s.File)
			p.ReadOnly = "its settings were fixed when the container " + name + " was created"
			return r.FollowContainer(p, l, s.ContainerRun)
		}
	}
	if !strings.Contains(name, "etcd") {
		return nil, nil
	}
	return nil, &EtcdError{fmt.Errorf("%s starts the container %s, whose configuration cannot be read",
		program, name)}
}
