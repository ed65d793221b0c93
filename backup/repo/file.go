package repo

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

const (
	memoryKind    = "remembered"
	memoryFormat  = 1
	memoryFileMax = 64 << 10
)

// LoadMemory reads a memory. It is zero if the file does not exist, and after an error.
func LoadMemory(path string) (m Memory, _ error) {
	doc, err := rootdir.ReadFile(path, memoryFileMax)
	if err == nil {
		err = object.Unseal(memoryKind, memoryFormat, doc, &m)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Memory{}, fmt.Errorf("read %s: %w", path, err)
	}
	return m, nil
}

// Save writes the memory unless the file has it already: the disk may be etcd's.
func (m Memory) Save(path string) error {
	doc, err := object.Seal(memoryKind, memoryFormat, m)
	if err != nil {
		return err
	}
	if old, _ := rootdir.ReadFile(path, memoryFileMax); bytes.Equal(old, doc) {
		return nil
	}
	if err := rootdir.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, doc, 0o600)
}
