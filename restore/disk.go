package restore

import (
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
)

// ErrNoSpace is returned if a restore cannot fit on its disk.
var ErrNoSpace = errors.New("not enough space")

// roomHint is for a full disk.
var roomHint = hint.F("free some space: {steward health} lists old data; or restore to another disk: {steward restore data-dir --data-dir DIR}")

const (
	// logNeed is what etcd allocates for a write-ahead log: two files of 64 MB, of which one stays.
	logNeed = 128 << 20
	// editNeed is for the pages that editing the database adds.
	editNeed = 16 << 20
	// peakFactor is the size in a db file of each stored byte of a segment, at most in most cases. The logs
	// of large Kubernetes clusters reach 14.
	peakFactor = 16
)

// checkDisk refuses a restore that cannot fit. The space of leftovers counts as free.
func (p *Plan) checkDisk() error {
	free := func(pl *place) (int64, error) {
		n, err := disk.FreeSpace(pl.parentOf())
		for _, dir := range p.Leftovers {
			n += diskUse(dir)
		}
		return n, err
	}
	p.DiskNeed = p.Source.Size + trailerSize + editNeed
	if p.file != nil && p.file.MovesTo(p.placement.data.parentOf()) {
		p.DiskNeed = editNeed
	}
	var logSize int64
	if p.point != nil {
		logSize, _ = p.point.Growth()
	}
	if p.placement.wal == nil {
		p.DiskNeed += logNeed
	}
	p.DiskNeed, p.diskPeak = p.DiskNeed+logSize, p.DiskNeed+peakFactor*logSize
	rebuilt := p.Source.Size + peakFactor*logSize
	p.noteHistory(rebuilt)
	if p.dropsHistory(rebuilt, false) {
		p.diskPeak += p.Source.Size
	}
	var err error
	if p.DiskFree, err = free(p.placement.data); err != nil {
		return err
	}
	if err := CheckSpace(p.DataDir, p.DiskNeed, p.DiskFree); err != nil {
		return err
	}
	if p.DiskFree < p.diskPeak {
		p.addNote("the restore may need up to %d MiB more than is free: then it keeps the history, or it fails "+
			"and leaves nothing behind", (p.diskPeak-p.DiskFree)>>20+1)
	}
	if p.placement.wal != nil {
		walFree, err := free(p.placement.wal)
		if err != nil {
			return err
		}
		return CheckSpace(p.WALDir, logNeed, walFree)
	}
	return nil
}

// CheckSpace refuses a directory that needs more bytes than are free.
func CheckSpace(dir string, need, free int64) error {
	if free >= need {
		return nil
	}
	return fail.Refused(fmt.Errorf("%w for %s: %d MiB needed, %d MiB free", ErrNoSpace, dir, need>>20,
		free>>20), roomHint)
}
