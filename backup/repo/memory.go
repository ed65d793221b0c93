package repo

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

// memoryListMax bounds each list of a Memory. The newest backups stay.
const memoryListMax = 100

// MemoryState is a repository at one moment.
type MemoryState struct {
	// Store is its configured location.
	Store string `json:"store"`
	// Identity is the hash of repository.json; zero if that is missing or unreadable.
	Identity object.SHA256 `json:"identity"`
	// Backups are those with a manifest, oldest first.
	Backups []object.SnapshotID `json:"backups,omitempty"`
	// Newest is the newest trusted backup; zero if there is none.
	Newest RememberedBackup `json:"newest,omitzero"`
	// Accepted is when a person last accepted the repository as it was.
	Accepted time.Time `json:"accepted,omitzero"`
}

// RememberedBackup names a backup and the key of its manifest.
type RememberedBackup struct {
	ID       object.SnapshotID `json:"id"`
	Manifest string            `json:"manifest"`
}

// Memory is the last state that a daemon saw. The zero value knows no repository.
type Memory struct {
	MemoryState
	// Lost has the newest known backup of each loss that nobody has accepted.
	Lost []object.SnapshotID `json:"lost,omitempty"`
}

// Next returns the memory after the repository was seen in a state. A loss lasts until its backup is back or
// a person accepts it: later backups do not replace the restore points that it took.
func (m Memory) Next(now MemoryState) Memory {
	next := Memory{MemoryState: now}
	next.Backups = newestRemembered(now.Backups)
	if m.Store != now.Store {
		return next
	}
	// A repository that has replaced this one can bring an old acceptance with it.
	accepts := func(id object.SnapshotID) bool {
		return now.Accepted.After(m.Accepted) && now.Accepted.After(id.Time())
	}
	next.Lost = slices.DeleteFunc(slices.Clone(m.Lost),
		func(id object.SnapshotID) bool { return now.has(id) || accepts(id) })
	known := m.Newest.ID
	superseded := now.Newest.ID > known
	switch {
	case known == "":
	case now.has(known):
		if !superseded { // it may be unreadable for a while
			next.Newest = m.Newest
		}
	case superseded && (accepts(known) || m.mayBePrunedTo(now)):
	default:
		next.Lost = newestRemembered(append(next.Lost, known))
	}
	if m.Accepted.After(now.Accepted) { // a note that vanishes and returns is no new decision
		next.Accepted = m.Accepted
	}
	return next
}

// mayBePrunedTo tells a pruned repository from one that was emptied and filled again. While a daemon is away,
// a janitor can remove every backup that it knew, but leaves the identity and at least two backups.
func (s MemoryState) mayBePrunedTo(now MemoryState) bool {
	return slices.ContainsFunc(s.Backups, now.has) ||
		s.Identity == now.Identity && len(now.Backups) >= min(2, len(s.Backups))
}

func (s MemoryState) has(id object.SnapshotID) bool { return slices.Contains(s.Backups, id) }

func newestRemembered(ids []object.SnapshotID) []object.SnapshotID {
	return slices.Clone(ids[max(0, len(ids)-memoryListMax):])
}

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
