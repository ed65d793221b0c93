package dbfile

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
)

// KeysSum summarizes the newest record of each key that exists at a revision: its value, revisions, version
// and lease. A compaction at that revision leaves KeysSum unchanged.
type KeysSum struct {
	Count int64  `json:"count"`
	Bytes int64  `json:"bytes"`
	CRC   uint32 `json:"crc"`
}

// KeysSumAt reads the KeysSum of a file.
func KeysSumAt(ctx context.Context, f *File, at revision.Revision) (KeysSum, error) {
	var keys KeysSum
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
		"and a reserve of %s", term.Bytes(e.Need), term.Bytes(disk.Reserve))
}

// keptContent is all that the copy must have in common with the file.
type keptContent struct {
	revision revision.Revision
	keys     KeysSum
	// other is the digest of leases, users, roles, alarms and members.
	other [32]byte
}

func keptContentOf(ctx context.Context, f *File) (c keptContent, err error) {
	if c.revision, _, err = f.Revisions(); err != nil {
		return c, err
	}
	if c.other, err = f.Digest(); err != nil {
		return c, err
	}
	c.keys, err = KeysSumAt(ctx, f, c.revision)
	return c, err
}

// DropHistory replaces the db file at path by a copy without history and free pages, once the copy is found
// to have the same content. The directory of path must be private. The new name is not durable.
//
// The copy is marked as compacted at its own revision. etcd compares the hashes of two members only if their
// compactions are equal, so it raises no alarm beside a member that has kept the history.
func DropHistory(ctx context.Context, path string) (KeysSum, error) {
	copyPath := path + ".compacted"
	defer func() { _ = os.Remove(copyPath) }() // after the rename there is none
	var want, got keptContent
	err := Read(path, func(f *File) (err error) {
		if want, err = keptContentOf(ctx, f); err != nil {
			return err
		}
		return writeCopy(ctx, f, copyPath, want)
	})
	if err != nil {
		return KeysSum{}, err
	}
	err = Read(copyPath, func(f *File) (err error) {
		got, err = keptContentOf(ctx, f)
		return err
	})
	if err != nil {
		return KeysSum{}, err
	}
	if got != want {
		return KeysSum{}, fmt.Errorf("the copy of %s without its history differs: it has %x, want %x", path, got, want)
	}
	return got.keys, os.Rename(copyPath, path)
}

// writeCopy leaves a reserve on the disk, since the old etcd may still run there.
func writeCopy(ctx context.Context, f *File, path string, c keptContent) error {
	noRoom := &NoRoomError{Need: c.keys.Bytes + c.keys.Bytes/3} // pages are not full
	free, err := disk.FreeSpace(filepath.Dir(path))
	if err != nil {
		return err
	}
	if free < noRoom.Need+disk.Reserve {
		return noRoom
	}
	err = f.CopyCompacted(ctx, path, c.revision)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return noRoom
	}
	return err
}

// A HistoryPolicy is what a restore needs to know to decide about the history.
type HistoryPolicy struct {
	// Quota is that of the etcd which will run on the result.
	Quota conf.Quota
	// AsIfBumped treats the history as a restore with a bump does. A drill has no bump, since it reads the
	// restored revision back.
	AsIfBumped bool
}

// FitsQuota reports whether a file of that size leaves etcd room to work until it reuses the history's pages.
func FitsQuota(size int64, quota conf.Quota) bool { return size <= quota.Bytes()/3*2 }

// CopyGains reports whether [DropHistory] is worth its time for the db file at path: the copy would be a
// twentieth smaller, or would fit the quota with twice the room.
func CopyGains(ctx context.Context, path string, quota conf.Quota) (gains bool, _ error) {
	err := Read(path, func(f *File) error {
		copied, err := f.sizeWithoutHistory(ctx)
		gain := f.size - copied
		gains = gain > f.size/20 || copied < quota.Bytes() && gain > quota.Bytes()-f.size
		return err
	})
	return gains, err
}

// sizeWithoutHistory estimates the pages that bbolt fills with the current records (node.go, splitIndex). It
// leaves out the other pages, about one in a hundred.
func (f *File) sizeWithoutHistory(ctx context.Context) (size int64, _ error) {
	const minKeysPerPage, keySize = 2, 17
	page, used, records := int64(f.tree.PageSize), int64(pageHeaderSize), 0
	filled := func() int64 { return (used + page - 1) / page * page }
	err := f.Current(ctx, math.MaxInt64, func(_ []byte, r revision.Record) error {
		n := int64(elementSize + keySize + len(r.Value))
		if records >= minKeysPerPage && float64(used+n) > fillPercent*float64(page) {
			size, used, records = size+filled(), pageHeaderSize, 0
		}
		used, records = used+n, records+1
		return nil
	})
	return size + filled(), err
}

// HistoryState says what a db file has of its history.
type HistoryState int

// The states of a file's history.
const (
	// HistoryExact means that the file has no bump, and so needs its history.
	HistoryExact HistoryState = iota
	// HistoryNeedless means that the file has a bump, and still has its history.
	HistoryNeedless
	// HistoryDropped means that the file has only its keys.
	HistoryDropped
)

// QuotaWarning says that a file is too large for etcd, and names the remedy. It returns "" if the file fits.
// bump is how the command is given a bump.
func QuotaWarning(size int64, quota conf.Quota, history HistoryState, bump string) string {
	if size < quota.Bytes() {
		return ""
	}
	remedy := "raise --" + conf.QuotaFlag
	switch history {
	case HistoryExact:
		remedy = "remove the result, and repeat the command " + bump + ", since a bump drops the history; or " + remedy
	case HistoryNeedless:
		remedy = "remove the result, free some disk space, and repeat the command; or " + remedy
	case HistoryDropped:
	}
	return fmt.Sprintf("the database (%s) exceeds %s, so etcd will refuse writes: %s", term.Bytes(size),
		DescribeQuota(quota), remedy)
}

// DescribeQuota says whether a quota is known, or assumed.
func DescribeQuota(quota conf.Quota) string {
	if quota == conf.UnknownQuota {
		return fmt.Sprintf("etcd's default quota (%s)", term.Bytes(quota.Bytes()))
	}
	return fmt.Sprintf("etcd's quota (%s)", term.Bytes(quota.Bytes()))
}
