package pod

import (
	"path/filepath"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host/disk"
)

// servedFile returns the file that notes a start of etcd in this pod; "" if there is no place for the file.
// The state directory outlives a container, and ends with the pod. The volume outlives both.
func (e *etcd) servedFile() string {
	dir := config.StateDirectory()
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "served-"+filepath.Base(e.name))
}

// hasServed is false during a join, in which the member removes its own entry.
func (m *member) hasServed() bool {
	return len(m.memory.Joins) == 0 && disk.Exists(m.etcd.servedFile())
}

func (m *member) noteServed() {
	if file := m.etcd.servedFile(); file != "" && !disk.Exists(file) {
		if err := atomicfile.Write(file, nil, 0o600); err != nil {
			m.warn("if this member is removed, it will join again", err)
		}
	}
}
