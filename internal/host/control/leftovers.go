package control

import (
	"errors"
	"slices"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// RemoveLeftovers removes the temporary files of a process that was killed while it held a unit, or while it
// made or undid changes under a tag. No other process may change the machine meanwhile.
func RemoveLeftovers(m *host.Machine, tag string) (err error) {
	ed := editor{m, tag}
	var written []string
	for _, file := range ed.ownFiles() {
		kept := m.Path(ed.keptPath(file))
		written = append(written, m.Path(ed.currentPath(file)), kept, kept+newMark,
			ed.undonePath(Edit{Path: file, Tag: tag}))
	}
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		if w.Kind == host.Unit {
			written = append(written, m.Path(dropInPath(w.Unit, holdFile)))
		}
	}
	slices.Sort(written)
	for _, path := range slices.Compact(written) {
		if real, refused := disk.Resolve(path); refused == nil { // otherwise nothing was written there
			err = errors.Join(err, atomicfile.RemoveLeftovers(real))
		}
	}
	return err
}
