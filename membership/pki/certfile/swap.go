package certfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/wait"
)

// Exchanging the directory of a pair would break bind mounts. Instead, a swap has a working directory beside
// the key with both versions of the pair, and a link to one of them:
//
//	server.crt -> .server.crt.steward-swap/live/cert     live -> old, then new
//	server.key -> .server.crt.steward-swap/live/key
//
// The two names are links only during the swap. They change between file and link with equal content.
const (
	swapSuffix = ".steward-swap"
	liveLink   = "live"
)

// partNames name the files of a [fileSet] by position.
var partNames = []string{"cert", "key"}

func isSwapLink(target string) bool {
	return strings.HasSuffix(path.Dir(target), swapSuffix+"/"+liveLink)
}

// A fileSet is one file, or a certificate and its key, locked against other steward processes.
type fileSet struct {
	paths []string // on the machine, without links
	files []entry
	work  *rootdir.Dir
	kept  *rootdir.Dir // of the tag
}

// withFiles locks files, completes an interrupted swap, and calls use. Without create, it does nothing unless
// the tag was used in that directory.
func withFiles(m *host.Machine, names []string, tag string, create bool, use func(*fileSet) error) error {
	if tag == "" || strings.ContainsAny(tag, "/\x00\n ") {
		return fmt.Errorf("invalid tag %q", tag)
	}
	return withLocked(m, names, tag, create, use)
}

// Settle turns the links of an interrupted swap into regular files again. Other calls do so on their way.
func Settle(m *host.Machine, p Pair) error {
	cert, _ := resolvePath(m, p.Cert)
	key, _ := resolvePath(m, p.Key)
	if !m.Tree().Exists(path.Join(path.Dir(key), "."+path.Base(cert)+swapSuffix)) {
		return nil
	}
	return withLocked(m, []string{p.Cert, p.Key}, "", false, func(*fileSet) error { return nil })
}

func withLocked(m *host.Machine, names []string, tag string, create bool, use func(*fileSet) error) error {
	s := &fileSet{}
	defer s.close()
	if err := s.open(m, names, tag, create); !create && errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err := s.settleLinks(); err != nil {
		return err
	}
	err := use(s)
	if unsettled := s.settleLinks(); unsettled != nil {
		return errors.Join(err, unsettled)
	}
	return errors.Join(err, s.workEntry().write(nil))
}

func (s *fileSet) open(m *host.Machine, names []string, tag string, create bool) (err error) {
	for _, name := range names {
		if !path.IsAbs(name) {
			return fmt.Errorf("path %q is not absolute", name)
		}
		resolved, err := resolvePath(m, name)
		if err != nil {
			return err
		}
		if slices.Contains(s.paths, resolved) {
			continue
		}
		file, err := openEntry(m, resolved, create)
		if err != nil {
			return err
		}
		s.paths, s.files = append(s.paths, resolved), append(s.files, file)
	}
	if tag != "" {
		if s.kept, err = (entry{s.workEntry().dir, keptPrefix + tag}).openPrivate(create); err != nil {
			return err
		}
	}
	return s.lockWork()
}

func (s *fileSet) close() {
	for _, e := range append(s.files, entry{dir: s.work}, entry{dir: s.kept}) {
		if e.dir != nil {
			_ = e.dir.Close()
		}
	}
}

func (s *fileSet) workEntry() entry {
	return entry{s.files[len(s.files)-1].dir, "." + s.files[0].name + swapSuffix}
}

// workPath returns a path below the working directory on the machine.
func (s *fileSet) workPath(version string, part int) string {
	return path.Join(path.Dir(s.paths[len(s.paths)-1]), s.workEntry().name, version, partNames[part])
}

// lockWork creates and locks the working directory. Other users cannot open it, so they cannot hold the lock.
func (s *fileSet) lockWork() error {
	locked, err := wait.Until(context.Background(), 20*time.Millisecond, time.Minute, s.tryLockWork)
	if locked || err != nil {
		return err
	}
	return fmt.Errorf("%s is locked by another steward process", s.paths[0])
}

