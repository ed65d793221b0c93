package host

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// finder collects the result of Detect.
type finder struct {
	cmdline.Resolver
	m          *Machine
	specifiers conf.Specifiers
	kubelet    conf.Settings // the flags of the machine's kubelet
}

func newFinder(m *Machine) *finder {
	f := &finder{m: m}
	f.Resolver = cmdline.Resolver{Tree: m.Tree(), Report: f.noteProblem}
	return f
}

// Detect finds what runs etcd and the control plane, from the files below root: "/", or a test's directory.
func Detect(root string) *Machine {
	if root == "" {
		root = "/"
	}
	f := newFinder(&Machine{Root: root})
	f.m.Hostname, f.specifiers = f.hostname(), conf.MachineSpecifiers(f.Tree)
	f.findUnits()
	f.m.Manifests, f.m.ManifestCheck = f.manifestDir(), f.manifestCheck()
	f.findPods()
	f.findContainers("docker", f.DockerContainers())
	f.findSupervisors()
	if len(f.m.Etcds)+len(f.m.Missed) == 0 {
		// Containers that units create look the same, so these count only if nothing else runs an etcd.
		f.findContainers("podman", f.PodmanContainers())
	}
	f.findRKE1()
	slices.SortFunc(f.m.Etcds, compareWorkloads)
	slices.SortFunc(f.m.Parts, compareWorkloads)
	f.findOwner()
	return f.m
}

func compareWorkloads(a, b Workload) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
}

func (f *finder) hostname() string {
	if f.m.Root == "/" && f.Exists("/proc/self") {
		if name, err := os.Hostname(); err == nil {
			return name
		}
	}
	text, _ := f.Read("/etc/hostname") // also in a chroot, where the kernel's name is another machine's
	return strings.TrimSpace(string(text))
}

func (f *finder) noteProblem(path string, err error) {
	if !slices.ContainsFunc(f.m.Problems, func(p Problem) bool {
		return p.Path == path && p.Err.Error() == err.Error()
	}) {
		f.m.Problems = append(f.m.Problems, Problem{Path: path, Err: err})
	}
}

// noteMissed notes something that seems to run etcd in an unknown way.
func (f *finder) noteMissed(name, path string, err error) {
	f.noteProblem(path, fmt.Errorf("%s seems to run etcd, but steward does not understand how: %w", name,
		err))
	f.m.Missed = append(f.m.Missed, name)
}

// addProcess adds a workload with the process that it runs.
func (f *finder) addProcess(w Workload, p cmdline.Process) {
	w.Process = p
	args := p.Launch.Args
	switch {
	case p.Program == "kubelet":
		w.Settings = conf.KubeFlags(args)
		f.kubelet, f.m.Kubelet = w.Settings, &w
	case p.Program != "etcd":
		w.Settings = conf.KubeFlags(args)
		f.m.Parts = append(f.m.Parts, w)
	case len(args) > 0 && (args[0].Text == "gateway" || args[0].Text == "grpc-proxy"):
		// etcd's program, but no member
	default:
		f.addEtcd(w)
	}
}

func (f *finder) addEtcd(e Workload) {
	given := e.Launch.Given
	e.Etcdctl = conf.Settings{}
	for name, s := range given.Env {
		if strings.HasPrefix(name, "ETCDCTL_") && s.Value != "" {
			e.Etcdctl[name] = s
		}
	}
	var err error
	e.Settings, e.Ignored, err = given.Settings(func(inside string) (conf.Settings, error) {
		outside, err := e.HostPath(inside)
		if err != nil {
			return nil, err
		}
		e.Config, e.ConfigArg = outside, inside
		text, err := f.Read(outside)
		if err != nil {
			return nil, err
		}
		e.AddFiles(outside)
		return conf.ReadEtcdYAML(text, outside)
	})
	if e.Settings == nil {
		e.Settings = conf.Settings{}
	}
	if err != nil {
		file := cmp.Or(e.Config, e.File())
		f.noteProblem(file, err)
		if !conf.IsMissing(err) {
			e.Unclear = fmt.Errorf("%s: %w", file, err)
		}
	}
	if e.Unclear != nil {
		e.Settings.Suspect(e.Unclear.Error())
	}
	if proxy := e.Settings["proxy"].Value; proxy == "on" || proxy == "readonly" {
		return // etcd before 3.6 forwards requests then, and is no member either
	}
	e.checkRewritten()
	f.checkDangers(&e)
	for i := range f.m.Etcds {
		if other := &f.m.Etcds[i]; other.SameAs(&e) && other.Namespace == e.Namespace {
			other.merge(&e)
			return
		}
	}
	f.m.Etcds = append(f.m.Etcds, e)
}

