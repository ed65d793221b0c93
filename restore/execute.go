package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plaintext"
	"etcd-steward/restore/datadir"
)

// Execute carries out the plan. The data directory is always either complete or unchanged. After an error or
// a cancelled context nothing is left behind; after a crash the next restore to the same path cleans up. Only
// one error leaves a complete directory, and says so: if its name could not be made durable.
func (p *Plan) Execute(ctx context.Context) (res Result, err error) {
	began := time.Now()
	o, pl := p.options, p.placement
	o.beforeStep("begin")
	defer func() {
		if errors.Is(err, syscall.ENOSPC) {
			err = fail.Hint(err, roomHint)
		}
		err = pl.explainPaths(suspectStandby(p, err))
		switch e := pl.removeWorkDirs(); {
		case e == nil:
		case err == nil:
			res.Warn("cannot remove the working directory: " + e.Error())
		default:
			err = errors.Join(err, e)
		}
	}()
	report, err := buildInWorkDirs(ctx, p, false)
	if err != nil {
		return res, err
	}
	o.beforeStep("prove")
	hash, err := p.proveAndSync(ctx, report)
	if err != nil {
		return res, err
	}
	if err := confirmStaleCaches(ctx, p); err != nil {
		return res, err
	}
	if o.Consent != nil {
		if err := o.Consent(ctx); err != nil {
			return res, err
		}
	}
	db, err := os.Stat(datadir.DBPath(pl.data.built()))
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return res, err
	}
	o.beforeStep("place")
	if err := plaintext.Publish(pl.finishMoves); err != nil {
		return res, err
	}
	o.beforeStep("record")
	res = p.newResult(report, hash)
	res.Warn(p.sizeNotes(db.Size())...)
	res.Seconds = time.Since(began).Seconds()
	if !o.Clone {
		p.recordSuccessor(ctx, &res)
	}
	return res, nil
}

// buildInWorkDirs creates the working directories, and the data directory in them.
func buildInWorkDirs(ctx context.Context, p *Plan, trial bool) (r datadir.Report, err error) {
	if err := p.makeWorkDirs(); err != nil {
		return r, err
	}
	// A plan can be tried, and then executed.
	p.proven, p.noRoom, p.isLean, p.inspected = nil, nil, false, false
	p.options.beforeStep("fetch")
	sum, err := p.rebuildDatabase(ctx, trial)
	if err == nil && p.proven == nil {
		err = p.dropHistory(ctx)
	}
	if err != nil {
		return r, err
	}
	if trial && !trustsStandby(p.StandbyUse) {
		p.options.Spare.fillFrom(ctx, p)
	}
	if r, err = p.buildDataDir(ctx, sum); err != nil || p.proven == nil {
		return r, err
	}
	r.CompactRevision = p.proven.CompactRevision
	return r, p.proven.write(p.placement.data.built())
}

// rebuildDatabase puts the point's database into the working directory, and returns its snapshot's SHA-256.
func (p *Plan) rebuildDatabase(ctx context.Context, trial bool) (sum object.SHA256, err error) {
	if !trial && p.options.Spare.moveTo(p) {
		return p.manifest.Database.SHA256, nil
	}
	if used, err := startFromStandby(ctx, p, !trial); err != nil {
		return sum, err
	} else if used {
		return p.manifest.Database.SHA256, nil
	}
	if sum, err = p.fetchDatabase(ctx); err != nil {
		return sum, err
	}
	return sum, p.applyChanges(ctx)
}

// makeWorkDirs creates the working directories. It checks again what may have changed since the plan was
// made.
func (p *Plan) makeWorkDirs() error {
	pl := p.placement
	if err := pl.open(); err != nil {
		return err
	}
	if err := refuseOccupied(p.DataDir, "--data-dir"); err != nil {
		return err
	}
	if err := pl.removeLeftovers(); err != nil {
		return err
	}
	p.options.beforeStep("cleaned")
	if p.WALDir != "" {
		if err := refuseOccupied(p.WALDir, "--wal-dir"); err != nil {
			return err
		}
	}
	return pl.makeWorkDirs()
}

