package cmdline

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host/conf"
)

// A PodContainer has the fields of a container that matter here.
type PodContainer struct {
	Image   string   `yaml:"image"`
	Command []string `yaml:"command"`
	Args    []string `yaml:"args"`
	Env     []struct {
		Name      string    `yaml:"name"`
		Value     string    `yaml:"value"`
		ValueFrom yaml.Node `yaml:"valueFrom"`
	} `yaml:"env"`
	EnvFrom    yaml.Node `yaml:"envFrom"`
	WorkingDir string    `yaml:"workingDir"`
	Ports      []struct {
		ContainerPort string `yaml:"containerPort"`
		HostPort      string `yaml:"hostPort"`
	} `yaml:"ports"`
	Mounts []struct {
		Name      string `yaml:"name"`
		MountPath string `yaml:"mountPath"`
		SubPath   string `yaml:"subPath"`
	} `yaml:"volumeMounts"`
}

// A Pod has the fields of a pod that matter here.
type Pod struct {
	Metadata struct {
		Name      string `yaml:"name"`
		Namespace string `yaml:"namespace"`
	} `yaml:"metadata"`
	Spec struct {
		HostNetwork bool           `yaml:"hostNetwork"`
		Containers  []PodContainer `yaml:"containers"`
		Volumes     []struct {
			Name     string `yaml:"name"`
			HostPath struct {
				Path string `yaml:"path"`
			} `yaml:"hostPath"`
			Claim struct {
				Name string `yaml:"claimName"`
			} `yaml:"persistentVolumeClaim"` // for podman, the volume of that name
		} `yaml:"volumes"`
	} `yaml:"spec"`
}

// FollowPod returns the programs that a container of a pod runs. runtime keeps its volumes; "" is the
// kubelet.
func (r Resolver) FollowPod(p Process, pod *Pod, c *PodContainer, file, runtime string) ([]Process, error) {
	l := c.launch(file)
	l.depth = p.Launch.depth
	p.Container, p.Image = true, c.Image
	p.Mounts = r.locate(runtime, path.Dir(file), pod.mounts(c))
	all, err := r.FollowImage(p, l)
	if words := append(c.Command, c.Args...); err == nil && len(all) == 0 &&
		ImageProgram(c.Image) == "etcd" && namesEtcd.MatchString(strings.Join(words, " ")) {
		err = &EtcdError{errors.New("steward does not understand what its shell runs")}
	}
	return all, err
}

// launch returns a container's command line as the kubelet assembles it.
func (c *PodContainer) launch(file string) Launch {
	l := Launch{Given: conf.Given{Env: conf.Settings{}, Dir: path.Join("/", c.WorkingDir)}}
	if c.EnvFrom.Kind != 0 {
		l.Doubt = "envFrom in " + file
	}
	for _, e := range c.Env {
		s := conf.Setting{
			Value: expandDollars(e.Value, l.Env).Text, Source: file,
			Origin: conf.Origin{Kind: conf.InEnvironment, Name: e.Name},
		}
		if e.ValueFrom.Kind != 0 {
			s.Unclear = "$(" + e.Name + "), which the kubelet sets when the pod starts"
		}
		l.Env[e.Name] = s
	}
	words := append(append([]string{}, c.Command...), c.Args...)
	if len(c.Command) == 0 && (len(c.Args) == 0 || strings.HasPrefix(c.Args[0], "-")) {
		words = append([]string{ImageProgram(c.Image)}, words...)
	}
	for i, word := range words {
		a := expandDollars(word, l.Env)
		a.Source, a.Origin = file, conf.Origin{Kind: conf.InCommand, Index: i - 1}
		l.Args = append(l.Args, a)
	}
	return l
}

var kubeletVariable = regexp.MustCompile(`\$(\$|\([^$)]*\))`)

// expandDollars expands variables as the kubelet does: $(NAME) if the variable is set, and $$ to one dollar.
func expandDollars(text string, env conf.Settings) (a conf.Argument) {
	a.Text = kubeletVariable.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}
		s, ok := env[found[2:len(found)-1]]
		if !ok {
			return found
		}
		a.Unclear = cmp.Or(s.Unclear, a.Unclear)
		return s.Value
	})
	return a
}

// mounts returns the container's volumes that are files of the machine.
func (p *Pod) mounts(c *PodContainer) []Mount {
	var all []Mount
	for _, m := range c.Mounts {
		for _, v := range p.Spec.Volumes {
			host := cmp.Or(v.HostPath.Path, v.Claim.Name)
			if v.Name == m.Name && host != "" && m.MountPath != "" {
				all = append(all, Mount{Host: path.Join(host, m.SubPath), Inside: path.Clean(m.MountPath)})
			}
		}
	}
	return all
}

// playOptions are those of podman kube play.
var playOptions = newOptions(`
	annotation authfile cert-dir configmap context-dir creds ip log-driver log-opt mac-address network
	publish seccomp-profile-root userns`,
	`build force no-hosts no-trunc no-pod-prefix publish-all q quiet replace service-container start tls-verify w
	wait`)

// maxPods bounds how many pods of one file are read.
const maxPods = 256

// followKubePlay follows podman kube play, which runs the pods of a YAML file.
func (r Resolver) followKubePlay(p Process, l Launch) ([]Process, error) {
	found, args, err := playOptions.parse("podman kube play", l.Args)
	if err != nil || len(args) == 0 {
		return nil, aboutEtcd(l.text(), err)
	}
	file := absolute(l.Dir, args[0].Text)
	text, err := r.Read(file)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	for _, o := range found {
		if o.name == "network" {
			p.Network = o.value.Text
		}
	}
	p.AddFiles(file)
	p.ReadOnly = "its settings are in " + file + ", which steward does not rewrite"
	p.Launch.depth = l.depth + 1
	var all []Process
	docs := yaml.NewDecoder(bytes.NewReader(text))
	for range maxPods {
		var n yaml.Node
		var pod Pod
		err := docs.Decode(&n)
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && len(n.Content) > 0 {
			if inner := conf.YAMLField(n.Content[0], "spec", "template"); inner != nil { // a deployment's
				n = *inner
			}
			err = n.Decode(&pod)
		}
		if err != nil {
			return nil, aboutEtcd(string(text), fmt.Errorf("parse %s: %w", file, err))
		}
		for _, c := range pod.Spec.Containers {
			one := p
			if pod.Spec.HostNetwork {
				one.Network = "host"
			}
			one.Ports = map[string]string{}
			for _, port := range c.Ports {
				if port.HostPort != "" {
					one.Ports[port.ContainerPort] = port.HostPort
				}
			}
			some, err := r.FollowPod(one, &pod, &c, file, "podman")
			if err != nil {
				return nil, err
			}
			all = append(all, some...)
		}
	}
	return all, nil
}
