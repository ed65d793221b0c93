package foreign

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zstd"

	"etcd-steward/internal/fail"
)

var (
	// raftFile matches the names of etcd's log segments and raft snapshots.
	raftFile = regexp.MustCompile(`^[0-9a-f]{16}(-[0-9a-f]{16}\.(wal|snap)|\.snap\.db)$`)
	// leftover matches the unfinished databases of a defragmentation or a transfer.
	leftover = regexp.MustCompile(`(^|/)snap/(db\.tmp[.\d]*|tmp\d+)$`)
)

const maxEntryName = 4096

// cleanEntry returns a path without a leading "/", "./" or "../".
func cleanEntry(name string) string { return cmp.Or(path.Clean("/" + name)[1:], ".") }

func (s *search) searchTar(ctx context.Context, r io.Reader, at place) error {
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, r) // the checksums of the outer layers come last
			return err
		}
		if h == nil {
			return fmt.Errorf("read tar: %w", err)
		}
		if err := s.countEntry(ctx); err != nil {
			return err
		}
		if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeGNUSparse {
			continue
		}
		open := func() (io.ReadCloser, error) { return io.NopCloser(t), nil }
		if err := s.searchEntry(ctx, at, h.Name, h.ModTime, open); err != nil {
			return err
		}
	}
}

// searchZip needs a file, since a zip has its directory at the end.
func (s *search) searchZip(ctx context.Context, r io.Reader, at place) error {
	name := at.input
	if at.file == nil {
		dir, err := s.NewDir()
		if err != nil {
			return err
		}
		name = filepath.Join(dir, "zip")
		defer func() { _ = os.Remove(name) }()
		if err := writeFile(ctx, name, r, io.Discard); err != nil {
			return err
		}
	}
	f, err := os.Open(name)
	if err != nil {
		return fmt.Errorf("read zip: %w", err)
	}
	defer func() { _ = f.Close() }()
	z, err := readZipDirectory(f)
	if err != nil {
		return err
	}
	z.RegisterDecompressor(zip.Deflate, flate.NewReader)
	z.RegisterDecompressor(zstd.ZipMethodWinZip, zstd.ZipDecompressor())
	for _, e := range z.File {
		if err := s.countEntry(ctx); err != nil {
			return err
		}
		if e.Mode()&(fs.ModeDir|fs.ModeSymlink) != 0 { // a pipe that was zipped has content
			continue
		}
		open := func() (io.ReadCloser, error) { return openZipped(e) }
		if err := s.searchEntry(ctx, at.inside(formatZip), e.Name, e.Modified, open); err != nil {
			return err
		}
	}
	return nil
}

func openZipped(e *zip.File) (io.ReadCloser, error) {
	const encrypted, advice = 1, "unpack it with unzip first"
	if e.Flags&encrypted != 0 {
		return nil, abortError{fail.Hint(errors.New("a zip with a password is not supported"), advice)}
	}
	r, err := e.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		err = fail.Hint(err, advice)
	}
	return r, err
}

// searchEntry searches a file of an archive.
func (s *search) searchEntry(ctx context.Context, at place, name string, modified time.Time,
	open func() (io.ReadCloser, error),
) error {
	if at.entry = path.Join(at.entry, cleanEntry(name)); len(at.entry) > maxEntryName {
		return beyondLimit("a path of more than %d bytes", maxEntryName)
	}
	if modified.Year() > 1980 { // earlier dates stand for none
		at.time = modified
	}
	if !s.leadsToChosen(at.entry) || leftover.MatchString(at.entry) {
		return nil
	}
	search := func(content func(context.Context, io.Reader, place) error) error {
		r, err := open()
		if err != nil {
			return err
		}
		defer func() { _ = r.Close() }()
		return content(ctx, r, at)
	}
	if raftFile.MatchString(path.Base(at.entry)) && at.entry != s.chosen {
		return search(s.addRaftFile)
	}
	if isMemberDB(at.entry) { // even with a destroyed first page
		return search(func(ctx context.Context, r io.Reader, at place) error {
			return s.addDatabase(ctx, s.limited(ctx, r), at)
		})
	}
	return s.tryEntry(at, func() error { return search(s.searchContent) })
}

// addRaftFile unpacks a file of a data directory, whose database may come later in the archive.
func (s *search) addRaftFile(ctx context.Context, r io.Reader, at place) error {
	if len(s.found) > 1 {
		return nil
	}
	dir, err := s.dirFor(at)
	if err != nil {
		return err
	}
	if key := at.parent().String(); path.Ext(at.entry) == ".wal" && !slices.Contains(s.logs, key) {
		s.logs = append(s.logs, key)
	}
	if path.Ext(at.entry) == ".snap" {
		s.refused = formatV2
	}
	return writeFile(ctx, filepath.Join(dir, path.Base(at.entry)), s.limited(ctx, r), io.Discard)
}

// maxZipDirectory bounds the names, comments and extra fields of all entries, in bytes.
const maxZipDirectory = 128 << 20

// readZipDirectory opens a zip. The library loads the whole directory at once, and does not stop at the
// number of entries that the file states, so the entries are counted as it reads them.
func readZipDirectory(f *os.File) (*zip.Reader, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("read zip: %w", err)
	}
	counter := &zipCounter{file: f}
	z, err := zip.NewReader(counter, size)
	counter.done = true
	switch {
	case counter.err != nil:
		return nil, counter.err
	case z == nil:
		return nil, fmt.Errorf("read zip: %w", err)
	}
	return z, nil
}

// A zipCounter counts roughly. The exact limit applies when the entries are searched.
type zipCounter struct {
	file           io.ReaderAt
	entries, bytes int
	err            error
	done           bool
}

func (c *zipCounter) ReadAt(p []byte, at int64) (int, error) {
	n, err := c.file.ReadAt(p, at)
	if c.done {
		return n, err
	}
	c.entries, c.bytes = c.entries+bytes.Count(p[:n], []byte("PK\x01\x02")), c.bytes+n
	switch {
	case c.entries > 2*maxEntries:
		c.err = beyondLimit("more than %d files", maxEntries)
	case c.bytes > maxZipDirectory:
		c.err = beyondLimit("a zip directory of more than %d MiB", maxZipDirectory>>20)
	default:
		return n, err
	}
	return 0, c.err
}
