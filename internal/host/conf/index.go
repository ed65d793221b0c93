package conf

import (
	"maps"
	"slices"

	"etcd-steward/internal/rootdir"
)

// An UnitIndex reads all services of a machine with few system calls. The files of one service can be in dozens
// of places, of which hardly any exist. An UnitIndex does not notice later changes, so it serves one pass.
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
