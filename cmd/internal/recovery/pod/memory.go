package pod

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/input"
)

// A memory is what a member knows beyond etcd's data, and must still know after a restart.
type memory struct {
	recovery.Memory
	// Joins are the peer URLs of the cluster that it has left in order to join again. Its entry is gone then,
	// so the store's list would no longer lead it there.
	Joins    []string    `json:"joins,omitempty"`
	Restored restoration `json:"restored,omitzero"`
}

// A restoration is the one that has made this volume's data.
type restoration struct {
	At time.Time `json:"at"`
	// Point is set if a person has asked for one.
	Point string `json:"point,omitempty"`
	// IsStored reports that the new cluster has had a backup.
	IsStored bool `json:"stored,omitempty"`
}

func (e *etcd) memoryFile() string { return filepath.Join(e.own(), "memory.json") }

// readMemory takes a file that cannot be read for the note of a successor, since it may be one.
func (e *etcd) readMemory(d recovery.Disk) (m memory) {
	text, err := input.ReadFile(e.memoryFile(), maxAnswer)
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.Memory = recovery.Memory{Cluster: d.Cluster, Seen: "(" + e.memoryFile() + " cannot be read)"}
	}
	return m
}

// remember writes only what is news, so a sound start writes nothing.
func (m *member) remember(next memory) error {
	for _, x := range []*memory{&next, &m.memory} {
		if x.Seen == "" && x.Stored == "" && len(x.Overruled) == 0 {
			x.Memory = recovery.Memory{}
		}
	}
	if reflect.DeepEqual(next, m.memory) {
		return nil
	}
	m.memory = next
	return writeDocument(m.etcd.memoryFile(), next)
}

func writeDocument[T memory | request | pointRequest](file string, document T) error {
	text, err := json.Marshal(document)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(file), 0o700)
	}
	if err != nil {
		return err
	}
	return atomicfile.Write(file, text, 0o600)
}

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
