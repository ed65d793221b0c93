package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// ErrNothing is returned if neither the file nor the log has any key.
var ErrNothing = errors.New("neither its pages nor its log have a key")

// Input names the files, which are only read.
type Input struct {
	// DB is the damaged file. It may be missing.
	DB string
	// Older is a sound snapshot, or "". It is not used if the pages show that it has another history.
	Older string
	Log   Log
	// WholeLog means that the log begins with the cluster's first entry, and not after a restore.
	WholeLog bool
	// DamagedLog means that it lacks its end.
	DamagedLog bool
}

// Run writes a new db file. It returns [dbfile.ErrInUse] if an etcd runs on the damaged one.
func Run(ctx context.Context, in Input, to string) (report *Report, err error) {
	damaged, err := mapFile(in.DB)
	if err != nil {
		return nil, err
	}
	defer damaged.close()
	older, err := mapFile(in.Older)
	if err != nil {
		return nil, err
	}
	defer older.close()
	defer guardFaults(&err)()
	w := &work{log: in.Log, wholeLog: in.WholeLog, damagedLog: in.DamagedLog}
	w.pages, err = scanFile(ctx, damaged.data)
	if err != nil {
		return nil, err
	}
	if in.Older == "" {
		return w.run(ctx, to)
	}
	err = dbfile.Read(in.Older, func(f *dbfile.File) (err error) {
		w.snapshot, w.snapshotPages = f, older.data
		report, err = w.run(ctx, to)
		return err
	})
	return report, err
}

// LastIndex returns that of the last log entry which any commit on a file's pages has included; 0 if there is
// none.
func LastIndex(ctx context.Context, db string) (_ uint64, err error) {
	m, err := mapFile(db)
	if err != nil {
		return 0, err
	}
	defer m.close()
	defer guardFaults(&err)()
	s, err := scanCatalogs(ctx, m.data)
	if err != nil || len(s.catalogs) == 0 {
		return 0, err
	}
	return s.catalogs[0].index, nil
}

type work struct {
	pages         *scan
	log           Log
	wholeLog      bool
	damagedLog    bool
	snapshot      *dbfile.File // or nil
	snapshotPages []byte
	report        Report
}

func (w *work) run(ctx context.Context, to string) (*Report, error) {
	log := newSurvey()
	err := w.log.Each(log.add)
	if err != nil {
		return nil, err
	}
	own, compacted := len(w.pages.records), w.pages.lastCompaction(log)
	trees := w.pages.chooseTrees(compacted)
	sources := []*scan{w.pages}
	older, err := w.addSnapshot(ctx, log)
	if err != nil {
		return nil, err
	}
	if w.report.UsedSnapshot {
		sources, compacted = append(sources, older.pages), max(compacted, older.compacted)
	}
	s := readSettings(sources)
	w.report.Applied, w.report.Users = s.applied, s.takeUsers(log)
	w.report.NoRecords, log.short = own == 0, log.last < s.applied || w.damagedLog && own > 0
	log.applied = s.applied
	h := newHistory(w.pages, trees, older.span, compacted, log)
	if len(h.records) == 0 && len(log.keys) == 0 {
		return nil, ErrNothing
	}
	stored := s.forApplier(log, w.report.Users)
	if w.wholeLog && stored.Unrelated {
		stored = ApplierSettings{}
	}
	r := newReplay(h, log, s.applied, stored)
	if w.wholeLog && len(h.records) == 0 {
		r.begins, r.unaligned, r.incomplete = 0, false, false
	}
	err = w.log.Each(r.add)
	if err != nil {
		return nil, err
	}
	r.finish()
	out, err := r.collect(&w.report)
	if err != nil {
		return nil, err
	}
	w.conclude(r, log, trees.end, out)
	w.report.GuessedLeases, err = s.updateLeases(r.lifetimes, out.leases)
	if err != nil {
		return nil, err
	}
	s.setRevision(w.report.Revision)
	return &w.report, writeDatabase(ctx, to, out.records, s)
}

// conclude completes the report. named is where the best tree ended.
func (w *work) conclude(r *replay, log *survey, named place, out result) {
	w.report.Revision = max(r.revision, named.revision)
	if len(out.records) > 0 {
		w.report.Revision = max(w.report.Revision, out.records[len(out.records)-1].revision)
	}
	missing := r.missing()
	missing.add(revisions(r.revision+1, named.revision))
	if len(r.records) == 0 && r.unaligned {
		missing.add(revisions(firstWrite, w.report.Revision))
	}
	w.report.addMissing(missing)
	w.report.Undecided, w.report.Unaligned = r.undecided, r.unaligned && len(log.keys) > 0 || r.undercounted
	oldest := slices.IndexFunc(r.records, func(r record) bool { return !r.tombstone })
	outruns := func(a anchor) bool { return a.revision > int64(min(a.index, mostRevision)) }
	w.report.PredatesLog = oldest >= 0 && !log.asks(&r.records[oldest]) ||
		slices.ContainsFunc(r.anchors, outruns)
}

// lastCompaction prefers the database's word to the log's: a compaction that is taken for done hides gaps.
func (s *scan) lastCompaction(log *survey) (compacted int64) {
	var newest int64
	for i := range s.records {
		newest = max(newest, s.records[i].revision)
	}
	dated := slices.IndexFunc(s.catalogs, func(c catalog) bool { return c.index > 0 })
	if dated < 0 {
		return max(0, min(log.compacted, newest))
	}
	return s.catalogs[dated].compacted
}

// An olderState is what a snapshot adds beside its records.
type olderState struct {
	span
	compacted int64
	pages     *scan
}

// addSnapshot adds the records of the snapshot, unless it has another history.
func (w *work) addSnapshot(ctx context.Context, log *survey) (o olderState, err error) {
	if w.snapshot == nil {
		return o, nil
	}
	own := len(w.pages.records)
	err = w.snapshot.Records(ctx, 0, math.MaxInt64-1, false, func(r revision.Record) (bool, error) {
		added, ok := parseRecord(r.AppendKey(nil), r.Value)
		added.origin = olderSnapshot
		if ok {
			w.pages.records = append(w.pages.records, added)
		}
		return true, nil
	})
	if err != nil {
		return o, fmt.Errorf("read the older snapshot: %w", err)
	}
	added := w.pages.records[own:]
	same, different := compareRecords(w.pages.records[:own], added)
	if different > same/20 { // a few may be torn, or undone by a restore
		w.pages.records = w.pages.records[:own]
		return o, nil
	}
	w.report.SnapshotUnproven = same == 0 && (len(added) == 0 || !log.asks(&added[len(added)-1]))
	last, compacted, err := w.snapshot.Revisions()
	if err != nil {
		return o, err
	}
	o = olderState{span: revisions(0, int64(last)), compacted: int64(compacted)}
	o.pages, err = scanCatalogs(ctx, w.snapshotPages)
	w.report.UsedSnapshot = true
	return o, err
}

// compareRecords counts those of the pages whose revisions the snapshot has too.
func compareRecords(pages, snapshot []record) (same, different int) {
	for i := range pages {
		at, found := slices.BinarySearchFunc(snapshot, pages[i].place(),
			func(r record, p place) int { return r.place().compare(p) })
		switch {
		case !found:
		case bytes.Equal(snapshot[at].value, pages[i].value):
			same++
		default:
			different++
		}
	}
	return same, different
}