// checkDangers notes settings with which etcd does not start, or leaves its cluster.
func (f *finder) checkDangers(e *Workload) {
	if e.Config == "" {
		for _, flag := range e.Launch.Shadowed() {
			f.noteProblem(e.File(), fmt.Errorf("--%s and %s are both set: etcd 3.4 and later refuse to start",
				flag, conf.FlagVariable(flag)))
		}
	}
	if s := e.Settings[forceFlag]; s.On() {
		f.noteProblem(s.Source, fmt.Errorf(
			"force-new-cluster is set for %s: at every start etcd leaves its cluster and forms a new "+
				"one; remove the setting", e.Name))
	}
}

// checkRewritten makes an etcd read-only if every start rewrites the file with its settings: a change would
// be lost.
func (w *Workload) checkRewritten() {
	sources := []string{w.Config}
	for _, flag := range conf.VitalSettings {
		sources = append(sources, w.Settings[flag].Source)
	}
	for _, file := range sources {
		if w.ReadOnly == "" && file != "" && slices.Contains(w.Written, file) {
			w.ReadOnly = fmt.Sprintf("every start of %s writes %s", w.Unit, file)
		}
	}
}

// merge adds another command line with which the unit may run etcd. Settings that differ become unclear.
func (w *Workload) merge(other *Workload) {
	unclear := conf.Setting{Unclear: "which of several commands of " + w.Name + " runs"}
	for flag := range other.Settings {
		if _, ok := w.Settings[flag]; !ok {
			w.Settings[flag] = conf.Setting{}
		}
	}
	dir, err := w.DataDir()
	otherDir, otherErr := other.DataDir()
	for flag, s := range w.Settings {
		if s.Value != other.Settings[flag].Value || s.Unclear != other.Settings[flag].Unclear {
			unclear.Source = s.Source
			w.Settings[flag] = unclear
		}
	}
	if dir != otherDir || errors.Join(err, otherErr) != nil {
		unclear.Source = ""
		w.Settings["data-dir"] = unclear
	}
	w.AddFiles(other.Files...)
	if w.Unclear == nil {
		w.Unclear = other.Unclear
	}
}

// findContainers adds the etcds that a container engine alone keeps running.
func (f *finder) findContainers(runtime string, containers []cmdline.Stored) {
	for _, c := range containers {
		if !c.Lives || strings.HasPrefix(c.Name, "k8s_") {
			continue
		}
		w := Workload{Name: c.Name, Kind: Container, Runtime: runtime}
		all, err := f.FollowContainer(cmdline.Process{
			Files: []string{c.File}, Fixed: true,
			ReadOnly: runtime + " runs it, and its settings were fixed when the container was created",
		}, cmdline.Launch{}, c.ContainerRun)
		if err != nil {
			f.noteMissed("container "+c.Name, c.File, err)
		}
		for _, one := range all {
			before := len(f.m.Etcds)
			if f.addProcess(w, one); f.isKnown(before) {
				f.m.Etcds = f.m.Etcds[:before]
			}
		}
	}
}

