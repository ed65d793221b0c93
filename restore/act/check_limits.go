package act

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"etcd-steward/backup/repo/lease"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/space"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

const (
	// skewWarned is where etcd begins to complain of its peers' clocks.
	skewWarned = time.Second
	// skewRefused is how far Kubernetes backdates certificates. Beyond that, masters refuse each other's.
	skewRefused = 5 * time.Minute
	// defaultQuota is etcd's default --quota-backend-bytes.
	defaultQuota = 2 << 30
)

// checkClock compares this machine's clock with the store's, which all machines have in common.
func checkClock(ctx context.Context, j *job) error {
	if j.whole.IgnoreClocks || j.index > 0 {
		return nil
	}
	skew, err := lease.ClockSkew(ctx, j.site.Repo.Store())
	if err != nil {
		j.Say("warning: cannot read the store's clock: %v", err)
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
		j.Say("warning: %v", err)
	}
	return nil
}

// checkCapacity refuses a database that does not fit on the disk, or into etcd's quota: the first write would
// raise a NOSPACE alarm.
func checkCapacity(j *job) error {
	quota, err := strconv.ParseInt(j.etcd.Value("quota-backend-bytes"), 10, 64)
	if err != nil || quota == 0 {
		quota = defaultQuota
	}
	const flag = "quota-backend-bytes"
	if quota > 0 && j.basis.Size >= quota && j.etcd.Settings[flag].Unclear == "" {
		return fail.Refused(fmt.Errorf("the database (%s) does not fit the quota of %s (%s)",
			term.Bytes(j.basis.Size), j.etcd.Label(), term.Bytes(quota)),
			fmt.Sprintf("set %s to %d in etcd's configuration, and run the same command again", flag,
				(j.basis.Size>>30+2)<<30))
	}
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	free, err := space.Free(dirs[0])
	if err != nil {
		return err
	}
	return restore.CheckSpace(dirs[0], j.basis.DiskNeed, free)
}
