package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/wait"
)

// Put implements Store: a temporary file, fsync, a read-back, then a link (which never replaces) or, under
// the lock, a rename; then fsync of the directory.
func (s *fileStore) Put(ctx context.Context, key string, src Source, opts PutOptions) (Info, error) {
	if err := checkPut("", key, src, opts); err != nil {
		return Info{}, err
	}
	if opts.IfAbsent {
		// This saves reading the source. The link below decides.
		if _, err := os.Lstat(s.path(key)); err == nil {
			return Info{}, s.taken(key, fs.ErrExist)
		}
	}
	root, err := s.below("put")
	if err != nil {
		return Info{}, err
	}
	defer func() { _ = root.Close() }()
	tmp, name, err := s.newTemp(root)
	if err != nil {
		return Info{}, s.writeError(key, err)
	}
	// After the commit, nothing has this name.
	defer func() {
		_ = tmp.Close()
		_ = root.Remove(name)
	}()

	body := newVerifiedReader(ctx, key, src)
	var start firstBytes
	if _, err := io.Copy(tmp, io.TeeReader(s.up.Reader(body), &start)); err != nil {
		if err := body.failure(); err != nil {
			return Info{}, err
		}
		return Info{}, s.writeError(key, err)
	}
	st, err := tmp.Stat()
	if err != nil {
		return Info{}, s.writeError(key, err)
	}
	info := Info{Key: key, Size: st.Size(), Modified: st.ModTime(), SHA256: body.sha256()}
	info.ETag = fileETag(st, info.SHA256)
	// The slow fsync comes before the lock.
	if err := tmp.Sync(); err != nil {
		return Info{}, s.writeError(key, err)
	}
	if err := atomicfile.ReadBack(tmp, 0, start); err != nil {
		return Info{}, s.writeError(key, err)
	}
	if err := s.commit(ctx, root, key, temporary{tmp, name, st}, opts); err != nil {
		return Info{}, err
	}
	return info, nil
}

// firstBytes keeps the first smallMax bytes that are written to it. Only they are read back: reading whole
// snapshots would double the disk's work.
type firstBytes []byte

// Write implements io.Writer.
func (b *firstBytes) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), smallMax-len(*b))]...)
	return len(p), nil
}

// temporary is a complete file that has no key yet.
type temporary struct {
	*os.File
	name string
	st   os.FileInfo
}

func (s *fileStore) commit(ctx context.Context, root *os.Root, key string, tmp temporary,
	opts PutOptions,
) error {
	if !opts.IfAbsent {
		unlock, err := s.lock(ctx, root, "put", key)
		if err != nil {
			return err
		}
		defer unlock()
	}
	if opts.IfMatch != "" {
		now, err := s.Head(ctx, key)
		if errors.Is(err, NotFound) {
			return &Error{Op: "put", Key: key, Kind: Changed, Err: errors.New("the object was deleted")}
		}
		if err != nil {
			return err
		}
		if now.ETag != opts.IfMatch {
			return &Error{Op: "put", Key: key, Kind: Changed, Err: fmt.Errorf("its ETag is %s", now.ETag)}
		}
	}
	if ctx.Err() != nil {
		return interrupted(ctx, "put", key)
	}
	err := s.place(root, key, tmp, !opts.IfAbsent)
	if err == nil {
		return nil
	}
	if there, statErr := os.Lstat(s.path(key)); statErr == nil && errors.Is(err, fs.ErrExist) &&
		os.SameFile(there, tmp.st) {
		// It is our own file: a network file system lost its answer to the link.
		if err = atomicfile.SyncBelow(root, filepath.Dir(key)); err == nil {
			return nil
		}
	}
	return s.taken(key, err)
}

// place gives a file its key. It tries twice, since a deletion may remove the directory just before.
func (s *fileStore) place(root *os.Root, key string, tmp temporary, replace bool) error {
	for f := tmp.File; ; {
		err := s.makeDirs(root, directoryOf(key))
		if err == nil {
			err = atomicfile.CommitBelow(root, f, tmp.name, key, replace)
		}
		_ = f.Close() // unless the commit has
		if !errors.Is(err, fs.ErrNotExist) || f != tmp.File {
			return err
		}
		f, err = root.Open(tmp.name)
		if err != nil {
			return err
		}
	}
}

// taken explains why a key cannot be written: a directory may have its name.
func (s *fileStore) taken(key string, err error) error {
	if there, statErr := os.Lstat(s.path(key)); statErr == nil && there.IsDir() {
		return s.fail("put", key, syscall.EISDIR)
	}
	return s.writeError(key, err)
}

// writeError also recognizes a missing store, and a key below another object.
func (s *fileStore) writeError(key string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		if rootErr := s.checkRoot("put"); rootErr != nil {
			return rootErr
		}
	}
	if errors.Is(err, syscall.ENOTDIR) {
		err = fmt.Errorf("part of its path is an object: %w", err)
	}
	return s.fail("put", key, err)
}

// makeDirs creates a key's directories below the root, and makes their names durable. It never creates the
// root itself.
func (s *fileStore) makeDirs(root *os.Root, dir string) error {
	if dir == "" {
		return nil
	}
	if _, ok := s.durable.Load(dir); ok {
		if _, err := os.Stat(s.path(dir)); err == nil {
			return nil
		}
	}
	rel := ""
	for segment := range strings.SplitSeq(dir, "/") {
		parent := rel
		rel = joinKey(rel, segment)
		if err := makeDir(root, rel); err != nil {
			return err
		}
		// Also if it exists: the process that created it may not have synced it yet.
		if err := atomicfile.SyncBelow(root, cmp.Or(parent, ".")); err != nil {
			return err
		}
	}
	s.durable.Store(dir, true)
	return nil
}

