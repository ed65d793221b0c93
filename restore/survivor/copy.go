package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"etcd-steward/internal/rootdir"
)

// copyStep is copied between two looks at the context.
const copyStep = 256 << 20

// copyTo copies the files, the database before the log: so also a copy of a directory in use is complete up
// to its begin. Of a directory with a flaw, only the database is copied. File systems that can share the
// blocks do so.
func (d *Directory) copyTo(ctx context.Context, to files) error {
	if d.fromStart {
		return cmp.Or(os.MkdirAll(to.snap(), 0o700), d.rewriteLog(ctx, to))
	}
	if err := copyFile(ctx, d.db, to.db); err != nil || d.Flaw != "" {
		return err
	}
	if d.Base != "" { // etcd would leave the snapshot's checksum behind its pages
		err := os.Truncate(to.db, d.Info.Size)
		if err != nil {
			return err
		}
	}
	if d.Obstacle != "" {
		return d.rewriteLog(ctx, to)
	}
	for _, c := range []struct{ from, to, ending string }{
		{d.snap(), to.snap(), ".snap"}, {d.snap(), to.snap(), ".snap.db"}, {d.wal, to.wal, ".wal"},
	} {
		names, err := rootdir.Names(c.from)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !strings.HasSuffix(name, c.ending) {
				continue
			}
			if err := copyFile(ctx, filepath.Join(c.from, name), filepath.Join(c.to, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

func copyFile(ctx context.Context, from, to string) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("copy %s: %w", from, err)
		}
	}()
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	src, err := rootdir.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	st, err := src.Stat()
	if err != nil {
		return err
	}
	return copyUpTo(ctx, dst, src, st.Size())
}

// copyUpTo copies at most n bytes, also of a file that grows meanwhile.
func copyUpTo(ctx context.Context, dst io.Writer, src io.Reader, n int64) error {
	for n > 0 {
		copied, err := io.CopyN(dst, src, min(copyStep, n))
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		n -= copied
	}
	return nil
}

// size returns how much space a copy needs.
func (d *Directory) size() (n int64, err error) {
	dirs := []string{d.snap(), d.wal}
	if d.Base != "" || d.fromStart { // it lies among other files
		n, dirs = d.Info.Size, dirs[1:]
	}
	for _, dir := range dirs {
		if d.Flaw != "" {
			return d.Info.Size, nil
		}
		names, err := os.ReadDir(dir)
		if err != nil {
			return n, err
		}
		for _, e := range names {
			if st, err := e.Info(); err == nil && st.Mode().IsRegular() {
				n += st.Size()
			}
		}
	}
	return n, nil
}
