package powercut

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/guest/writelog"
)

// A scene is what a machine finds when the power returns.
type scene struct {
	*recording
	t       *testing.T
	ctx     context.Context
	past    marks  // before the cut
	lied    bool   // the disk has dropped writes that it had reported as durable
	disk    string // where it is mounted
	scratch string
}

// ifLied returns an outcome that only a lying disk excuses. After an honest one, it returns the error.
func (s *scene) ifLied(outcome string, err error) (string, error) {
	if s.lied {
		s.examples.Store(outcome, err)
		return outcome, nil
	}
	return "", fmt.Errorf("%s: %w", outcome, err)
}

// withDisk calls f while the disk of a cut is mounted. The host's kernel replays the journal of ext4.
func (s *scene) withDisk(cut writelog.Cut, f func() error) error {
	image := os.NewFile(uintptr(must(unix.MemfdCreate("disk", unix.MFD_CLOEXEC))), "disk")
	defer image.Close()
	if err := errors.Join(image.Truncate(diskSize), cut.WriteOnto(image)); err != nil {
		return err
	}
	if s.lied { // the host's kernel is not given a damaged file system
		cmd := exec.Command("e2fsck", "-fy", "/proc/self/fd/3")
		cmd.ExtraFiles = []*os.File{image}
		if out, err := cmd.CombinedOutput(); err != nil && cmd.ProcessState.ExitCode() != 1 {
			return fmt.Errorf("e2fsck: %w\n%s", err, out)
		}
	}
	loop, err := attachLoop(image)
	if err != nil {
		return fmt.Errorf("attach a loop device: %w", err)
	}
	defer loop.Close()
	s.disk = filepath.Join(s.scratch, "disk")
	if err := errors.Join(os.Mkdir(s.disk, 0o700),
		unix.Mount(loop.Name(), s.disk, "ext4", unix.MS_NOATIME, "noinit_itable")); err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	defer unix.Unmount(s.disk, unix.MNT_DETACH)
	inner := filepath.Join(s.disk, mountPoint)
	if err := unix.Mount(inner, inner, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s: %w", inner, err)
	}
	return f()
}

var attaching sync.Mutex

// attachLoop returns a loop device that is detached when it is neither open nor mounted.
func attachLoop(image *os.File) (*os.File, error) {
	attaching.Lock()
	defer attaching.Unlock()
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	for {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile(fmt.Sprint("/dev/loop", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		err = unix.IoctlLoopConfigure(int(loop.Fd()), &unix.LoopConfig{
			Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR},
		})
		if err == nil {
			return loop, nil
		}
		if loop.Close(); !errors.Is(err, unix.EBUSY) { // else another process was faster
			return nil, err
		}
	}
}

// digestTree returns a hash of the names, modes and content below directories.
func digestTree(dirs ...string) (string, error) {
	sum := sha256.New()
	for _, dir := range dirs {
		if err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			st, err := d.Info()
			if err != nil {
				return err
			}
			fmt.Fprintln(sum, name[len(dir):], st.Mode(), st.Size())
			if !st.Mode().IsRegular() {
				return nil
			}
			return digestFile(sum, name)
		}); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), nil
}

// digestFile skips holes, of which a write-ahead log has 64 MB.
func digestFile(sum io.Writer, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // a hole that was read ahead counts as data
	block := make([]byte, 4096)
	for at := int64(0); ; at += int64(len(block)) {
		if at, err = f.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return nil
		} else if err != nil {
			return err
		}
		n, err := f.ReadAt(block, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if data := bytes.TrimRight(block[:n], "\x00"); len(data) > 0 {
			fmt.Fprintln(sum, at, len(data))
			sum.Write(data)
		}
	}
}

// openRepository returns a copy of the job's repository as it was at the cut.
func (s *scene) openRepository() *repo.Repo {
	all := maps.Clone(s.base)
	for _, m := range s.past {
		if m.Kind == objectStored {
			all[m.Name] = m.Data
		}
	}
	return s.repositoryOf(all)
}

func (s *scene) repositoryOf(all objects) *repo.Repo {
	dir := must(os.MkdirTemp(s.scratch, "store"))
	for key, data := range all {
		name := filepath.Join(dir, key)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700),
			os.WriteFile(name, data, 0o600)); err != nil {
			panic(err)
		}
	}
	return must(repo.Open(s.ctx, must(store.Open(s.ctx, store.Config{URL: dir})), cluster)).TrustingAnybody()
}

func (s *scene) locate(r *repo.Repo, p point.Point) (*point.Located, error) {
	return point.Locate(s.ctx, r, p, point.Options{Identities: s.site.identities()})
}

func (s *scene) newFile() point.MaterialiseOptions {
	return point.MaterialiseOptions{Path: filepath.Join(must(os.MkdirTemp(s.scratch, "")), "db")}
}

// restorePoint writes the database of a point, compares it with etcd, and returns its revision.
func (s *scene) restorePoint(r *repo.Repo, p point.Point) (object.Revision, error) {
	l, err := s.locate(r, p)
	if err != nil {
		return 0, err
	}
	to := s.newFile()
	if _, err := l.Materialise(s.ctx, to); err != nil {
		return 0, err
	}
	return l.Revision, s.compareWithEtcd(s.ctx, to.Path, l.Revision)
}