// buildDataDir chooses a token that depends on the bytes, and finishes the directory.
func (p *Plan) buildDataDir(ctx context.Context, sum object.SHA256) (datadir.Report, error) {
	if p.Token == "" {
		d, err := p.options.chooseIdentity(subject{sum: &sum}, p.history, time.Now())
		if err != nil {
			return datadir.Report{}, err
		}
		p.setIdentity(d.token, d.cluster, 0)
	}
	report, err := datadir.Build(datadir.Config{
		Dir: p.placement.data.built(), WALDir: p.placement.walBuilt(),
		Bootstrap: p.options.bootstrap(p.Token), Bump: p.Bump,
		ServerVersion: p.options.ServerVersion, AllowKnownMembers: p.options.AllowSameClusterID,
		EndLeases: p.options.EndLeases, Step: p.options.beforeStep,
	})
	switch {
	case errors.Is(err, datadir.ErrKnownMember):
		return report, fail.Refused(err,
			"set an --initial-cluster-token that was never used; --allow-same-cluster-id only if no old "+
				"member can ever start again")
	case errors.Is(err, datadir.ErrNewer):
		return report, fail.Refused(err, "use a newer etcd-steward, or that etcd's own etcdutl")
	case errors.Is(err, datadir.ErrUnknownLease):
		return report, fail.New(fail.Usage, datadir.ErrUnknownLease,
			"correct --end-leases; a dry run without it lists the changed leases")
	case errors.Is(err, datadir.ErrRevision):
		return report, fail.Refused(err, "set a smaller --bump-revision")
	case err != nil:
		return report, reportDamage(ctx, err, damagedHint)
	}
	p.setIdentity(p.Token, report.Cluster, report.Revision)
	return report, nil
}

// proveAndSync compares the HashKV of the finished file with the backup's. Meanwhile it sets owner and mode,
// and makes everything durable.
func (p *Plan) proveAndSync(ctx context.Context, r datadir.Report) (hash uint32, err error) {
	defer p.inspectBuilt(ctx)()
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if leavesUnread(p.StandbyUse) {
			return nil
		}
		done, dir := p.reportStage("prove"), p.placement.data.built()
		err := dbfile.Read(datadir.DBPath(dir), func(f *dbfile.File) (err error) {
			hash, _, err = hashAsRebuilt(gctx, dir, f, r.Revision, r.CompactRevision)
			return err
		})
		done(err)
		return err
	})
	g.Go(func() (err error) {
		done := p.reportStage("sync")
		defer func() { done(err) }()
		for i, place := range p.placement.places() {
			mode := os.FileMode(0o700)
			if i == 0 {
				mode = p.options.mode()
			}
			if err := giveTo(place.built(), p.Owner, mode); err != nil {
				return fmt.Errorf("set the owner of %s: %w", place.final, err)
			}
			p.options.beforeStep("sync")
			if err := datadir.Sync(place.built()); err != nil {
				return err
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return 0, reportDamage(ctx, err, damagedHint)
	}
	return hash, p.compareHash(hash, !leavesUnread(p.StandbyUse), r)
}

// compareHash compares the finished file with the backup's HashKV or, for a revision between two backups,
// with the one that a member reported for it, if any. The newest hash below it was compared before.
func (p *Plan) compareHash(hash uint32, computed bool, r datadir.Report) error {
	if p.manifest == nil {
		return nil
	}
	d := p.manifest.Database
	want, at, compact := d.HashKV, d.Revision, d.CompactRevision
	if p.rebuilt != nil {
		want, at, compact = hash, p.rebuilt.Revision, p.rebuilt.CompactRevision
		if k := p.rebuilt.Proof; k != nil && k.Revision == at && k.CompactRevision == compact {
			want = k.Hash
		}
	}
	if (hash == want || !computed) && r.Revision == at && r.CompactRevision == compact {
		return nil
	}
	return fail.New(fail.Wanting, fmt.Errorf(
		"the restored database differs from the backup: HashKV %08x at revision %d compacted at %d, want "+
			"%08x at %d compacted at %d",
		hash, r.Revision, r.CompactRevision, want, at, compact), damagedHint)
}

// reportStage reports the beginning of a stage, and with done its end.
func (p *Plan) reportStage(name string) (done func(error)) {
	total := max(p.Source.Size, 1)
	p.options.Progress.Report(name, 0, total)
	return func(err error) {
		if err == nil {
			p.options.Progress.Report(name, total, total)
		}
	}
}

// An Inspector reads the db file of the restore point, from the revision first on, before any etcd does and
// before its history is dropped. It cannot fail the restore. The file is proved meanwhile, so its results
// count only once the restore has succeeded.
type Inspector func(ctx context.Context, db string, first revision.Revision)

// inspectedTail is how many revisions of a standby's database are inspected. Reading all would undo its gain.
const inspectedTail = 20_000

// inspectBuilt starts Options.Inspect unless it has run, and returns a function that waits for it.
func (p *Plan) inspectBuilt(ctx context.Context) (wait func()) {
	var first revision.Revision
	if leavesUnread(p.StandbyUse) {
		first = max(0, p.Revision-inspectedTail)
	}
	var wg sync.WaitGroup
	if inspect := p.options.Inspect; inspect != nil && !p.inspected {
		p.inspected = true
		wg.Go(func() { inspect(ctx, datadir.DBPath(p.placement.data.built()), first) })
	}
	return wg.Wait
}
