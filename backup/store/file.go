package store

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
)

const (
	// privateDir has temporary files and the lock. No key can name it, since no segment starts with a dot.
	privateDir = ".steward"
	// smallMax is the size up to which Head hashes an object: 64 KiB cost less than the system calls. So the
	// ETags of everything that is ever overwritten (leases, marks) are content hashes.
	smallMax = 64 << 10
)

// fileStore is a directory. An object is a file; a key's segments are directories.
//
// The ETag is the SHA-256 of the content up to smallMax. For larger objects it is size, modification time and
// inode, which can repeat in theory if an object is replaced twice within a tick of the file system's clock.
// Such objects are never overwritten here.
type fileStore struct {
	root      string
	up, down  *Pace
	cleanOnce sync.Once
	durable   sync.Map // relative directories whose names are on disk
}

var _ Store = (*fileStore)(nil)

func openFile(root string, limits RateLimits) (Store, error) {
	s := &fileStore{root: filepath.Clean(root), up: NewPace(limits.Upload), down: NewPace(limits.Download)}
	if err := s.checkRoot("open"); err != nil {
		return nil, err
	}
	return s, nil
}

// checkRoot reports a missing directory. It is never created here: it may be a disk that is not mounted.
func (s *fileStore) checkRoot(op string) error {
	st, err := os.Stat(s.root)
	e := &Error{Op: op, Kind: NoBucket, whole: true}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		e.Err, e.Hint = fmt.Errorf("directory %s does not exist", s.root),
			hintNoDirectory.text(s.root)
	case errors.Is(err, syscall.ENOTDIR), err == nil && !st.IsDir():
		e.Err, e.Hint = fmt.Errorf("%s is not a directory", s.root), hintNotDirectory.text()
	case err != nil:
		return s.fail(op, "", err)
	default:
		return nil
	}
	return e
}

// String implements Store.
func (s *fileStore) String() string { return (&url.URL{Scheme: "file", Path: s.root}).String() }

func (s *fileStore) path(key string) string { return filepath.Join(s.root, filepath.FromSlash(key)) }

// open opens an object for reading. Symbolic links and special files are not objects.
func (s *fileStore) open(op, key string) (*os.File, os.FileInfo, error) {
	if err := checkKey(op, "", key); err != nil {
		return nil, nil, err
	}
	f, err := os.OpenFile(s.path(key), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, s.readError(op, key, err)
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fs.ErrNotExist
	}
	if err != nil {
		_ = f.Close()
		return nil, nil, s.readError(op, key, err)
	}
	return f, st, nil
}

func (s *fileStore) readError(op, key string, err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) {
		if rootErr := s.checkRoot(op); rootErr != nil {
			return rootErr
		}
		return &Error{Op: op, Key: key, Kind: NotFound, Err: fs.ErrNotExist}
	}
	return s.fail(op, key, err)
}

// Head implements Store.
func (s *fileStore) Head(ctx context.Context, key string) (Info, error) {
	if ctx.Err() != nil {
		return Info{}, interrupted(ctx, "head", key)
	}
	f, st, err := s.open("head", key)
	if err != nil {
		return Info{}, err
	}
	defer func() { _ = f.Close() }()
	info := Info{Key: key, Size: st.Size(), Modified: st.ModTime()}
	if st.Size() <= smallMax {
		h := sha256.New()
		if _, err := io.Copy(h, io.LimitReader(f, smallMax)); err != nil {
			return Info{}, s.fail("head", key, err)
		}
		h.Sum(info.SHA256[:0])
	}
	info.ETag = fileETag(st, info.SHA256)
	return info, nil
}

func fileETag(st os.FileInfo, sum [32]byte) string {
	if st.Size() <= smallMax {
		return `"sha256-` + hex.EncodeToString(sum[:]) + `"`
	}
	inode := uint64(0)
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		inode = sys.Ino
	}
	return fmt.Sprintf(`"stat-%x-%x-%x"`, st.Size(), st.ModTime().UnixNano(), inode)
}

// Get implements Store.
func (s *fileStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if ctx.Err() != nil {
		return nil, interrupted(ctx, "get", key)
	}
	f, st, err := s.open("get", key)
	if err != nil {
		return nil, err
	}
	if offset < 0 || offset > st.Size() {
		_ = f.Close()
		err = fmt.Errorf("offset %d is outside the object's %d bytes", offset, st.Size())
		return nil, &Error{Op: "get", Key: key, Kind: Invalid, Err: err}
	}
	end := st.Size()
	if length >= 0 && length < end-offset {
		end = offset + length
	}
	return &fileReader{ctx: ctx, s: s, key: key, f: f, off: offset, end: end}, nil
}

// fileReader reads a range, and fails if the file is truncated in the meantime.
type fileReader struct {
	ctx      context.Context //nolint:containedctx // an io.Reader has nowhere else to take it from
	s        *fileStore
	key      string
	f        *os.File
	off, end int64
}

// Read implements io.Reader.
func (r *fileReader) Read(p []byte) (int, error) { return r.s.down.Chunk(r.readRange, p) }

func (r *fileReader) readRange(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, interrupted(r.ctx, "get", r.key)
	}
	if r.off == r.end {
		return 0, io.EOF
	}
	n, err := r.f.ReadAt(p[:min(int64(len(p)), r.end-r.off)], r.off)
	r.off += int64(n)
	switch {
	case err == nil || r.off == r.end:
		return n, nil
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("file truncated to %d bytes: %w", r.off, io.ErrUnexpectedEOF)
		return n, &Error{Op: "get", Key: r.key, Kind: Damaged, Err: err}
	}
	return n, r.s.fail("get", r.key, err)
}

// Close implements io.Closer.
func (r *fileReader) Close() error { return r.f.Close() }

// fail returns the Error for an error of the file system.
func (s *fileStore) fail(op, key string, err error) error {
	kind, advice := Unavailable, hintDisk.text()
	switch {
	case errors.Is(err, fs.ErrExist):
		kind, advice = Exists, hint.Text{}
	case errors.Is(err, atomicfile.ErrLostWrites):
		advice = hintLostWrites.text(s.root)
	case errors.Is(err, syscall.EROFS):
		kind, advice = Denied, hintReadOnly.text(s.root)
	case errors.Is(err, fs.ErrPermission):
		kind, advice = Denied, hintOwner.text(s.path(key))
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		kind, advice = NoSpace, hint.Text{}
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EISDIR):
		kind, advice = Invalid, hintObstacle.text(s.path(key))
	case errors.Is(err, syscall.ENAMETOOLONG):
		kind, advice = Invalid, hint.Text{}
	}
	// The kind stays: after Unsupported, callers would go on without their locks.
	if errors.Is(err, atomicfile.ErrNoLinks) || errors.Is(err, errNoLocks) {
		advice = hintFileSystem.text(s.root)
	}
	return &Error{Op: op, Key: key, Kind: kind, Err: err, Hint: advice}
}
