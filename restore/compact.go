package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
)

// A provenFile describes a db file as it was proven, before its history was dropped. HashKV covers the
// history, so it cannot be computed from the copy. The restored directory keeps a provenFile for ReadBuilt.
type provenFile struct {
	Revision        revision.Revision `json:"revision"`
	CompactRevision revision.Revision `json:"compact_revision"`
	HashKV          uint32            `json:"hash_kv"`
	// Keys tie the description to the copy.
	Keys dbfile.KeysSum `json:"keys"`
}

// provenPath is in a directory that etcd never lists. etcd warns of unknown files in those above and below.
func provenPath(dataDir string) string {
	return filepath.Join(dataDir, "member", "steward-restore.json")
}

// dropsHistory reports whether a db file of that size is replaced by a copy without history, if that gains.
func (p *Plan) dropsHistory(size int64, fromStandby bool) bool {
	policy := p.options.History
	if p.Bump == 0 && !policy.AsIfBumped {
		return false
	}
	// A standby is kept for speed, and a file that has hardly grown would hardly shrink.
	quick := fromStandby || size <= p.Source.Size+p.Source.Size/20
	return !quick || !dbfile.FitsQuota(size, policy.Quota)
}

// dropHistory proves and inspects the database in the working directory, and then replaces it by a copy
// without history. Without room for the copy, the history stays.
func (p *Plan) dropHistory(ctx context.Context) error {
	path := datadir.DBPath(p.placement.data.built())
	st, err := os.Stat(path)
	if err != nil || !p.dropsHistory(st.Size(), trustsStandby(p.StandbyUse)) {
		return err
	}
	gains, err := dbfile.CopyGains(ctx, path, p.options.History.Quota)
	if p.isLean = !gains; err != nil || p.isLean {
		return reportDamage(ctx, err, damagedHint)
	}
	p.options.beforeStep("compact")
	done := p.reportStage("compact")
	inspected := p.inspectBuilt(ctx)
	proven, err := p.proveWhole(ctx, path)
	if inspected(); err == nil {
		p.options.Progress.Report("compact", p.Source.Size/3, p.Source.Size) // the proof's share of the time
		proven.Keys, err = dbfile.DropHistory(ctx, path)
	}
	if noRoom, full := errors.AsType[*dbfile.NoRoomError](err); full {
		p.noRoom, err = noRoom, nil
	} else if err == nil {
		p.proven = &proven
	}
	done(err)
	return err
}

// proveWhole compares the db file at path with the backup. It reads every record, also of a standby.
func (p *Plan) proveWhole(ctx context.Context, path string) (proven provenFile, err error) {
	err = dbfile.Read(path, func(f *dbfile.File) (err error) {
		if proven.Revision, proven.CompactRevision, err = f.Revisions(); err != nil {
			return err
		}
		proven.HashKV, err = f.HashKV(ctx, proven.Revision, proven.CompactRevision)
		return err
	})
	if r := p.rebuilt; err == nil && leavesUnread(p.StandbyUse) && r != nil {
		err = rebuild.Prove(ctx, path, r.Proofs[max(0, len(r.Proofs)-1):])
	}
	if err != nil {
		return proven, reportDamage(ctx, err, damagedHint)
	}
	return proven, p.compareHash(proven.HashKV, true,
		datadir.Report{Revision: proven.Revision, CompactRevision: proven.CompactRevision})
}

func (f *provenFile) write(dataDir string) error {
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return os.WriteFile(provenPath(dataDir), append(text, '\n'), 0o600)
}

// provenMax is far more than a provenFile takes.
const provenMax = 4 << 10

// hashAsRebuilt returns the HashKV that the db file of a restored directory had at a revision before the
// bump, and the compaction on which that hash depends. compact is that of a file which still has its history.
func hashAsRebuilt(ctx context.Context, dataDir string, f *dbfile.File, at, compact revision.Revision) (
	uint32, revision.Revision, error,
) {
	text, err := rootdir.ReadFile(provenPath(dataDir), provenMax)
	if errors.Is(err, fs.ErrNotExist) {
		hash, err := f.HashKV(ctx, at, compact)
		return hash, compact, err
	}
	var proven provenFile
	if err == nil {
		err = json.Unmarshal(text, &proven)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("read %s: %w", provenPath(dataDir), err)
	}
	keys, err := dbfile.KeysSumAt(ctx, f, at)
	if err == nil && (keys != proven.Keys || at != proven.Revision) {
		err = fmt.Errorf("%w: its keys differ from those that the restore has proven", dbfile.ErrDamaged)
	}
	return proven.HashKV, proven.CompactRevision, err
}

// smallFile fits any quota that etcd can work with.
const smallFile = 1 << 20

// noteHistory warns before a restore that keeps the history, and whose database can reach that size.
func (p *Plan) noteHistory(size int64) {
	if quota := p.options.History.Quota; p.Bump == 0 && size >= quota.Bytes() {
		p.addNote("without a bump, the database keeps every write since the snapshot, and may exceed %s",
			dbfile.DescribeQuota(quota))
	}
}

// sizeNotes say why a finished database has its history, and whether it exceeds the quota.
func (p *Plan) sizeNotes(size int64) (notes []string) {
	history := dbfile.HistoryDropped
	switch {
	case p.noRoom != nil:
		history, notes = dbfile.HistoryNeedless, []string{p.noRoom.Error()}
	case p.proven == nil && !p.isLean:
		history = dbfile.HistoryExact
	}
	quota := p.options.History.Quota
	isGuess := p.Bump > 0 && history == dbfile.HistoryExact && quota == conf.UnknownQuota
	if isGuess && size > 2*p.Source.Size+smallFile {
		notes = append(notes, fmt.Sprintf("the database (%s) keeps the standby's history, and steward has assumed %s; "+
			"if etcd's is lower, remove the result, and repeat the command without --standby",
			term.Bytes(size), dbfile.DescribeQuota(quota)))
	}
	if warning := dbfile.QuotaWarning(size, quota, history, "without --bump-revision 0"); warning != "" {
		notes = append(notes, warning)
	}
	return notes
}