// Delete implements Store.
func (s *fileStore) Delete(ctx context.Context, key string) error {
	if err := checkKey("delete", "", key); err != nil {
		return err
	}
	root, err := s.below("delete")
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	// A directory is not an object. os.Root would remove an empty one.
	if st, err := root.Lstat(key); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) ||
		err == nil && st.IsDir() {
		return nil
	}
	unlock, err := s.lock(ctx, root, "delete", key)
	if errors.Is(err, NoSpace) {
		unlock, err = func() {}, nil // without space for the lock file, nobody can overwrite either
	}
	if err != nil {
		return err
	}
	defer unlock()
	err = root.Remove(key)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil
	case err != nil:
		return s.fail("delete", key, err)
	}
	if err := atomicfile.SyncBelow(root, filepath.Dir(key)); err != nil {
		return s.fail("delete", key, err)
	}
	removeEmpty(root, directoryOf(key))
	return nil
}

// removeEmpty removes a directory that has lost its last object, if it lies as deep as that of a day. Those
// above do not multiply, and may have an owner or a mode of their own.
func removeEmpty(root *os.Root, dir string) {
	const dayDepth = 3
	st, err := root.Lstat(dir)
	if err == nil && st.IsDir() && strings.Count(dir, "/") >= dayDepth {
		_ = root.Remove(dir) // it fails if the directory has more
	}
}

// All writes go through an os.Root: root's commands work in a directory that the daemon's user owns, and that
// user's links must not lead them out of it. What root creates belongs to the owner of its directory, so that
// the daemon can use it.

const (
	tempDir    = privateDir + "/tmp"
	tempPrefix = "put-"
	// leftoverAge is the age from which a temporary file may belong to a killed writer.
	leftoverAge = time.Hour
)

// below opens the store's directory for writing. It is opened again each time, as a disk may have been
// mounted there in the meantime.
func (s *fileStore) below(op string) (*os.Root, error) {
	root, err := os.OpenRoot(s.root)
	if err == nil {
		return root, nil
	}
	if missing := s.checkRoot(op); missing != nil {
		return nil, missing
	}
	return nil, s.fail(op, "", err)
}

// makeDir creates a directory unless it exists.
func makeDir(root *os.Root, dir string) error {
	if err := root.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if os.Geteuid() != 0 {
		return nil
	}
	d, err := root.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	return errors.Join(rootdir.InheritOwner(d), d.Close())
}

// createPrivate creates or opens a file below privateDir.
func createPrivate(root *os.Root, name string, flags int) (*os.File, error) {
	for _, dir := range slices.Compact([]string{privateDir, path.Dir(name)}) {
		if err := makeDir(root, dir); err != nil {
			return nil, err
		}
	}
	f, err := root.OpenFile(name, os.O_RDWR|os.O_CREATE|syscall.O_NONBLOCK|flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := rootdir.InheritOwner(f); err != nil {
		if flags&os.O_EXCL != 0 {
			err = errors.Join(err, root.Remove(name))
		}
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// newTemp creates a temporary file on the file system of the objects, and locks it until it is closed.
func (s *fileStore) newTemp(root *os.Root) (f *os.File, name string, err error) {
	s.cleanOnce.Do(func() { removeLeftovers(root) })
	name = tempDir + "/" + tempPrefix + rand.Text()
	if f, err = createPrivate(root, name, os.O_EXCL); err == nil {
		// For removeLeftovers. On a file system without locks, only the age decides.
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	}
	return f, name, err
}

// removeLeftovers deletes the temporary files of killed writers.
func removeLeftovers(root *os.Root) {
	entries, _ := fs.ReadDir(root.FS(), tempDir)
	for _, e := range entries {
		st, err := e.Info()
		if err != nil || !st.Mode().IsRegular() || time.Since(st.ModTime()) < leftoverAge ||
			!strings.HasPrefix(e.Name(), tempPrefix) {
			continue
		}
		name := path.Join(tempDir, e.Name())
		f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			continue
		}
		if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
			_ = root.Remove(name)
		}
		_ = f.Close()
	}
}

// lock excludes all others that overwrite or delete objects, with flock(2). It is held for a comparison and a
// rename, never while data is written.
func (s *fileStore) lock(ctx context.Context, root *os.Root, op, key string) (unlock func(), err error) {
	f, err := createPrivate(root, privateDir+"/lock", 0)
	if err != nil {
		return nil, s.fail(op, key, err)
	}
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { _ = f.Close() }, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			_ = f.Close()
			return nil, s.fail(op, key, explainLock(err))
		}
		if wait.Sleep(ctx, pause) != nil {
			_ = f.Close()
			return nil, interrupted(ctx, op, key)
		}
	}
}

var errNoLocks = errors.New("the file system has no locks")

// explainLock recognizes the answers of FUSE mounts, and of NFS without its lock manager.
func explainLock(err error) error {
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.ENOLCK) {
		return fmt.Errorf("%w: %w", errNoLocks, err)
	}
	return err
}
