package restore

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/oklog/ulid/v2"
	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// The name of a working directory tells which restore it belongs to: <final>.steward-<ULID>.partial beside
// the final directory, or .steward-<ULID>.partial inside a mount point.
const (
	scratchInfix  = ".steward-"
	scratchEnding = ".partial"
	// markInfix and the restore's ID name an empty file in a working directory. The owner of the parent can
	// give any directory there the name of a working directory, but cannot put this file into one that
	// belongs to root.
	markInfix = "restore-"
	// refusedEnding is what a hint appends to the name of a directory that no restore has marked.
	refusedEnding = ".old"
)

// scratchName returns the name of the working directory of a restore to this place.
func (p *place) scratchName(id string) string {
	if p.inside {
		return scratchInfix + id + scratchEnding
	}
	return filepath.Base(p.final) + scratchInfix + id + scratchEnding
}

// isScratch reports whether name is that of a working directory for a final name that ends with base.
func isScratch(name, base string) bool {
	_, ok := scratchID(name, base)
	return ok
}

// scratchID returns the ID in the name of a working directory.
func scratchID(name, base string) (string, bool) {
	id, found := strings.CutPrefix(name, base+scratchInfix)
	id, ended := strings.CutSuffix(id, scratchEnding)
	_, err := ulid.ParseStrict(id)
	return id, found && ended && err == nil
}

// A scratch is an open and locked working directory.
type scratch struct {
	name, id string
	dir      *rootdir.Dir
	around   *rootdir.Dir
}

func (s *scratch) fullName() string { return filepath.Join(s.around.Name(), s.name) }

// markOwn shows later restores that this is a working directory.
func (s *scratch) markOwn() error {
	return os.WriteFile(s.dir.Join(markInfix+s.id), nil, 0o600)
}

// erase removes the working directory, its mark last: without that, the next restore would not remove the
// rest.
func (s *scratch) erase() error {
	if err := s.dir.RemoveFrom(s.around, markInfix+s.id); err != nil {
		return fmt.Errorf("remove %s: %w", s.fullName(), err)
	}
	return nil
}

// findLeftovers opens the working directories of interrupted restores to the same place. It refuses if one of
// them is in use, or was not created by a restore of this user. The caller closes or removes them.
func (p *place) findLeftovers() (all []*scratch, err error) {
	base := filepath.Base(p.final)
	if p.inside {
		base = ""
	}
	names, err := rootdir.Names(p.around.Join())
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			closeAll(all)
			all = nil
		}
	}()
	for _, name := range names {
		id, ok := scratchID(name, base)
		if !ok {
			continue
		}
		s, err := p.openScratch(name, id)
		if err != nil {
			return all, err
		}
		all = append(all, s)
		if err := s.refuseForeign(); err != nil {
			return all, err
		}
	}
	return all, nil
}

func closeAll(all []*scratch) {
	for _, s := range all {
		_ = s.dir.Close()
	}
}

// openScratch opens a working directory and locks it until it is closed or the process ends.
func (p *place) openScratch(name, id string) (*scratch, error) {
	s := &scratch{name: name, id: id, around: p.around}
	var err error
	if s.dir, err = p.around.OpenPrivate(name); err != nil {
		return nil, s.foreign(err)
	}
	if err := unix.Flock(int(s.dir.File().Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = s.dir.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fail.Refused(fmt.Errorf("cannot lock %s: %w", s.fullName(), err),
				"restore onto a file system with locks, which etcd needs too")
		}
		return nil, fail.Refused(fmt.Errorf("another restore is using %s: %w", s.fullName(), err),
			"wait for it, or end it; then run this again")
	}
	return s, nil
}

// refuseForeign refuses a directory that only has the name of a working directory, unless it is empty.
func (s *scratch) refuseForeign() error {
	names, err := rootdir.Names(s.dir.Join())
	if err != nil || len(names) == 0 {
		return err
	}
	if st, err := os.Lstat(s.dir.Join(markInfix + s.id)); err != nil || !st.Mode().IsRegular() {
		return s.foreign(errors.New("no restore has marked it"))
	}
	return nil
}

func (s *scratch) foreign(why error) error {
	return fail.Refused(
		fmt.Errorf("%s has the name of an interrupted restore's working directory, but cannot be trusted: %w",
			s.fullName(), why),
		hint.F("inspect it ({ls -la %[1]s}), then rename it: {mv -T %[1]s %[1]s%[2]s}", s.fullName(), refusedEnding))
}

// diskUse estimates how much space removing a directory frees.
func diskUse(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // an estimate
		}
		if st, err := d.Info(); err == nil {
			if sys, ok := st.Sys().(*syscall.Stat_t); ok {
				n += sys.Blocks * 512
			}
		}
		return nil
	})
	return n
}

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
