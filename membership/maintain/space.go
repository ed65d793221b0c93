package maintain

import (
	"fmt"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// FreeSpace is how many bytes are free on the disk of each member's database, by member ID. It lacks the
// members whose disk cannot be seen from here.
type FreeSpace map[uint64]int64

// spaceFor returns how many bytes a defragmentation needs: it writes the data in use to a second file before
// the first is removed.
func spaceFor(inUse int64) int64 { return inUse + inUse/10 }

// Narrow wants space for the second file. Without it, etcd would stop halfway and keep the old file; but the
// disk would be full, and the next entry of the log would end etcd.
func (f FreeSpace) Narrow(v *probe.View, d Defrag) (all []membership.Gate) {
	for _, s := range d.Steps {
		free, seen := f[s.Member]
		a := v.ByID(s.Member)
		if !seen || a == nil || free >= spaceFor(a.DBInUse) {
			continue
		}
		all = append(all, membership.Gate{
			Rule: "the disk has space for the data in use and 10 % more", Member: s.Member,
			Evidence: fmt.Sprintf("%s has %s free for %s", s.Name, term.Bytes(free), term.Bytes(a.DBInUse)),
			Safe:     hint.Plain("free space on that disk first"),
		})
	}
	return all
}

// Unseen returns the names of the members whose disk cannot be seen from here.
func (f FreeSpace) Unseen(d Defrag) (names []string) {
	for _, s := range d.Steps {
		if _, seen := f[s.Member]; !seen {
			names = append(names, s.Name)
		}
	}
	return names
}
