package host

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// The default directories of the kubelet's static pods: kubeadm's and RKE2's.
const (
	defaultManifests = "/etc/kubernetes/manifests"
	rke2Manifests    = "/var/lib/rancher/rke2/agent/pod-manifests"
)

// maxManifests bounds how many files of the directory are read.
const maxManifests = 256

// kubeletConfig returns the first of the given fields that the kubelet's configuration has, as text.
func (f *finder) kubeletConfig(fields ...string) string {
	text, err := f.Read(cmp.Or(f.kubelet["config"].Value, "/var/lib/kubelet/config.yaml"))
	if err != nil {
		return ""
	}
	d, err := conf.ParseYAML(text)
	if err != nil {
		return ""
	}
	for _, field := range fields {
		if n := conf.YAMLField(d.Root, strings.Split(field, ".")...); n != nil && conf.YAMLText(n) != "" {
			return conf.YAMLText(n)
		}
	}
	return ""
}

// manifestDir returns the directory of the kubelet's static pods.
func (f *finder) manifestDir() string {
	if dir := f.kubelet["pod-manifest-path"].Value; path.IsAbs(dir) &&
		(f.Exists(dir) || !f.Exists(defaultManifests)) {
		return path.Clean(dir)
	}
	if dir := f.kubeletConfig("staticPodPath", "podManifestConfig.path",
		"kubeletArguments.pod-manifest-path"); path.IsAbs(dir) {
		return path.Clean(dir)
	}
	if !f.Exists(defaultManifests) && f.Exists(rke2Manifests) {
		return rke2Manifests
	}
	return defaultManifests
}

// manifestCheck returns the interval at which the kubelet reads that directory.
func (f *finder) manifestCheck() time.Duration {
	text := cmp.Or(f.kubelet["file-check-frequency"].Value, f.kubeletConfig("fileCheckFrequency"))
	if d, err := time.ParseDuration(text); err == nil && d > 0 && d < time.Hour {
		return d
	}
	return 20 * time.Second
}

// A podFile is a file that the kubelet takes for a manifest.
type podFile struct {
	file string
	text []byte
	err  error
}

// podFiles returns the files of a directory by the pods that they define, sorted by name. The kubelet runs
// the last file of a pod, and if that is removed, the one before.
func (f *finder) podFiles(dir string) map[string][]podFile {
	all := map[string][]podFile{}
	names := f.List(dir)
	for _, name := range names[:min(len(names), maxManifests)] {
		file := path.Join(dir, name)
		if st, err := f.Stat(file); strings.HasPrefix(name, ".") || err == nil && st.IsDir() {
			continue
		}
		text, err := f.Read(file)
		key := cmp.Or(PodInManifest(text), file)
		all[key] = append(all[key], podFile{file, text, err})
	}
	return all
}

// StaticPods returns the namespace and name of each static pod, also of those that are held.
func (m *Machine) StaticPods() (all []string) {
	for _, dir := range []string{m.Manifests, m.ParkedDir()} {
		all = slices.AppendSeq(all, maps.Keys(newFinder(m).podFiles(dir)))
	}
	return all
}

// PodInManifest returns the namespace and name of the pod in a manifest; "" if it has none.
func PodInManifest(manifest []byte) string {
	var pod cmdline.Pod
	err := conf.DecodeYAML(manifest, &pod)
	if err != nil || pod.Metadata.Name == "" {
		return ""
	}
	return podKey(&pod)
}

func podKey(pod *cmdline.Pod) string {
	return cmp.Or(pod.Metadata.Namespace, "default") + "/" + pod.Metadata.Name
}

// ParkedDir returns the directory of the manifests of held pods. It is beside the kubelet's, which would run
// every file in its own.
func (m *Machine) ParkedDir() string { return path.Join(path.Dir(m.Manifests), "steward-parked") }

// CopiesOf returns the other files that define a pod, as they are now.
func (m *Machine) CopiesOf(w *Workload) []string {
	var all []string
	for _, p := range newFinder(m).podFiles(m.Manifests)[w.Namespace+"/"+w.Name] {
		if p.file != w.Manifest {
			all = append(all, p.file)
		}
	}
	return all
}

