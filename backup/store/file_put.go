package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"etcd-steward/internal/atomicfile"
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
