package cluster

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

const (
	// skewWarned is where etcd begins to complain of its peers' clocks.
	skewWarned = time.Second
	// skewRefused is how far Kubernetes backdates certificates. Beyond that, masters refuse each other's.
	skewRefused = 5 * time.Minute
)

// checkClock compares this machine's clock with the store's, which all machines have in common.
func checkClock(ctx context.Context, j *job) error {
	if j.whole.IgnoreClocks || j.index > 0 {
		return nil
	}
	skew, err := coord.ClockSkew(ctx, j.site.Repo.Store())
	if err != nil {
		term.Warn(j.Say, "cannot read the store's clock: %v", err)
		return context.Cause(ctx)
	}
	side := "ahead of"
	if skew < 0 {
		side = "behind"
	}
	err = fmt.Errorf("this machine's clock is %v %s the store's", skew.Abs().Round(time.Second), side)
	if skew.Abs() > skewRefused {
		return fail.Refused(err, hint.F("set the clock ({timedatectl set-ntp true}), and run the same command again; if the store's clock is wrong, make the plan with --skip-check clock"))
	}
	if skew.Abs() > skewWarned {
		term.Warn(j.Say, "%v", err)
	}
	return nil
}

// checkQuota refuses a database that does not fit into etcd's quota: the first write would raise a NOSPACE
// alarm. retry is how to continue with a larger quota.
func checkQuota(j *job, size int64, retry string) error {
	quota := j.etcd.Settings.Quota()
	if quota == conf.UnknownQuota || size < quota.Bytes() {
		return nil
	}
	return fail.Refused(fmt.Errorf("the database (%s) does not fit the quota of %s (%s)",
		term.Bytes(size), j.etcd.Label(), term.Bytes(quota.Bytes())),
		fmt.Sprintf("set %s to %d in etcd's configuration, and %s", conf.QuotaFlag, (size>>30+2)<<30, retry))
}

// checkBuiltQuota is checkQuota for a rebuilt directory. That has its history if the disk had no room for a
// copy.
func checkBuiltQuota(j *job, dataDir string) error {
	var info dbfile.Info
	var finished revision.Revision
	err := dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) (err error) {
		if info, err = f.Summary(); err == nil {
			finished, err = f.FinishedCompaction()
		}
		return err
	})
	if err != nil {
		return err
	}
	retry := runAgain
	if bump := revision.Revision(j.basis.Bump); bump > 0 && finished < j.basis.NewRevision-bump {
		retry += "; or free some disk space, so that a new plan can leave the history out"
	}
	return checkQuota(j, info.Size, retry)
}

const runAgain = "run the same command again"

// checkCapacity refuses a database that does not fit on the disk, or into etcd's quota.
func checkCapacity(j *job) error {
	size := j.basis.Size
	if j.basis.Trial != nil {
		size = j.basis.Trial.Size
	}
	if err := checkQuota(j, size, runAgain); err != nil {
		return err
	}
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	free, err := disk.FreeSpace(dirs[0])
	if err != nil {
		return err
	}
	return restore.CheckSpace(dirs[0], j.basis.DiskNeed, free)
}
