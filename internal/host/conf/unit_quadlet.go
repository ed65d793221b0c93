package conf

import (
	"path"
	"slices"
	"strings"
)

// quadletDirs are the directories of podman's generator, by precedence. Those below them count as well.
var quadletDirs = []string{
	"/run/containers/systemd", "/etc/containers/systemd",
	"/usr/share/containers/systemd",
}

// Bounds of the search below quadletDirs.
const (
	maxQuadletDepth = 8
	maxQuadlets     = 1024
)

// quadlets returns the files of podman's generator by name.
func quadlets(t Tree) map[string]string {
	all := map[string]string{}
	var look func(dir string, depth int)
	look = func(dir string, depth int) {
		for _, name := range t.List(dir) {
			file := path.Join(dir, name)
			switch path.Ext(name) {
			case ".container", ".kube", ".volume", ".pod", ".image":
				if _, taken := all[name]; !taken && len(all) < maxQuadlets {
					all[name] = file
				}
			case ".d":
			default:
				if st, err := t.Stat(file); err == nil && st.IsDir() && depth < maxQuadletDepth {
					look(file, depth+1)
				}
			}
		}
	}
	for _, dir := range quadletDirs {
		look(dir, 0)
	}
	return all
}

// generatedServices returns the units that a generator makes from other files, with those files: podman's
// containers, and init scripts named after etcd.
func generatedServices(t Tree) map[string]string {
	units := map[string]string{}
	for name, file := range quadlets(t) {
		stem := strings.TrimSuffix(name, path.Ext(name))
		if ext := path.Ext(name); ext != ".container" && ext != ".kube" || strings.HasSuffix(stem, "@") {
			continue
		}
		entries, _ := readQuadlet(t, file)
		for _, section := range []string{"Container", "Kube"} {
			if own := LastValue(entries, section, "ServiceName"); own != "" {
				stem = own
			}
		}
		units[stem+".service"] = file
	}
	for _, name := range t.List("/etc/init.d") {
		unit := name + ".service"
		if strings.Contains(name, "etcd") && !strings.ContainsAny(name, ".~") && units[unit] == "" {
			units[unit] = path.Join("/etc/init.d", name)
		}
	}
	return units
}

// readQuadlet reads a file of podman's generator with its drop-ins, and returns the files as well.
func readQuadlet(t Tree, file string) ([]UnitEntry, []string) {
	text, err := t.Read(file)
	if err != nil {
		return nil, nil
	}
	s := &Service{}
	s.add(file, text)
	files := []string{file}
	for _, name := range t.List(file + ".d") {
		drop := path.Join(file+".d", name)
		if text, err := t.Read(drop); err == nil && strings.HasSuffix(name, ".conf") {
			s.add(drop, text)
			files = append(files, drop)
		}
	}
	return s.Entries, files
}

// generate fills a service without a file as its generator does.
func (s *Service) generate(t Tree) bool {
	file := generatedServices(t)[s.Name]
	if file == "" {
		return false
	}
	s.Path = file
	command := file + " start"
	if strings.HasPrefix(file, "/etc/init.d/") {
		s.Entries = append(s.Entries, UnitEntry{
			Section: "Service", Name: "ExecStart", Value: command,
			File: file,
		})
		return true
	}
	entries, files := readQuadlet(t, file)
	s.Entries = append(s.Entries, entries...)
	s.DropIns = append(s.DropIns, files[min(1, len(files)):]...)
	q := quadlet{t: t, all: quadlets(t), file: file, entries: entries}
	s.Entries = append(s.Entries, UnitEntry{
		Section: "Service", Name: "ExecStart",
		Value: q.command(strings.TrimSuffix(s.Name, ".service")), File: file,
	})
	return true
}

// A quadlet is one file of podman's generator, beside all others.
type quadlet struct {
	t       Tree
	all     map[string]string
	file    string
	entries []UnitEntry
}

