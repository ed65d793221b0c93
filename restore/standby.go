package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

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
		p.standbyNote = fmt.Sprintf("standby not used: %v", err)
		p.addNote("%s", p.standbyNote)
		return
	}
	if p.StandbyDir = dir; p.options.MoveStandby {
		p.addNote("without reflinks, the standby's database may be moved; --keep-standby copies it")
	}
}

const standbyMoved = "the standby has no database until stewardd has downloaded it again"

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
	if p.options.MoveStandby && p.Bump > 0 { // without a bump, the finished directory can still be refused
		materialise = standby.Move
	}
	res, use, err := materialise(ctx, p.StandbyDir, p.point,
		point.MaterialiseOptions{Path: path, Progress: p.options.Progress, TailOnly: tailOnly})
	p.standbyMoved = use.Renamed
	if err != nil {
		p.standbyNote = fmt.Sprintf("standby not used: %v", p.placement.explainPaths(err))
		return false, ctx.Err()
	}
	if p.StandbyUse = &use; p.point.Rebuilt() {
		p.rebuilt = res
	}
	return true, nil
}

// leavesUnread reports whether the older records are not read, so that the file has no known HashKV.
func leavesUnread(use *standby.Use) bool { return use != nil && use.Unread != nil }

// suspectStandby replaces the hint about a damaged backup if the database came from the standby. It also
// says if the standby's database is lost with the restore.
func suspectStandby(p *Plan, err error) error {
	if err != nil && p.standbyMoved {
		err = fmt.Errorf("%w (%s)", err, standbyMoved)
	}
	if p.StandbyUse == nil || fail.ExitCode(err) != fail.Wanting {
		return err
	}
	return fail.New(fail.Wanting, err, "the database came from the standby: repeat without --standby")
}
