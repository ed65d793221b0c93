package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

const (
	cacheSuffix  = ".snapshot"
	downloadName = "download" + cacheSuffix
)

// cacheName returns the name of a snapshot's stored object in a standby.
func cacheName(m *object.Manifest) string { return m.Object.SHA256.String() + cacheSuffix }

// A Cache reads a standby's copy of a stored snapshot. Each block is compared with the SHA-256 in the
// caller's manifest before it is decompressed, so the directory's owner need not be trusted.
type Cache struct {
	// Dir is the standby's directory; "" for none.
	Dir        string
	Identities []age.Identity
	Progress   point.Progress
	// Note is called with the reason if the cached snapshot is unusable.
	Note func(string)
}

// Fetch writes a snapshot's content to f, as rebuild.FetchSnapshot does. If it reports false, the caller must
// overwrite f from the store. The only error is that of ctx.
func (c Cache) Fetch(ctx context.Context, m *object.Manifest, f *os.File) (bool, error) {
	if c.Dir == "" {
		return false, nil
	}
	d, _, err := openDir(c.Dir)
	if err == nil {
		err = errors.Join(d.Explain(c.decodeCached(ctx, d, m, f)), d.Close())
	}
	// Older snapshots are not cached, and most users cannot read the directory.
	usual := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	if err != nil && !usual && ctx.Err() == nil {
		c.Note("standby's cache not used: " + oneLine(err.Error()))
	}
	return err == nil, ctx.Err()
}

func (c Cache) decodeCached(ctx context.Context, d *rootdir.Dir, m *object.Manifest, f *os.File) error {
	cached, err := rootdir.Open(d.Join(cacheName(m)))
	if err != nil {
		return err
	}
	defer func() { _ = cached.Close() }() // it was only read
	file, err := cached.Stat()
	dir, dirErr := d.File().Stat()
	if err != nil || dirErr != nil || ownerOf(file) != ownerOf(dir) { // a hard link to another user's file
		return cmp.Or(err, dirErr, errors.New("the file does not belong to the owner of its directory"))
	}
	return rebuild.UnpackSnapshot(ctx, cached, m, f, c.Identities, c.Progress.Stage("fetch", m.Object.Size))
}

// fetchSnapshot writes a snapshot's content to f. It downloads the object unless an intact one is cached.
func (u *update) fetchSnapshot(ctx context.Context, m *object.Manifest, f *os.File) error {
	c := Cache{Identities: u.Identities}
	if err := c.decodeCached(ctx, u.dir, m, f); err == nil || ctx.Err() != nil ||
		errors.Is(err, syscall.ENOSPC) {
		return err
	}
	_ = os.Remove(u.dir.Join(cacheName(m))) // the disk need not have room for two
	if err := u.downloadSnapshot(ctx, m); err != nil {
		return err
	}
	err := c.decodeCached(ctx, u.dir, m, f)
	if errors.Is(err, envelope.ErrDamaged) {
		_ = os.Remove(u.dir.Join(cacheName(m)))
	}
	return err
}

// downloadSnapshot caches a stored object, unchecked.
func (u *update) downloadSnapshot(ctx context.Context, m *object.Manifest) error {
	body, err := u.Repo.Data(ctx, m, 0, -1)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	f, err := os.OpenFile(u.dir.Join(downloadName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	// One more byte shows that an object is too long.
	_, err = io.Copy(disk.LimitedWriter(ctx, f), io.LimitReader(body, m.Object.Size+1))
	if err = cmp.Or(err, f.Sync(), f.Close()); err != nil {
		_ = os.Remove(f.Name())
		return fmt.Errorf("download backup %s: %w", m.ID, err)
	}
	return os.Rename(f.Name(), u.dir.Join(cacheName(m)))
}

// evictOthers removes unfinished downloads and all cached snapshots but m. It returns the bytes that m still
// needs.
func (u *update) evictOthers(m *object.Manifest) (missing int64, err error) {
	entries, err := os.ReadDir(u.dir.Join())
	missing = m.Object.Size
	for _, e := range entries {
		if e.Name() == cacheName(m) {
			missing = 0
		} else if isCacheFile(e.Name()) {
			err = errors.Join(err, os.Remove(u.dir.Join(e.Name())))
		}
	}
	return missing, err
}

// isCacheFile reports whether an update has chosen the name. A snapshot that a user has put here must stay.
func isCacheFile(name string) bool {
	sum, ok := strings.CutSuffix(name, cacheSuffix)
	return name == downloadName || ok && len(sum) == 64 && strings.Trim(sum, "0123456789abcdef") == ""
}
