package foreign

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"os"
)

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