// ParkedFiles returns the parked files that define a pod, without earlier versions.
func (m *Machine) ParkedFiles(w *Workload) (all []string) {
	for _, p := range newFinder(m).podFiles(m.ParkedDir())[w.Namespace+"/"+w.Name] {
		if !strings.Contains(p.file, ".steward-") {
			all = append(all, p.file)
		}
	}
	return all
}

// findPods reads the manifests that the kubelet reads, then those that are held.
func (f *finder) findPods() {
	dir := f.m.Manifests
	running := map[string]bool{}
	for _, from := range []string{dir, f.m.ParkedDir()} {
		all := f.podFiles(from)
		for _, key := range slices.Sorted(maps.Keys(all)) {
			files := all[key]
			if from != dir { // without earlier versions
				files = slices.DeleteFunc(files,
					func(p podFile) bool { return strings.Contains(p.file, ".steward-") })
			}
			if len(files) == 0 {
				continue
			}
			last := files[len(files)-1]
			home, before, err := path.Join(dir, path.Base(last.file)), len(f.m.Etcds), last.err
			if from != dir && running[key] {
				err = fmt.Errorf("ignored: %s runs from %s", key, dir)
			} else if err == nil {
				err = f.addManifest(last.text, last.file, home)
			}
			running[key] = from == dir
			if err != nil && !conf.IsMissing(err) {
				f.noteProblem(last.file, err)
			}
			if len(files) > 1 && from == dir && len(f.m.Etcds) > before {
				f.noteCopies(&f.m.Etcds[len(f.m.Etcds)-1], files[:len(files)-1])
			}
		}
	}
}

// noteCopies notes that other files define the pod of an etcd.
func (f *finder) noteCopies(e *Workload, files []podFile) {
	for _, p := range files {
		e.Copies = append(e.Copies, p.file)
	}
	f.noteProblem(e.Manifest, fmt.Errorf(
		"%s defines the same pod: the kubelet starts etcd from it when this file is removed; "+
			"move it to another directory (etcd restarts within %v)", strings.Join(e.Copies, ", "),
		f.m.ManifestCheck))
}

// addManifest adds the containers of a static pod. home is where the kubelet reads the file if it is not
// held.
func (f *finder) addManifest(text []byte, file, home string) error {
	var pod cmdline.Pod
	if err := conf.DecodeYAML(text, &pod); err != nil {
		return fmt.Errorf("parse the manifest: %w", err)
	}
	for i, c := range pod.Spec.Containers {
		w := Workload{
			Name: pod.Metadata.Name, Kind: StaticPod, Manifest: home, Held: file != home,
			PodContainer: i, Namespace: cmp.Or(pod.Metadata.Namespace, "default"),
		}
		if w.Name == "" {
			w.Name = strings.TrimSuffix(path.Base(home), path.Ext(home))
		}
		if w.Held {
			w.Parked = file
		}
		all, err := f.FollowPod(cmdline.Process{Files: []string{file}}, &pod, &c, file, "")
		if err != nil {
			f.noteMissed(w.Name, file, err)
			continue
		}
		for _, one := range all {
			f.addProcess(w, one)
		}
	}
	return nil
}

// RunsEtcd reports whether a manifest runs an etcd, or seems to.
func (m *Machine) RunsEtcd(text []byte, file string) bool {
	f := newFinder(&Machine{Root: m.Root, Manifests: m.Manifests})
	err := f.addManifest(text, file, file)
	return err != nil || len(f.m.Etcds)+len(f.m.Missed) > 0
}

// WithManifest returns a workload as it would be with another text of its manifest.
func (m *Machine) WithManifest(w *Workload, text []byte) (*Workload, error) {
	f := newFinder(&Machine{Root: m.Root, Manifests: m.Manifests})
	if err := f.addManifest(text, w.File(), w.Manifest); err != nil {
		return nil, err
	}
	for _, now := range slices.Concat(f.m.Etcds, f.m.Parts) {
		if now.PodContainer == w.PodContainer {
			return &now, nil
		}
	}
	return nil, errors.New("the manifest no longer runs " + w.Program)
}
