// Package oldsite has the error of a node kit with addresses that a map lacks. Package move returns it, and
// `steward recover` asks for those addresses.
package oldsite

import (
	"maps"
	"slices"
	"strings"
)

// An Error names the hosts that have no successor.
type Error struct {
	// Files has, for each host, one file that names it.
	Files map[string]string
}

// Hosts returns them sorted.
func (e *Error) Hosts() []string { return slices.Sorted(maps.Keys(e.Files)) }

func (e *Error) Error() string {
	var found []string
	for _, host := range e.Hosts() {
		found = append(found, host+" in "+e.Files[host])
	}
	return "the kit has addresses of the old site that the map lacks: " + strings.Join(found, ", ")
}