// quadletOptions are the options of podman run for the keys that matter here.
var quadletOptions = []struct{ key, option string }{
	{"ContainerName", "--name"},
	{"Network", "--network"},
	{"Volume", "--volume"},
	{"Mount", "--mount"},
	{"PublishPort", "--publish"},
	{"EnvironmentFile", "--env-file"},
	{"Entrypoint", "--entrypoint"},
	{"WorkingDir", "--workdir"},
}

// command returns the relevant parts of the command line that podman's generator writes.
func (q quadlet) command(stem string) string {
	if kube := LastValue(q.entries, "Kube", "Yaml"); kube != "" {
		return "/usr/bin/podman kube play " + requote(q.beside(kube))
	}
	words := []string{"/usr/bin/podman", "run", "--replace", "--rm"}
	if LastValue(q.entries, "Container", "ContainerName") == "" {
		words = append(words, "--name=systemd-"+stem)
	}
	if slices.Contains([]string{"true", "yes", "1", "on"}, LastValue(q.entries, "Container", "EnvironmentHost")) {
		words = append(words, "--env-host")
	}
	pod, _ := readQuadlet(q.t, q.all[LastValue(q.entries, "Container", "Pod")]) // it has the network
	for _, o := range quadletOptions {
		for _, e := range append(ListEntries(q.entries, "Container", o.key), ListEntries(pod, "Pod", o.key)...) {
			words = append(words, o.option+"="+q.resolveValue(o.key, e.Value))
		}
	}
	for _, e := range ListEntries(q.entries, "Container", "Environment") {
		for _, w := range assignments(e.Value) {
			words = append(words, "--env="+w.Text)
		}
	}
	for _, e := range ListEntries(q.entries, "Container", "PodmanArgs") {
		more, _ := UnitWords(e.Value)
		for _, w := range more {
			words = append(words, w.Text)
		}
	}
	image := LastValue(q.entries, "Container", "Image")
	if strings.HasSuffix(image, ".image") {
		entries, _ := readQuadlet(q.t, q.all[image])
		image = LastValue(entries, "Image", "Image")
	}
	words = append(words, image)
	for i, w := range words {
		words[i] = requote(w)
	}
	return strings.TrimSpace(strings.Join(words, " ") + " " + LastValue(q.entries, "Container", "Exec"))
}

// beside resolves a path as the generator does: relative to the file.
func (q quadlet) beside(name string) string {
	if path.IsAbs(name) || strings.HasPrefix(name, "%") {
		return name
	}
	return path.Join(path.Dir(q.file), name)
}

// resolveValue returns a key's value, with other files of the generator resolved.
func (q quadlet) resolveValue(key, value string) string {
	switch key {
	case "EnvironmentFile":
		return q.beside(value)
	case "Volume":
		from, rest, ok := strings.Cut(value, ":")
		switch {
		case ok && strings.HasPrefix(from, "."):
			return q.beside(from) + ":" + rest
		case ok && strings.HasSuffix(from, ".volume"):
			return q.volume(from) + ":" + rest
		}
	case "Mount":
		fields := strings.Split(value, ",")
		for i, field := range fields {
			if name, from, ok := strings.Cut(field, "="); ok && strings.HasSuffix(from, ".volume") {
				fields[i] = name + "=" + q.volume(from)
			}
		}
		return strings.Join(fields, ",")
	}
	return value
}

// volume returns a volume's name, or the directory that it binds.
func (q quadlet) volume(name string) string {
	entries, _ := readQuadlet(q.t, q.all[name])
	device, options := LastValue(entries, "Volume", "Device"), strings.Split(LastValue(entries, "Volume", "Options"),
		",")
	bound := LastValue(entries, "Volume", "Type") == "bind" || slices.Contains(options, "bind")
	if path.IsAbs(device) && bound {
		return device
	}
	if own := LastValue(entries, "Volume", "VolumeName"); own != "" {
		return own
	}
	return "systemd-" + strings.TrimSuffix(name, ".volume")
}

// requote quotes a word, but keeps its specifiers and variables.
func requote(word string) string { return strings.ReplaceAll(QuoteUnitWord(word, false), "%%", "%") }
