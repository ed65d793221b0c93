package conf

import (
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"

	"etcd-steward/internal/rootdir"
)

// UnitDirs are systemd's directories of system units, by precedence. Transient units are not read.
var UnitDirs = []string{
	"/etc/systemd/system", "/run/systemd/system", "/run/systemd/generator", "/usr/local/lib/systemd/system",
	"/usr/lib/systemd/system", "/lib/systemd/system",
	"/run/systemd/generator.late", "/usr/lib64/systemd/system", // the last on CoreOS
}

// Service is a service with its drop-ins.
type Service struct {
	Name    string // etcd.service
	Path    string // of its own file, below any mask
	DropIns []string
	Entries []UnitEntry // of all files, in the order in which systemd reads them
	// Masked reports that an empty file or a link to /dev/null overrides it.
	Masked bool
}

// runningUnitsDir has a link for each running unit.
const runningUnitsDir = "/run/systemd/units"

// Services returns the names of all services, without aliases. Of templates, it returns the instances that
// another unit wants, and running ones.
func Services(t Tree) []string {
	seen := map[string]bool{}
	for _, dir := range UnitDirs {
		for _, name := range t.List(dir) {
			if slices.Contains([]string{".wants", ".requires", ".upholds"}, path.Ext(name)) {
				for _, instance := range t.List(path.Join(dir, name)) {
					if strings.Contains(instance, "@") && strings.HasSuffix(instance, ".service") {
						seen[instance] = true
					}
				}
			}
			if !strings.HasSuffix(name, ".service") || strings.HasSuffix(name, "@.service") {
				continue
			}
			if to := t.Link(path.Join(dir, name)); to != "" && to != "/dev/null" && path.Base(to) != name {
				continue // an alias
			}
			seen[name] = true
		}
	}
	for _, link := range t.List(runningUnitsDir) {
		name, ok := strings.CutPrefix(link, "invocation:")
		if ok && strings.Contains(name, "@") && strings.HasSuffix(name, ".service") {
			seen[name] = true
		}
	}
	for name := range generatedServices(t) {
		seen[name] = true
	}
	return slices.Sorted(maps.Keys(seen))
}

// LoadService reads a service and its drop-ins. The error is that of an unreadable file, or fs.ErrNotExist if
// the service has none.
func LoadService(t Tree, name string) (*Service, error) { return (&UnitIndex{tree: t}).Load(name) }

// Load returns the same as the function of that name.
func (x *UnitIndex) Load(name string) (*Service, error) {
	t := x.tree
	s := &Service{Name: name}
	var last error
	for _, file := range append([]string{name}, unitTemplate(name)...) {
		for _, dir := range UnitDirs {
			if x.lacks(dir, file) {
				last = syscall.ENOENT
				continue
			}
			p := path.Join(dir, file)
			if isMask(t, p) {
				s.Masked = true
				continue
			}
			text, err := t.Read(p)
			if IsMissing(err) {
				last = err
				continue
			}
			if err != nil {
				s.Path = p
				return s, err
			}
			s.Path = p
			s.add(p, text)
			return s, s.dropIns(x)
		}
	}
	if s.generate(t) {
		return s, s.dropIns(x)
	}
	return s, last
}

func (s *Service) add(file string, text []byte) {
	for _, e := range ParseUnit(text) {
		e.File = file
		s.Entries = append(s.Entries, e)
	}
}

// isMask reports whether a file masks the unit: it is a link to /dev/null, or empty.
func isMask(t Tree, p string) bool {
	if t.Link(p) == "/dev/null" {
		return true
	}
	st, err := t.Stat(p)
	return err == nil && st.Mode().IsRegular() && st.Size() == 0
}

// unitTemplate returns the file of an instance: etcd@.service for etcd@a.service.
func unitTemplate(name string) []string {
	prefix, _, found := strings.Cut(name, "@")
	if !found {
		return nil
	}
	return []string{prefix + "@.service"}
}

// dropIns reads the drop-ins in the order of their names. Of several with one name, the first directory
// counts.
func (s *Service) dropIns(x *UnitIndex) error {
	t := x.tree
	files := map[string]string{}
	for _, sub := range dropInDirs(s.Name) {
		for _, dir := range UnitDirs {
			if x.lacks(dir, sub) {
				continue
			}
			dir = path.Join(dir, sub)
			for _, name := range t.List(dir) {
				if _, taken := files[name]; !taken && strings.HasSuffix(name, ".conf") && name[0] != '.' {
					files[name] = path.Join(dir, name)
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if isMask(t, files[name]) {
			continue
		}
		text, err := t.Read(files[name])
		if IsMissing(err) {
			continue // a broken link
		}
		s.DropIns = append(s.DropIns, files[name])
		if err != nil {
			return err
		}
		s.add(files[name], text)
	}
	return nil
}

// dropInDirs returns the names of a unit's drop-in directories, the most specific first: a-b.service.d,
// a-.service.d, service.d.
func dropInDirs(name string) []string {
	dirs := []string{name + ".d"}
	for _, t := range unitTemplate(name) {
		dirs = append(dirs, t+".d")
	}
	stem := strings.TrimSuffix(name, ".service")
	for i := len(stem) - 1; i > 0; i-- {
		if stem[i-1] == '-' {
			dirs = append(dirs, stem[:i]+".service.d")
		}
	}
	return append(dirs, "service.d")
}

// Files returns the files that define the service, by increasing precedence.
func (s *Service) Files() []string { return append([]string{s.Path}, s.DropIns...) }

// A UnitIndex reads all services of a machine with few system calls. The files of one service can be in
// dozens of places, of which hardly any exist. It does not notice later changes, so it serves one pass.
type UnitIndex struct {
	tree Tree
	// names has the sorted entries of each of UnitDirs that is missing or could be listed.
	names    map[string][]string
	defaults map[string]ServiceVariable
}

// NewUnitIndex lists the directories of units, and reads systemd's own settings.
func NewUnitIndex(t Tree) *UnitIndex {
	x := &UnitIndex{tree: t, names: map[string][]string{}, defaults: defaultEnvironment(t)}
	for _, dir := range UnitDirs {
		names, err := rootdir.Names(t.Real(dir))
		if err == nil || IsMissing(err) {
			x.names[dir] = names
		}
	}
	return x
}

// lacks reports whether one of UnitDirs is known to have no entry of that name.
func (x *UnitIndex) lacks(dir, name string) bool {
	names, listed := x.names[dir]
	_, found := slices.BinarySearch(names, name)
	return listed && !found
}

// Environment returns the variables of a service's process that files define, and its environment files.
// Unreadable ones have an Err.
func (x *UnitIndex) Environment(s *Service, sp Specifiers) (map[string]ServiceVariable, []EnvironmentFile) {
	return s.environment(x.tree, sp, maps.Clone(x.defaults))
}
