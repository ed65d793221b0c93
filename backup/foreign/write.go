package foreign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/rebuild"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/rootdir"
)

const chunkSize = 1 << 20

// TempDir returns the directory for large temporary files. /tmp is often held in memory.
func TempDir() string {
	if os.Getenv("TMPDIR") == "" && unix.Access("/var/tmp", unix.W_OK) == nil {
		return "/var/tmp"
	}
	return os.TempDir()
}

func (f *File) makeScratch(need int64) (err error) {
	if f.scratch != nil {
		return nil
	}
	if f.scratch, err = rebuild.NewScratchDir(cmp.Or(f.options.Scratch, TempDir()), need); err != nil {
		return abortError{fail.Hint(err, "choose another directory with --spool-dir")}
	}
	return nil
}

// NewDir creates a private directory that Close removes. Child processes can use its path.
func (f *File) NewDir() (string, error) {
	if err := f.makeScratch(0); err != nil {
		return "", err
	}
	f.paths++
	dir := f.scratch.Beside(strconv.Itoa(f.paths))
	if rest, ok := strings.CutPrefix(dir, "/proc/self/"); ok {
		dir = fmt.Sprintf("/proc/%d/%s", os.Getpid(), rest)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", abortError{err}
	}
	return dir, nil
}

// writeFile writes content to a file and to also. It decodes the next chunk meanwhile.
func writeFile(ctx context.Context, name string, content io.Reader, also io.Writer) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return abortError{err}
	}
	var writing errgroup.Group
	chunk, next := make([]byte, chunkSize), make([]byte, chunkSize)
	for err == nil {
		n := 0
		for n < len(chunk) && err == nil { // io.ReadFull would hide a truncated layer
			var more int
			more, err = content.Read(chunk[n:])
			n += more
		}
		if writing.Wait() != nil {
			break
		}
		b := chunk[:n]
		writing.Go(func() error { return writeChunk(f, also, b) })
		chunk, next, err = next, chunk, cmp.Or(err, ctx.Err())
	}
	if failed := cmp.Or(writing.Wait(), f.Close()); failed != nil {
		return abortError{failed}
	}
	if err == io.EOF { //nolint:errorlint // a decoder may wrap the early end of its input
		return nil
	}
	return err
}

func writeChunk(f *os.File, also io.Writer, b []byte) error {
	if err := disk.CheckSpace(f, filepath.Dir(f.Name()), int64(len(b))); err != nil {
		return err
	}
	_, err := io.MultiWriter(f, also).Write(b)
	// Gigabytes of dirty pages would stall an etcd on this disk, and the last fsync of a restore.
	platform.WriteBack(f, 0, 0)
	return err
}

// copyTo copies the database without its SHA-256.
func (f *File) copyTo(ctx context.Context, name string, progress func(done int64)) error {
	from, err := rootdir.OpenNamed(f.DB)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	rest := &io.LimitedReader{R: from, N: f.Size}
	if err := writeFile(ctx, name, readerFunc(func(p []byte) (int, error) {
		defer func() { progress(f.Size - rest.N) }()
		return rest.Read(p)
	}), io.Discard); err != nil || f.own == nil {
		return err
	}
	now, err := from.Stat()
	if err == nil && (rest.N > 0 || !os.SameFile(now, f.own) || !now.ModTime().Equal(f.own.ModTime())) {
		err = fail.Hint(errors.New("the file has changed since it was opened"), "repeat the command once it is complete")
	}
	return err
}

// MovesTo reports whether MoveTo is expected to need no space in a directory.
func (f *File) MovesTo(dir string) bool {
	var from, to unix.Stat_t
	_, err := os.Stat("/sys/fs/selinux/enforce") // a rename would keep the label of a temporary file
	return err != nil && f.own == nil && unix.Stat(f.DB, &from) == nil && unix.Stat(dir, &to) == nil &&
		from.Dev == to.Dev
}

// MoveTo puts the sealed database at a new path, without its SHA-256. The user's own file is copied. DB may
// be gone afterwards.
func (f *File) MoveTo(ctx context.Context, name string, progress func(done int64)) error {
	if !f.MovesTo(filepath.Dir(name)) || os.Rename(f.DB, name) != nil {
		return f.copyTo(ctx, name, progress)
	}
	progress(f.Size)
	return os.Truncate(name, f.Size)
}
