package store

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// List implements Store. It holds the names of one directory per level, and reads a file's metadata only when
// its turn comes.
func (s *fileStore) List(ctx context.Context, prefix, after string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		err := checkList(prefix, after)
		if err == nil {
			err = s.checkRoot("list")
		}
		if err == nil {
			w := &fileWalk{ctx: ctx, root: s.root, prefix: prefix, after: after, yield: yield}
			err = w.directory(directoryOf(prefix))
		}
		if err == nil || errors.Is(err, errStopped) {
			return
		}
		if KindOf(err) == "" {
			err = s.fail("list", prefix, err)
		}
		yield(Info{}, err)
	}
}

type fileWalk struct {
	ctx    context.Context //nolint:containedctx // lives as long as one call of List
	root   string
	prefix string
	after  string
	yield  func(Info, error) bool
}

// directory yields the objects below a directory in byte order of their keys. A directory sorts by its name
// with the slash: "a-b" comes before "a/c".
func (w *fileWalk) directory(dir string) error {
	keys, err := w.keys(dir)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if w.ctx.Err() != nil {
			return interrupted(w.ctx, "list", w.prefix)
		}
		if sub, ok := strings.CutSuffix(key, "/"); ok {
			if err := w.directory(sub); err != nil {
				return err
			}
			continue
		}
		st, err := os.Lstat(filepath.Join(w.root, key))
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted since
		}
		if err != nil {
			return err
		}
		if st.Mode().IsRegular() && !w.yield(Info{Key: key, Size: st.Size(), Modified: st.ModTime()}, nil) {
			return errStopped
		}
	}
	return nil
}

// keys returns what a directory has in the range, sorted: keys of objects, and of directories with a slash.
func (w *fileWalk) keys(dir string) (keys []string, err error) {
	f, err := os.OpenFile(filepath.Join(w.root, dir), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	for {
		entries, err := f.ReadDir(entriesRead)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) { // or it was removed meanwhile
			slices.Sort(keys)
			return keys, nil
		}
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if key, ok := w.entryKey(dir, e); ok {
				keys = append(keys, key)
			}
		}
	}
}

// entriesRead is how many entries of a directory are read at once, so that those out of range need no memory.
const entriesRead = 1024

// entryKey returns an entry's key, and whether it is in the range. Invalid keys are private, or not ours.
func (w *fileWalk) entryKey(dir string, e fs.DirEntry) (string, bool) {
	key := joinKey(dir, e.Name())
	if e.IsDir() {
		return key + "/", w.mayContain(key+"/") && validateKey(key) == nil
	}
	return key, e.Type().IsRegular() && strings.HasPrefix(key, w.prefix) && key > w.after &&
		validateKey(key) == nil
}

// mayContain reports whether keys below a directory can be in the range.
func (w *fileWalk) mayContain(directory string) bool {
	return (strings.HasPrefix(directory, w.prefix) || strings.HasPrefix(w.prefix, directory)) &&
		(directory > w.after || strings.HasPrefix(w.after, directory))
}