// isKnown reports whether the last etcd has the data of one before: then a unit created its container.
func (f *finder) isKnown(last int) bool {
	if last == len(f.m.Etcds) {
		return false
	}
	mine, err := f.m.Etcds[last].DataDir()
	return err == nil && slices.ContainsFunc(f.m.Etcds[:last], func(e Workload) bool {
		dir, err := e.DataDir()
		return err == nil && dir == mine
	})
}

// supervisorFiles are configurations of programs other than systemd that start services.
var supervisorFiles = []string{
	"/etc/supervisord.conf", "/etc/supervisor/supervisord.conf", "/etc/supervisor/conf.d/*",
	"/etc/supervisord.d/*", "/etc/rc.local",
	"/etc/rc.d/rc.local", "/etc/crontab", "/etc/cron.d/*", "/var/spool/cron/crontabs/*",
	"/var/spool/cron/root", "/etc/inittab",
	"/etc/monit/conf.d/*", "/etc/init/etcd*.conf", "/etc/dinit.d/*",
}

// supervisorDirs are those of runit, daemontools and s6: each service has a directory with a program called
// run.
var supervisorDirs = []string{
	"/etc/service", "/service", "/etc/sv", "/var/service", "/run/service", "/etc/s6",
	"/etc/s6/sv", "/etc/s6-rc/source", "/etc/s6-overlay/s6-rc.d",
}

// findSupervisors notes the files by which something other than systemd seems to start etcd.
func (f *finder) findSupervisors() {
	files := slices.Clone(supervisorFiles)
	for _, dir := range supervisorDirs {
		for _, name := range f.List(dir) {
			files = append(files, path.Join(dir, name, "run"))
		}
	}
	seen := map[string]bool{}
	for _, pattern := range files {
		for _, file := range f.Glob(pattern) {
			text, err := f.Read(file)
			if err != nil || seen[f.Real(file)] {
				continue
			}
			seen[f.Real(file)] = true
			if f.supervisesEtcd(file, string(text)) {
				f.noteMissed(file, file, errors.New("systemd does not start it"))
			}
		}
	}
}

// supervisesEtcd reports whether a configuration or a program called run starts etcd, itself or by a script.
func (f *finder) supervisesEtcd(file, text string) bool {
	runsEtcd := func(dir string, words ...string) bool {
		some, err := f.Follow(cmdline.Process{}, cmdline.Launch{
			Given: conf.Given{Args: conf.FromScript(file, words), Dir: dir},
		})
		var about *cmdline.EtcdError
		return errors.As(err, &about) ||
			slices.ContainsFunc(some, func(p cmdline.Process) bool { return p.Program == "etcd" })
	}
	if strings.HasPrefix(text, "#!") && runsEtcd(path.Dir(file), file) {
		return true
	}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if lineStartsEtcd(line) || cmdline.HasEtcdFlags(line) && !strings.HasPrefix(line, "#") {
			return true
		}
		words, err := conf.UnitWords(commandOf(line))
		if err != nil {
			continue
		}
		all := make([]string, 0, len(words))
		for _, word := range words {
			all = append(all, word.Text)
		}
		if runsEtcd("/", all...) {
			return true
		}
	}
	return false
}

// commandOf returns the value of command=, as supervisord and dinit have it.
func commandOf(line string) string {
	if name, command, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "command" {
		return strings.TrimSpace(command)
	}
	return ""
}

// lineStartsEtcd reports whether a line of a configuration runs etcd: one of its words is the program, and
// not an argument of another one.
func lineStartsEtcd(line string) bool {
	if strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";") {
		return false
	}
	if command := commandOf(line); command != "" {
		line = command
	}
	for i, word := range strings.Fields(line) {
		word = strings.Trim(word, "\"'")
		if cmdline.ProgramOf(word) == "etcd" && (i == 0 || strings.HasPrefix(line, "exec ")) ||
			cmdline.InBin(word) {
			return true
		}
	}
	return false
}
