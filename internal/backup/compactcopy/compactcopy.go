// Package compactcopy removes the history from a db file that is about to get a revision bump.
//
// A rebuilt file has every write since its snapshot, and can be many times the size that the cluster's own
// database ever had. After a bump, etcd discards that history at its start. But the file does not shrink, and
// etcd compares the file's size with its quota.
package compactcopy

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"syscall"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/space"
	"etcd-steward/internal/term"
)

// Keys summarizes the newest record of each key that exists at a revision: its value, revisions, version and
// lease. A compaction at that revision leaves Keys unchanged.
type Keys struct {
	Count int64  `json:"count"`
	Bytes int64  `json:"bytes"`
	CRC   uint32 `json:"crc"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// KeysAt reads the Keys of a file.
func KeysAt(ctx context.Context, f *dbfile.File, at revision.Revision) (Keys, error) {
	var keys Keys
	var position []byte
	err := f.Current(ctx, at, func(_ []byte, r revision.Record) error {
		position = r.AppendKey(position[:0])
		keys.Count++
		keys.Bytes += int64(len(position) + len(r.Value))
		keys.CRC = crc32.Update(crc32.Update(keys.CRC, castagnoli, position), castagnoli, r.Value)
		return nil
	})
	return keys, err
}

// A NoRoomError is returned if the disk cannot hold the copy beside the file. The file is then unchanged.
type NoRoomError struct{ Need int64 }

// Error says why the history stays.
func (e *NoRoomError) Error() string {
	return fmt.Sprintf("the database keeps its history, because the disk has no room for a copy of about %s "+
		"and a reserve of %s", term.Bytes(e.Need), term.Bytes(space.Reserve))
}

// content is all that the copy must have in common with the file.
type content struct {
	revision revision.Revision
	keys     Keys
	// other is the digest of leases, users, roles, alarms and members.
	other [32]byte
}

func contentOf(ctx context.Context, f *dbfile.File) (c content, err error) {
	if c.revision, _, err = f.Revisions(); err != nil {
		return c, err
	}
	if c.other, err = f.Digest(); err != nil {
		return c, err
	}
	c.keys, err = KeysAt(ctx, f, c.revision)
	return c, err
}

// Replace replaces the db file at path by a copy without history and free pages, once the copy is found to
// have the same content. The directory of path must be private. The new name is not durable.
//
// The copy is marked as compacted at its own revision. etcd compares the hashes of two members only if their
// compactions are equal, so it raises no alarm beside a member that has kept the history.
func Replace(ctx context.Context, path string) (Keys, error) {
	copyPath := path + ".compacted"
	defer func() { _ = os.Remove(copyPath) }() // after the rename there is none
	var want, got content
	err := dbfile.Read(path, func(f *dbfile.File) (err error) {
		if want, err = contentOf(ctx, f); err != nil {
			return err
		}
		return writeCopy(ctx, f, copyPath, want)
	})
	if err != nil {
		return Keys{}, err
	}
	err = dbfile.Read(copyPath, func(f *dbfile.File) (err error) {
		got, err = contentOf(ctx, f)
		return err
	})
	if err != nil {
		return Keys{}, err
	}
	if got != want {
		return Keys{}, fmt.Errorf("the copy of %s without its history differs: it has %x, want %x", path, got, want)
	}
	return got.keys, os.Rename(copyPath, path)
}

// writeCopy leaves a reserve on the disk, since the old etcd may still run there.
func writeCopy(ctx context.Context, f *dbfile.File, path string, c content) error {
	noRoom := &NoRoomError{Need: c.keys.Bytes + c.keys.Bytes/3} // pages are not full
	free, err := space.Free(filepath.Dir(path))
	if err != nil {
		return err
	}
	if free < noRoom.Need+space.Reserve {
		return noRoom
	}
	err = f.CopyCompacted(ctx, path, c.revision)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return noRoom
	}
	return err
}
