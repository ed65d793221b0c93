package snapshot

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
)

const diskHint = "free space on that disk, or choose a spool directory on another one (snapshot.spool in the config, --spool-dir)"

// checkDisk refuses a database whose raw copy or outline does not fit with the sealed object and the reserve.
// The object is assumed to take at most half of the database's size. The outline, with what is allocated
// ahead of both, is assumed to take a quarter. Encrypted, compressed or tiny values may take more; then
// checkReserve stops the spool.
func checkDisk(o SpoolOptions, size int64) error {
	dir, need := o.Dir, size+disk.Reserve
	if o.Outline {
		need = size/4 + disk.Reserve
	}
	if !o.Unsealed {
		need += size / 2
	}
	has, err := disk.FreeSpace(dir)
	if err == nil && has < need {
		err = fail.Hint(fmt.Errorf("the spool directory %s has %s free; a database of %s needs %s",
			dir, bytesOf(has), bytesOf(size), bytesOf(need)), diskHint)
	}
	return err
}

// checkReserve stops a spool before it uses the reserve.
func checkReserve(dir string) error {
	has, err := disk.FreeSpace(dir)
	if err != nil {
		return spoolError(dir, err)
	}
	if has < disk.Reserve {
		return diskFull(dir, has)
	}
	return nil
}

// spareBytes returns how much is free beyond the reserve; 0 if that is unknown.
func spareBytes(dir string) int64 {
	has, err := disk.FreeSpace(dir)
	if err != nil || has < disk.Reserve {
		return 0
	}
	return min(has-disk.Reserve, maxTotal)
}

func diskFull(dir string, has int64) error {
	return fail.Hint(
		fmt.Errorf("the disk of the spool directory %s is full: %s free, and %s are reserved for etcd",
			dir, bytesOf(has), bytesOf(disk.Reserve)), diskHint)
}

func bytesOf(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }
