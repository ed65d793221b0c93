package host

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// Kind is what keeps a process running.
type Kind string

// The kinds.
const (
	Unit      Kind = "systemd unit"
	StaticPod Kind = "static pod"
	// Container is restarted by docker or podman alone. Steward does not change it.
	Container Kind = "container"
)

// Machine is the result of Detect.
type Machine struct {
	// Root is "/", or a directory that stands for it. Other paths in this package do not include it: Path
	// adds it.
	Root     string
	Hostname string
	// Manifests is the kubelet's directory of static pods, and ManifestCheck the interval at which it is
	// read.
	Manifests     string
	ManifestCheck time.Duration
	// Etcds are sorted by name.
	Etcds []Workload
	// Parts are the other programs of a Kubernetes control plane: kube-apiserver, kube-controller-manager,
	// kube-scheduler.
	Parts []Workload
	// Kubelet is the machine's kubelet, or nil.
	Kubelet *Workload
	// Owner is the distribution that manages this machine's etcd, or nil. Call Refuse before any change.
	Owner *Distribution
	// Problems are files that cannot be used, and dangerous settings.
	Problems []Problem
	// Missed are units and manifests that seem to run an etcd in an unknown way. No other etcd is created
	// then.
	Missed []string

	rancher *rancher // its k3s or RKE2, with or without an etcd
	noEtcd  error    // why its k0s runs none
}

// Workload is an etcd, or a part of a control plane, that systemd, the kubelet or a container engine keeps
// running.
type Workload struct {
	cmdline.Process
	// Name is that of the unit without suffix, of the pod or of the container.
	Name string
	Kind Kind
	Unit string // etcd.service; "" if it is not a unit
	// Manifest is where the kubelet reads a static pod. While the pod is held, the file is at Parked.
	Manifest, Parked string
	// Copies are other files in the kubelet's directory that define the same pod.
	Copies []string
	// Namespace and PodContainer tell which container of the manifest it is.
	Namespace    string
	PodContainer int
	// Held reports that the workload cannot start, also after a reboot.
	Held bool
	// Runtime is docker or podman, for a Container.
	Runtime string
	// User and Group are those of the unit; "" is root.
	User, Group string
	// Service is the unit as systemd reads it.
	Service *conf.ResolvedService
	// Settings are those of an etcd, or the flags of a part.
	Settings conf.Settings
	// Etcdctl are the variables for etcdctl among etcd's own, as kubespray sets them: ETCDCTL_CERT.
	Etcdctl conf.Settings
	// Ignored are flags and variables that have no effect, since etcd reads a config file.
	Ignored conf.Settings
	// Config is the path of etcd's YAML file on the machine, or "". ConfigArg is its path as etcd sees it.
	Config, ConfigArg string
}

// Problem is a file that cannot be used, or has a dangerous setting.
type Problem struct {
	Path string
	Err  error
}

// String implements fmt.Stringer.
func (p Problem) String() string { return p.Path + ": " + p.Err.Error() }

// Tree returns the machine's files.
func (m *Machine) Tree() conf.Tree { return conf.Tree(m.Root) }

// Path returns a path of this machine below Root.
func (m *Machine) Path(name string) string { return m.Tree().Real(name) }

// WayOut is the hint for an etcd that steward does not understand.
const WayOut = "to back it up, set its endpoints in /etc/steward/steward.yaml: clusters: [{name: main, " +
	"endpoints: [\"https://ADDRESS:2379\"]}]"

// Etcd returns the etcd of that name; "" means the only one.
func (m *Machine) Etcd(name string) (*Workload, error) {
	e, err := m.Named(name)
	if err == nil && e.Unclear != nil {
		return nil, fail.Refused(fmt.Errorf("cannot determine the settings of %s: %w", e.Label(), e.Unclear),
			"run steward as root, or fix the file")
	}
	return e, err
}

// HasMember reports whether the machine has an etcd that is configured as a member.
func (m *Machine) HasMember() bool {
	return slices.ContainsFunc(m.Etcds, func(e Workload) bool { return !e.Bare() })
}

// Named is like Etcd, but also returns an etcd with unclear settings.
func (m *Machine) Named(name string) (*Workload, error) {
	var found []*Workload
	labels := make([]string, 0, len(m.Etcds))
	for i := range m.Etcds {
		e := &m.Etcds[i]
		labels = append(labels, e.Label())
		if name == "" || e.Name == name {
			found = append(found, e)
		}
	}
	all := strings.Join(labels, ", ")
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1 && name == "":
		return nil, fail.New(fail.Usage, fmt.Errorf("this machine has %d etcds: %s", len(found), all),
			"select one with --etcd NAME")
	case len(found) > 1:
		return nil, fail.New(fail.Usage, fmt.Errorf("this machine has %d etcds named %q: %s", len(found),
			name, all), "remove the unit or manifest that is no longer used")
	case len(labels) > 0:
		return nil, fail.New(fail.Usage, fmt.Errorf("this machine has no etcd %q, only %s", name, all), "")
	case m.NoEtcd() != nil:
		return nil, m.NoEtcd()
	}
	err := errors.New("no etcd found on this machine: no unit and no static pod runs one")
	advice := hint.Plain("run steward where etcd runs, as root")
	if len(m.Missed) > 0 {
		err, advice = fmt.Errorf("%s seems to run etcd, but steward does not understand how", m.Missed[0]),
			hint.F("{steward config show} gives the reason; %s", WayOut)
	} else if len(m.Problems) > 0 {
		advice = hint.F("check %s", m.Problems[0].String())
	}
	return nil, fail.New(fail.Usage, err, advice)
}

// Part returns all parts that run a program, as in kube-apiserver.
func (m *Machine) Part(program string) []*Workload {
	var all []*Workload
	for i := range m.Parts {
		if m.Parts[i].Program == program {
			all = append(all, &m.Parts[i])
		}
	}
	return all
}

// Label returns the name, and the unit or file that defines the workload.
func (w *Workload) Label() string {
	if w.Kind == Unit {
		return w.Name + " (" + w.Unit + ")"
	}
	return w.Name + " (" + w.File() + ")"
}

// File returns the file that defines the workload: the unit's own, or the manifest wherever it is now.
func (w *Workload) File() string {
	switch {
	case w.Parked != "":
		return w.Parked
	case w.Kind == StaticPod:
		return w.Manifest
	case w.Service != nil:
		return w.Service.Path
	case len(w.Files) > 0:
		return w.Files[0]
	}
	return ""
}

// SameAs reports whether two workloads have the same definition.
func (w *Workload) SameAs(other *Workload) bool {
	return w.Name == other.Name && w.Program == other.Program && w.Unit == other.Unit &&
		w.Manifest == other.Manifest && w.PodContainer == other.PodContainer
}

// HostPath translates a path of the process to this machine.
func (w *Workload) HostPath(name string) (string, error) {
	if !path.IsAbs(name) {
		if w.Launch.DirUnclear != "" {
			return "", fmt.Errorf("cannot determine the working directory of %s: it depends on %s", w.Name,
				w.Launch.DirUnclear)
		}
		name = path.Join("/", w.Launch.Dir, name)
	}
	outside, ok := w.Outside(name)
	if !ok {
		return "", fmt.Errorf("%s of %s is inside the container: no mount maps it to a file of this machine",
			name, w.Name)
	}
	return outside, nil
}

// ByHand returns how a person stops the workload.
func (w *Workload) ByHand() string {
	switch w.Kind {
	case Container:
		return hint.F("{%s stop %s}", w.Runtime, w.Name).String()
	case StaticPod:
		return "move " + w.Manifest + " out of the kubelet's directory"
	}
	return hint.F("{systemctl stop %s}", w.Unit).String()
}
