package restore

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// journalName is in the data directory's working directory once the renames have begun.
const journalName = "placing.json"

// A journal is written before the first rename. It tells the next run whether an interrupted one had
// finished, and what to move back. It has no path: the flags of the next run determine what is moved.
type journal struct {
	// Log identifies a separate write-ahead log. It is renamed before the data directory, whose rename
	// finishes the restore.
	Log *fileID `json:"log,omitempty"`
	// Nonce distinguishes it from an earlier journal in the same block of the disk.
	Nonce string `json:"nonce,omitempty"`
}

// A fileID identifies a file or directory on its file system, whatever its name.
type fileID struct {
	Inode uint64 `json:"inode"`
	Born  int64  `json:"born,omitempty"` // ns since 1970, since inodes are reused
}

func (j journal) write(work *rootdir.Dir) error {
	j.Nonce = rand.Text()
	b, err := json.Marshal(j)
	if err != nil {
		return err
	}
	// If the disk discards writes, a restore would seem to succeed, and the old data would be back after the
	// next boot.
	err = atomicfile.WriteChecked(work.Join(journalName), b, 0o600)
	if errors.Is(err, atomicfile.ErrLostWrites) {
		return fail.Hint(err, "look for disk errors (dmesg), and restore to a healthy disk")
	}
	return err
}

const journalMax = 4 << 10

// readJournal returns the journal in a working directory. Without one, no rename was made.
func (s *scratch) readJournal() (j journal, ok bool) {
	b, err := rootdir.ReadFile(s.dir.Join(journalName), journalMax)
	return j, err == nil && json.Unmarshal(b, &j) == nil
}

// finished reports whether the restore with that working directory had renamed the data directory.
func (p *place) finished(s *scratch) bool {
	_, ok := s.readJournal()
	names, err := os.ReadDir(s.dir.Join(p.name))
	return ok && (errors.Is(err, os.ErrNotExist) || p.inside && err == nil && len(names) == 0)
}

// placedLog returns the name that an interrupted restore has given to its write-ahead log, or "".
func (p *place) placedLog(id fileID) string {
	names := []string{filepath.Base(p.final)}
	if p.inside {
		names, _ = rootdir.Names(p.around.Join())
	}
	for _, name := range names {
		if found, err := identify(p.around.Join(name)); err == nil && found == id {
			return name
		}
	}
	return ""
}

// takeBackLog moves the log of an interrupted restore back into that restore's working directory, which is
// removed afterwards.
func (p *place) takeBackLog(id fileID, old *scratch) error {
	name := p.placedLog(id)
	if name == "" {
		return nil
	}
	for _, dir := range []string{p.around.Join(name), p.around.Join()} {
		if err := refuseHeld("", dir); err != nil {
			return err
		}
	}
	if err := (move{p.around.Join(name), old.dir.Join("taken-back")}).rename(); err != nil {
		return fmt.Errorf("move back the write-ahead log of an interrupted restore: %w", err)
	}
	return errors.Join(p.around.File().Sync(), old.dir.File().Sync())
}
