package lives

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// realStore changes a directory store while daemons use it, so any file may be gone a moment later.
type realStore struct {
	t                     testing.TB
	first, second, mirror string
	hidden                string // the content before Unmount
}

func newRealStore(t testing.TB) *realStore {
	return &realStore{t: t, first: t.TempDir(), second: t.TempDir(), mirror: t.TempDir()}
}

func (s *realStore) checkUnlessGone(err error) {
	s.t.Helper()
	if !errors.Is(err, fs.ErrNotExist) {
		check(s.t, err)
	}
}

// readTimes returns when each object was written.
func (s *realStore) readTimes() map[string]time.Time {
	times := map[string]time.Time{}
	check(s.t, filepath.Walk(s.first, func(path string, info fs.FileInfo, err error) error {
		s.checkUnlessGone(err)
		key := strings.TrimPrefix(path, s.first)
		if err == nil && !info.IsDir() && !strings.Contains(key, "/.") {
			times[key] = info.ModTime()
		}
		return nil
	}))
	return times
}

func (s *realStore) Objects() []string {
	times := s.readTimes()
	return slices.SortedFunc(maps.Keys(times), func(a, b string) int {
		return cmp.Or(times[a].Compare(times[b]), cmp.Compare(a, b))
	})
}

func (s *realStore) Lose(key string) { s.checkUnlessGone(os.Remove(s.first + key)) }

func (s *realStore) Damage(key string) {
	written := s.readTimes()[key]
	data, err := os.ReadFile(s.first + key)
	s.checkUnlessGone(err)
	if len(data) > 0 {
		data[len(data)*3/4]++
		check(s.t, os.WriteFile(s.first+key, data, 0o600))
		s.checkUnlessGone(os.Chtimes(s.first+key, written, written))
	}
}

// Age dates snapshots and segments back. The store's time counts where a name is dated later.
func (s *realStore) Age(d time.Duration) {
	for key, written := range s.readTimes() {
		if strings.Contains(key, "/snapshots/") || objectKinds["segment"].MatchString(key) {
			check(s.t, os.Chtimes(s.first+key, written, written.Add(-d)))
		}
	}
}

func (s *realStore) SetOutage(out bool) {
	if out {
		check(s.t, os.Rename(s.first, s.first+".away"))
	} else {
		s.putBack(s.first + ".away")
	}
}

func (s *realStore) Unmount() {
	s.hidden = s.t.TempDir()
	s.putBack(s.hidden)
}

func (s *realStore) Remount() { s.putBack(s.hidden) }

// putBack makes a directory the store in one step, and leaves the former store in its place.
func (s *realStore) putBack(dir string) {
	err := unix.Renameat2(unix.AT_FDCWD, dir, unix.AT_FDCWD, s.first, unix.RENAME_EXCHANGE)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.Rename(dir, s.first)
	}
	check(s.t, err)
}

// fillMirror links all objects into the store of Spare, whose restores would otherwise be part of the life.
func (s *realStore) fillMirror() {
	check(s.t, os.RemoveAll(filepath.Join(s.mirror, "main")))
	for key := range s.readTimes() {
		check(s.t, os.MkdirAll(filepath.Dir(s.mirror+key), 0o700))
		s.checkUnlessGone(os.Link(s.first+key, s.mirror+key))
	}
}
