package install

import (
	"maps"
	"slices"
	"strings"
)

// An UnmappedHostsError names the hosts that have no successor.
type UnmappedHostsError struct {
	// Files has, for each host, one file that names it.
	Files map[string]string
}

// Hosts returns them sorted.
func (e *UnmappedHostsError) Hosts() []string { return slices.Sorted(maps.Keys(e.Files)) }

func (e *UnmappedHostsError) Error() string {
	var found []string
	for _, host := range e.Hosts() {
		found = append(found, host+" in "+e.Files[host])
	}
	return "the kit has addresses of the old site that the map lacks: " + strings.Join(found, ", ")
}
