package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor"
)

// Check checks the first machine of a restore that is being planned, as its first step will.
func (s *Site) Check(ctx context.Context, b Basis) (warnings []string, err error) {
	err = s.beforePlan(ctx, b, func(j *job) error {
		j.SayTo(func(line string) { warnings = append(warnings, strings.TrimPrefix(line, "warning: ")) })
		return j.checkMachine(ctx)
	})
	return warnings, err
}

// Try rebuilds the restore point on the first machine, starts etcd on it without a network, and removes it
// again. It adds the result to b. If the machine has no etcd program, the command own runs: see
// [survivor.Options].
func (s *Site) Try(ctx context.Context, b *Basis, own []string) error {
	return s.beforePlan(ctx, *b, func(j *job) error {
		if j.basis.Empty() {
			return nil
		}
		into := b
		if j.index > 0 {
			into = &b.Secondaries[j.index-1].Basis
		}
		t, err := tryRestore(ctx, j, own, j.site.Inspect)
		if err != nil {
			return fmt.Errorf("trial restore: %w", err)
		}
		into.Trial, into.Size, j.basis.Trial = &t, t.Size, &t
		return checkCapacity(j)
	})
}

// beforePlan calls f with a job of the first machine for each etcd.
func (s *Site) beforePlan(ctx context.Context, b Basis, f func(*job) error) error {
	for index := range b.Etcds() {
		t := &plan.Task{Plan: &plan.Plan{}, Step: plan.Step{Party: b.Parties()[0]}}
		j, err := s.newJob(ctx, t, b, index)
		if err == nil {
			err = f(j)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func tryRestore(ctx context.Context, j *job, own []string, inspect restore.Inspector) (
	t restore.Trial, err error,
) {
	dirs, err := j.dirs()
	if err != nil {
		return t, err
	}
	dir, err := disk.SuccessorPath(dirs[0], "trial") // always the same, so that leftovers are found
	if err != nil {
		return t, err
	}
	p, err := prepareRestore(ctx, j, dir, "", "", inspect)
	if err != nil {
		return t, err
	}
	o := survivor.Options{Own: own}
	if !j.etcd.Container && path.IsAbs(j.etcd.Path) {
		o.Programs = []string{j.machine.Path(j.etcd.Path)}
	}
	return restore.Try(ctx, p, func(dataDir string, t *restore.Trial) (err error) {
		t.MasterLeases, err = keysBelow(ctx, dataDir, leasePrefix(j.machine), t.Built.Revision)
		if err == nil {
			err = cmp.Or(checkBuiltQuota(j, dataDir), checkSecrets(ctx, j, dataDir), checkLogin(j, dataDir))
		}
		if err != nil {
			return err
		}
		if t.Etcd, err = survivor.Boot(ctx, o, dataDir, j.member.Name); err != nil && ctx.Err() == nil {
			return fail.New(fail.Wanting, err, hint.F("choose another restore point ({steward backup list}); to restore this one anyway, add --skip-check trial"))
		}
		return err
	})
}

// keysBelow returns the first few keys with a prefix that exist at a revision, without the prefix.
func keysBelow(ctx context.Context, dataDir, prefix string, at revision.Revision) ([]string, error) {
	const longest = 64 // more than an address
	names := map[string]bool{}
	err := dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) error {
		return f.Records(ctx, 0, at, false, func(r revision.Record) (bool, error) {
			key, err := r.Key()
			name, ok := strings.CutPrefix(string(key), prefix)
			switch {
			case ok && r.Tombstone:
				delete(names, name)
			case ok && len(names) < keptLeases && len(name) <= longest:
				names[name] = true
			}
			return true, err
		})
	})
	return slices.Sorted(maps.Keys(names)), err
}
