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
	for part := (keyPart{size: partKeysMin}); ; {
		if err := w.readPart(dir, &part); err != nil {
			return err
		}
		if err := w.yieldKeys(part.keys); err != nil || part.last == "" {
			return err
		}
		part = keyPart{after: part.last, size: max(part.size, part.offered/keyPartsMax)}
	}
}

// A large directory is read once for each part of its keys, so that sorting them needs little memory. A day
// of the change log can have 86,400. The number of parts is bounded, so that the time stays linear.
const (
	partKeysMin = 4096
	keyPartsMax = 16
)

// A keyPart collects the lowest keys after a key: size to twice as many. With size 0, it collects all.
type keyPart struct {
	after, last   string // last is set once higher keys are left out
	size, offered int
	keys          []string
}

func (p *keyPart) offerKey(key string) {
	if p.offered++; key <= p.after || p.last != "" && key > p.last {
		return
	}
	if p.keys = append(p.keys, key); len(p.keys) == 2*p.size {
		slices.Sort(p.keys)
		p.keys, p.last = slices.Delete(p.keys, p.size, len(p.keys)), p.keys[p.size-1]
	}
}

// yieldKeys yields the objects of sorted keys.
func (w *fileWalk) yieldKeys(keys []string) error {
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

// readPart fills a part with a directory's keys in the range, sorted. Those of directories end with a slash.
func (w *fileWalk) readPart(dir string, part *keyPart) error {
	f, err := os.OpenFile(filepath.Join(w.root, dir), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for {
		entries, err := f.ReadDir(entriesRead)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) { // or it was removed meanwhile
			part.keys = slices.DeleteFunc(part.keys, // invalid keys are private, or not ours
				func(key string) bool { return validateKey(strings.TrimSuffix(key, "/")) != nil })
			slices.Sort(part.keys)
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			if key, ok := w.entryKey(dir, e); ok {
				part.offerKey(key)
			}
		}
	}
}

// entriesRead is how many entries of a directory are read at once, so that those out of range need no memory.
const entriesRead = 1024

// entryKey returns an entry's key, and whether it is in the range.
func (w *fileWalk) entryKey(dir string, e fs.DirEntry) (string, bool) {
	key := joinKey(dir, e.Name())
	if e.IsDir() {
		return key + "/", w.mayContain(key + "/")
	}
	return key, e.Type().IsRegular() && strings.HasPrefix(key, w.prefix) && key > w.after
}

// mayContain reports whether keys below a directory can be in the range.
func (w *fileWalk) mayContain(directory string) bool {
	return (strings.HasPrefix(directory, w.prefix) || strings.HasPrefix(w.prefix, directory)) &&
		(directory > w.after || strings.HasPrefix(w.after, directory))
}
