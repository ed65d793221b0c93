package survivor

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"

	"github.com/klauspost/compress/zstd"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/space"
)

// unpacker writes the files of etcd that an archive contains into a directory. Their names there follow from
// what they are, never from a path in the archive.
type unpacker struct {
	ctx  context.Context //nolint:containedctx // it lives for one archive
	dir  string
	room int64 // bytes that may still be written
	files
}

// keepFree is the space that unpacking leaves on the disk.
const keepFree = 1 << 30

// etcdFile matches the names of etcd's log segments and raft snapshots.
var etcdFile = regexp.MustCompile(`^[0-9a-f]{16}(-[0-9a-f]{16}\.(wal|snap)|\.snap\.db)$`)

var errUnknownFile = errors.New("neither a data directory nor a snapshot, nor an archive of one")

// unpack unpacks an archive (tar, gz, zst, zip) into dir. A database is not copied.
func unpack(ctx context.Context, name, dir string) (files, error) {
	name, err := rootdir.Resolve(name)
	if err != nil {
		return files{}, err
	}
	f, err := rootdir.Open(name)
	if err != nil {
		return files{}, err
	}
	defer func() { _ = f.Close() }()
	free, err := space.Free(dir)
	if err != nil {
		return files{}, err
	}
	u := &unpacker{ctx: ctx, dir: dir, room: free - keepFree}
	head := make([]byte, 64)
	n, _ := f.ReadAt(head, 0)
	switch {
	case isDatabase(head[:n]):
		return files{db: name}, nil
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		err = u.unzip(f)
	default:
		err = u.stream(f, 0)
	}
	if u.db == "" && u.wal != "" { // reading it explains the lack
		u.db = filesOf(dir, "").db
	}
	if err == nil && u.db == "" {
		err = errUnknownFile
	}
	if err != nil {
		return u.files, fail.New(fail.Usage, fmt.Errorf("unpack %s: %w", name, err),
			"pass a data directory, a tar of one (.gz, .zst), or a snapshot")
	}
	return u.files, nil
}

// isDatabase recognises the first meta page of bbolt.
func isDatabase(head []byte) bool {
	return len(head) >= 20 && binary.NativeEndian.Uint32(head[16:]) == 0xED0CDAED
}

// stream unpacks what a file contains after its compression.
func (u *unpacker) stream(r io.Reader, depth int) error {
	b := bufio.NewReaderSize(r, 1<<16)
	head, err := b.Peek(512)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch {
	case isDatabase(head):
		return u.write("snapshot.db", b)
	case depth < 2 && bytes.HasPrefix(head, []byte{0x1f, 0x8b}):
		z, err := gzip.NewReader(b)
		if err != nil {
			return err
		}
		return u.stream(z, depth+1)
	case depth < 2 && bytes.HasPrefix(head, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		z, err := zstd.NewReader(b, zstd.WithDecoderMaxWindow(128<<20))
		if err != nil {
			return err
		}
		defer z.Close()
		return u.stream(z, depth+1)
	case len(head) == 512 && bytes.Equal(head[257:262], []byte("ustar")):
		return u.untar(tar.NewReader(b))
	}
	return errUnknownFile
}

func (u *unpacker) untar(t *tar.Reader) error {
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		if err := u.entry(h.Name, t); err != nil {
			return err
		}
	}
}

// unzip unpacks k3s's compressed snapshots, which have one file.
func (u *unpacker) unzip(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	z, err := zip.NewReader(f, st.Size())
	if err != nil {
		return err
	}
	for _, e := range z.File {
		if !e.Mode().IsRegular() {
			continue
		}
		r, err := e.Open()
		if err != nil {
			return err
		}
		if err := errors.Join(u.entry(e.Name, r), r.Close()); err != nil {
			return err
		}
	}
	return nil
}

// entry writes a file of an archive if it is etcd's.
func (u *unpacker) entry(name string, r io.Reader) error {
	switch base := path.Base(name); {
	case etcdFile.MatchString(base):
		return u.write(base, r)
	case base == "db":
		return u.write("db", r)
	}
	b := bufio.NewReader(r)
	if head, err := b.Peek(20); err == nil && isDatabase(head) {
		return u.write("snapshot.db", b)
	}
	return nil
}

// write writes a file to its place in a data directory.
func (u *unpacker) write(name string, r io.Reader) error {
	f := filesOf(u.dir, "")
	to := filepath.Join(f.snap(), name)
	switch filepath.Ext(name) {
	case ".wal":
		to, u.wal = filepath.Join(f.wal, name), f.wal
	case ".snap":
	default:
		if name == "db" || name == "snapshot.db" {
			if u.db != "" {
				return errors.New("it has several databases")
			}
			u.db = to
		}
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	for err == nil {
		if u.room <= 0 {
			err = errors.New("not enough disk space")
			break
		}
		var n int64
		n, err = io.CopyN(dst, r, min(copyStep, u.room))
		if u.room -= n; err == nil {
			err = u.ctx.Err()
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, dst.Close())
}
