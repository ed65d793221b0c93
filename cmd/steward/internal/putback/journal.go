package putback

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

// A Journal lets the same command finish an interrupted run. "The newest point" or "15 minutes ago" would
// otherwise mean another point by then.
type Journal struct {
	Began    time.Time       `json:"began"`
	Timeline object.Timeline `json:"timeline,omitzero"` // zero for a file
	Revision object.Revision `json:"revision"`
	// Compared and After are those of the Job.
	Compared int64  `json:"compared_revision"`
	After    []byte `json:"after,omitempty"`

	path  string
	saved time.Time
}

const (
	// journalLife is how long a run counts as interrupted. Later, the same command is a new request.
	journalLife = 24 * time.Hour
	// journalBytes has room for a key of the largest request.
	journalBytes = 16 << 20
	savesApart   = time.Second
)

// OpenJournal returns the journal of a command on a cluster. Began is zero unless a run was interrupted.
func OpenJournal(dir string, cluster uint64, command string) (*Journal, error) {
	path := filepath.Join(dir, fmt.Sprintf("%016x-%.12x.json", cluster, sha256.Sum256([]byte(command))))
	j := &Journal{path: path}
	data, err := rootdir.ReadFile(path, journalBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err == nil {
		err = json.Unmarshal(data, j)
	}
	if err != nil {
		return nil, fmt.Errorf("read the journal %s: %w", path, err)
	}
	if time.Since(j.Began) > journalLife {
		j = &Journal{path: path}
	}
	return j, nil
}

// Path is that of its file.
func (j *Journal) Path() string { return j.path }

// Save makes it durable.
func (j *Journal) Save() error {
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	j.saved = time.Now()
	return atomicfile.Write(j.path, data, 0o600)
}

// Advance notes the last key that was dealt with. It saves only now and then: a write that is repeated fails
// its condition.
func (j *Journal) Advance(last []byte) error {
	j.After = last
	if time.Since(j.saved) < savesApart {
		return nil
	}
	return j.Save()
}

// Finish removes it.
func (j *Journal) Finish() error {
	err := os.Remove(j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
