package unit

import (
	"maps"
	"slices"

	"etcd-steward/internal/host/tree"
	"etcd-steward/internal/rootdir"
)

// An Index reads all services of a machine with few system calls. The files of one service can be in dozens
// of places, of which hardly any exist. An Index does not notice later changes, so it serves one pass.
type Index struct {
	tree tree.Tree
	// names has the sorted entries of each of Dirs that is missing or could be listed.
	names    map[string][]string
	defaults map[string]Variable
}

// NewIndex lists the directories of units, and reads systemd's own settings.
func NewIndex(t tree.Tree) *Index {
	x := &Index{tree: t, names: map[string][]string{}, defaults: defaultEnvironment(t)}
	for _, dir := range Dirs {
		names, err := rootdir.Names(t.Real(dir))
		if err == nil || tree.Missing(err) {
			x.names[dir] = names
		}
	}
	return x
}

// lacks reports whether one of Dirs is known to have no entry of that name.
func (x *Index) lacks(dir, name string) bool {
	names, listed := x.names[dir]
	_, found := slices.BinarySearch(names, name)
	return listed && !found
}

// Environment returns the variables of a service's process that files define, and its environment files.
// Unreadable ones have an Err.
func (x *Index) Environment(s *Service, sp Specifiers) (map[string]Variable, []EnvironmentFile) {
	return s.environment(x.tree, sp, maps.Clone(x.defaults))
}
