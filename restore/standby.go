package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/backup/standby"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/datadir"
)

// inspectStandby decides whether the restore tries the standby.
func inspectStandby(p *Plan) {
	dir := p.options.Standby
	if dir == "" {
		return
	}
	if err := standby.Check(dir, p.manifest); err != nil {
		p.standbyNotes = []string{fmt.Sprintf(standbyUnused, err)}
		p.Notes = append(p.Notes, p.standbyNotes...)
		return
	}
	if p.StandbyDir = dir; p.options.MoveStandby {
		p.addNote("without reflinks, the standby's database may be moved; --keep-standby copies it")
	}
}

const (
	standbyUnused = "standby's database not used: %v"
	standbyMoved  = "the standby has no database until stewardd has rebuilt it"
)

// startFromStandby writes the point's database into the working directory. After any problem with the standby
// it reports false, and the store is read. tailOnly accepts the daemon's recent check of the older records.
func startFromStandby(ctx context.Context, p *Plan, tailOnly bool) (used bool, err error) {
	if p.StandbyDir == "" {
		return false, nil
	}
	path := datadir.DBPath(p.placement.data.built())
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return false, err
	}
	materialise := standby.Materialise
	if p.options.MoveStandby && p.options.Point.Without == "" { // or it may have the only intact copy
		materialise = standby.Move
	}
	res, use, err := materialise(ctx, p.StandbyDir, p.point,
		point.MaterialiseOptions{Path: path, Progress: p.options.Progress, TailOnly: tailOnly})
	p.standbyMoved = use.Renamed
	if err != nil {
		p.standbyNotes = []string{fmt.Sprintf(standbyUnused, p.placement.explainPaths(err))}
		return false, ctx.Err()
	}
	if p.StandbyUse = &use; p.point.Rebuilt() {
		p.rebuilt = res
	}
	return true, nil
}

// fetchCached writes the snapshot to f from a standby's cache. It reports false if the store must be read.
func fetchCached(ctx context.Context, p *Plan, f *os.File) (bool, error) {
	o, m := p.options, p.manifest
	fetched := o.reportFetched(f, m.Object.Size)
	cached, err := standby.Cache{
		Dir: o.StandbyCache, Identities: o.Identities, Progress: func(_ string, n, _ int64) { fetched(n) },
		Note: func(n string) { p.standbyNotes = append(p.standbyNotes, n) },
	}.Fetch(ctx, m, f)
	if cached {
		p.StandbyUse = &standby.Use{
			Dir: o.StandbyCache, Revision: min(m.Database.Revision, p.point.Revision),
			Segments: p.Source.Point.Segments, Cached: true,
		}
	}
	return cached, err
}

// trustsStandby reports whether the data came from a standby's database, which no signature covers.
func trustsStandby(use *standby.Use) bool { return use != nil && !use.Cached }

// verifyCommand returns the command that completes a restore from a standby's database; nil for others.
func verifyCommand(p *Plan) []string {
	if !trustsStandby(p.StandbyUse) {
		return nil
	}
	origin := Origin{
		ClusterID: p.ClusterID, Snapshot: p.manifest.ID, Revision: p.Revision, First: p.NewRevision,
	}
	args := slices.Concat([]string{"steward", "restore", "verify", p.Name}, p.options.CommonArgs,
		origin.Flags())
	if keys := p.options.Point.Without; keys != "" {
		args = append(args, "--without-segment", keys)
	}
	return args
}

// leavesUnread reports whether the older records are not read, so that the file has no known HashKV.
func leavesUnread(use *standby.Use) bool { return use != nil && use.Unread != nil }

// suspectStandby replaces the hint about a damaged backup if the database came from the standby. It also
// says if the standby's database is lost with the restore.
func suspectStandby(p *Plan, err error) error {
	if err != nil && p.standbyMoved {
		err = fmt.Errorf("%w (%s)", err, standbyMoved)
	}
	if !trustsStandby(p.StandbyUse) || fail.ExitCode(err) != fail.Wanting {
		return err
	}
	return fail.New(fail.Wanting, err, "the database came from the standby: repeat without --standby")
}