func (s *fileSet) tryLockWork() (bool, error) {
	dir, err := s.workEntry().openPrivate(true)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if unix.Flock(int(dir.File().Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		opened, _ := dir.File().Stat()
		// The previous holder removes the directory.
		if named, _ := os.Lstat(s.workEntry().access()); os.SameFile(opened, named) {
			s.work = dir
			return true, s.checkWork()
		}
	}
	_ = dir.Close()
	return false, nil
}

// checkWork refuses another directory of root that the owner of the parent has renamed: it would be emptied.
func (s *fileSet) checkWork() error {
	names, err := s.work.File().Readdirnames(-1)
	for _, name := range names {
		if !slices.Contains([]string{"old", "new", liveLink, "." + liveLink + ".tmp-0"}, name) {
			return fmt.Errorf("%s contains %q, which steward did not create", s.work.Name(), name)
		}
	}
	return err
}

func (s *fileSet) read() ([]*content, error) { return readEntries(s.files) }

func readEntries(files []entry) (all []*content, err error) {
	all = make([]*content, len(files))
	for i, f := range files {
		if all[i], err = f.read(); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// writeVersion writes a version of the files to the working directory.
func (s *fileSet) writeVersion(version string, all []*content) error {
	dir, err := entry{s.work, version}.openPrivate(true)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	err = errors.Join(s.work.File().Chmod(0o711), dir.File().Chmod(0o711))
	for i, c := range all {
		err = errors.Join(err, entry{dir, partNames[i]}.write(c))
	}
	return err
}

// exchange replaces the files by one rename. The version "new" must have been written.
func (s *fileSet) exchange(old, next []*content) error {
	if len(s.files) == 1 || old[1].sameData(next[1]) {
		return s.files[0].write(next[0])
	}
	live := entry{s.work, liveLink}
	if err := errors.Join(s.writeVersion("old", old), live.pointTo("old"), s.work.File().Sync()); err != nil {
		return err
	}
	for i, f := range s.files {
		// Relative, since a container may see the directory under another name.
		target, err := filepath.Rel(path.Dir(s.paths[i]), s.workPath(liveLink, i))
		if err != nil {
			return err
		}
		if err := errors.Join(f.pointTo(target), f.dir.File().Sync()); err != nil {
			return err
		}
	}
	leased := delayReaders(s.work.Join("old", partNames[0]))
	err := errors.Join(live.pointTo("new"), s.work.File().Sync())
	if leased != nil {
		if err == nil && next[0] != nil {
			// The delayed readers have found this file already, and will find the new key.
			_, _ = leased.Write(next[0].data)
			_ = leased.Truncate(int64(len(next[0].data)))
		}
		_ = leased.Close()
	}
	return err
}

// readerGrace is the time that a handshake gets between reading a certificate and reading its key.
const readerGrace = 50 * time.Millisecond

// delayReaders takes a lease on a certificate, and waits until earlier readers have read the key. Even a
// single rename could otherwise fall between the two reads of a handshake. Later readers block until the
// returned file is closed or this process dies. It returns nil if the file system has no leases.
func delayReaders(cert string) *os.File {
	f, err := rootdir.OpenFile(cert, os.O_WRONLY)
	if err != nil {
		return nil
	}
	for range 200 {
		if err = platform.SetLease(f, unix.F_WRLCK); !errors.Is(err, unix.EAGAIN) {
			break
		}
		time.Sleep(time.Millisecond) // a reader has the file open
	}
	if err != nil {
		_ = f.Close()
		return nil
	}
	time.Sleep(readerGrace)
	return f
}

// settleLinks turns the links of a swap into regular files, and empties the working directory.
func (s *fileSet) settleLinks() error {
	for i, f := range s.files {
		if err := atomicfile.RemoveLeftovers(f.access()); err != nil {
			return f.dir.Explain(err)
		}
		target, _ := os.Readlink(f.access())
		if !isSwapLink(target) {
			continue
		}
		if path.Join(path.Dir(s.paths[i]), target) != s.workPath(liveLink, i) {
			return fmt.Errorf("%s links to %q, which belongs to another pair", s.paths[i], target)
		}
		c, err := entry{s.work, path.Join(liveLink, partNames[i])}.read()
		if err != nil {
			return err
		}
		if err := f.write(c); err != nil {
			return err
		}
		time.Sleep(readerGrace / 2) // a reader may be following the link
	}
	for _, name := range []string{liveLink, "." + liveLink + ".tmp-0", "old", "new"} {
		if err := os.RemoveAll(s.work.Join(name)); err != nil {
			return s.work.Explain(err)
		}
	}
	return nil
}
