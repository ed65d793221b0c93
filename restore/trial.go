package restore

import (
	"context"
	"errors"
	"os"
	"time"

	"etcd-steward/restore/datadir"
)

// Trial is the result of a restore that was made only to test a restore point.
type Trial struct {
	Built          Built   `json:"built"`
	Size           int64   `json:"size"` // of the database, in bytes
	RebuildSeconds float64 `json:"rebuild_seconds"`
	BootSeconds    float64 `json:"boot_seconds"`
	// Etcd is the version that started on the data.
	Etcd string `json:"etcd"`
	// MasterLeases are the addresses of the API servers that have a lease in the data.
	MasterLeases []string `json:"master_leases,omitempty"`
}

// Try builds and verifies the data directory like Execute, passes it to boot, and removes it. The directory's
// parent is private, and its path is valid in this process only. Nothing is recorded in the store. After a
// crash, the next restore to the same path cleans up.
func Try(ctx context.Context, p *Plan, boot func(dataDir string, t *Trial) error) (t Trial, err error) {
	began, pl := time.Now(), p.placement
	defer func() {
		if err = errors.Join(pl.explainPaths(err), pl.removeWorkDirs()); err != nil {
			p.options.Spare.Discard()
		}
	}()
	report, err := buildInWorkDirs(ctx, p, true)
	if err != nil {
		return t, err
	}
	dir := pl.data.built()
	inspected := p.inspectBuilt(ctx)
	t.Built, err = ReadBuilt(ctx, dir, p.Bump, report.CompactRevision)
	if inspected(); err != nil {
		return t, reportDamage(ctx, err, damagedHint)
	}
	if err := p.compareHash(t.Built.HashKV, true, report); err != nil {
		return t, err
	}
	st, err := os.Stat(datadir.DBPath(dir))
	if err != nil {
		return t, err
	}
	t.Size, t.RebuildSeconds = st.Size(), time.Since(began).Seconds()
	done := p.reportStage("boot")
	err = boot(dir, &t)
	done(err)
	t.BootSeconds = time.Since(began).Seconds() - t.RebuildSeconds
	return t, err
}
