package atomicfile

import (
	"encoding/json"
	"path/filepath"

	"etcd-steward/internal/rootdir"
)

const maxStateSize = 1 << 20

// WriteState replaces a document, and creates its directory if necessary.
func WriteState[T any](dir, name string, value T) error {
	text, err := json.Marshal(value)
	if err == nil {
		dir, err = rootdir.MakeState(dir)
	}
	if err != nil {
		return err
	}
	return Write(filepath.Join(dir, name), text, 0o600)
}

// ReadState returns a document. The error is [io/fs.ErrNotExist] only if there is none.
func ReadState[T any](dir, name string) (value T, err error) {
	dir, err = rootdir.OpenState(dir)
	if err != nil {
		return value, err
	}
	text, err := rootdir.ReadFile(filepath.Join(dir, name), maxStateSize)
	if err == nil {
		err = json.Unmarshal(text, &value)
	}
	return value, err
}
