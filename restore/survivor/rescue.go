package survivor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor/salvage"
)

// isHarmed reports whether the database is unusable, or may have wrong data.
func (d *Directory) isHarmed() bool { return d.Damage+d.Doubt != "" }

// servedFile returns the database if it has wrong data on which etcd can have run; otherwise "".
func (d *Directory) servedFile() string {
	if d.Damage != "" || d.Doubt == "" {
		return ""
	}
	return d.db
}

func (d *Directory) isSoundMember() bool { return d.wal != "" && !d.isHarmed() }

// hasSoundEnd reports whether a sound member goes as far as every damaged one.
func hasSoundEnd(all []*Directory) bool {
	return slices.ContainsFunc(all, func(sound *Directory) bool {
		return sound.isSoundMember() && !slices.ContainsFunc(all, func(d *Directory) bool {
			return d.goesBeyond(sound)
		})
	})
}

// rescue takes the best way that the evidence allows: a sound member that goes furthest; a log, replayed onto
// another database or onto nothing; or else a salvage of the pages.
func (c *Case) rescue(ctx context.Context, all []*Directory) ([]*Directory, error) {
	all, err := combine(ctx, c.options.Checker, all)
	if err != nil || hasSoundEnd(all) ||
		!slices.ContainsFunc(all, (*Directory).isHarmed) {
		return all, err
	}
	stored := c.openStore(ctx, all)
	all, err = stored.combine(ctx, all)
	if err != nil || hasSoundEnd(all) {
		return all, err
	}
	older := newestFile(all)
	hasFile := older != nil
	if !hasFile {
		older = stored.newestPoint(ctx)
	}
	for i, d := range all {
		if !d.isHarmed() || d.db == "" {
			continue
		}
		switch saved, err := c.salvage(ctx, d, older); {
		case err == nil:
			all[i] = saved
		case hasFile:
			d.Unsalvaged = "it was not salvaged: " + err.Error()
		default:
			return nil, err
		}
	}
	for _, sound := range all {
		isFurther := func(d *Directory) bool {
			return d.Salvage != nil && d.Info.Revision > sound.Info.Revision && d.goesBeyond(sound)
		}
		sound.stale = sound.isSoundMember() && slices.ContainsFunc(all, isFurther)
	}
	return c.withoutSuperseded(all, older), ctx.Err()
}

// newestFile returns the sound snapshot that goes furthest; nil if there is none.
func newestFile(all []*Directory) (newest *Directory) {
	for _, d := range all {
		if !d.isHarmed() && (newest == nil || d.Info.Revision > newest.Info.Revision) {
			newest = d
		}
	}
	return newest
}

// withoutSuperseded drops the snapshots if a salvage continues the newest of them, and a person has accepted
// that. Otherwise a sound snapshot ranks first.
func (c *Case) withoutSuperseded(all []*Directory, older *Directory) []*Directory {
	continues := func(d *Directory) bool {
		return d.Salvage != nil && d.Salvage.UsedSnapshot && d.Info.Revision > older.Info.Revision
	}
	if c.options.Force == "" || older == nil || !slices.ContainsFunc(all, continues) {
		return all
	}
	return slices.DeleteFunc(all, func(d *Directory) bool { return d.wal == "" && !d.isHarmed() })
}

// salvage returns what can be saved of a directory; or the directory, if that is nothing. older may be nil.
func (c *Case) salvage(ctx context.Context, harmed, older *Directory) (*Directory, error) {
	d := &Directory{
		Path: harmed.Path, Archived: harmed.Archived, Unused: harmed.Unused, files: harmed.files,
		stop: harmed.stop, Doubt: cmp.Or(harmed.Damage, harmed.Doubt),
	}
	log := d.readLogAlone(c.options.DatabaseOnly)
	in := salvage.Input{DB: d.db, Log: func(visit func(index uint64, request []byte)) error {
		if d.Flaw == "" {
			log.requests(ctx, d.wal, visit)
		}
		return ctx.Err()
	}}
	in.WholeLog, in.DamagedLog = d.Flaw == "" && log.isWhole(), d.LogDamage != ""
	space := fileSize(d.db)
	if older != nil {
		in.Older, space = older.db, max(space, older.Info.Size)
	}
	err := salvage.CheckSize(space)
	if err != nil {
		return nil, fmt.Errorf("salvage %s: %w", d.Path, err)
	}
	to, err := c.newFile("salvage", space+copyGrowth)
	if err != nil {
		return nil, err
	}
	d.Salvage, err = salvage.Run(ctx, in, to)
	if errors.Is(err, salvage.ErrNothing) {
		return harmed, nil
	}
	if err != nil {
		return nil, fmt.Errorf("salvage %s: %w", d.Path, err)
	}
	d.db = to
	err = d.readSalvaged(ctx, &log)
	if err != nil {
		return nil, err
	}
	if c.canReplayAll(ctx, d, &log) {
		d.Obstacle = "its database is damaged, and its log begins with the cluster's first write"
		d.Doubt, d.Salvage, d.Applied, d.fromStart, d.replaced = "", nil, Position{}, true, harmed.servedFile()
		return d, nil
	}
	if older != nil && d.Salvage.UsedSnapshot {
		d.Base = older.Path
	} else if older != nil {
		d.Unused = append(d.Unused, older.Path+" has another history, and fills no holes")
	}
	if c.options.Orphans != nil {
		err = c.options.Orphans(ctx, d.db, d.Salvage.Orphans.Add)
	}
	return d, err
}

func fileSize(path string) int64 {
	st, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return st.Size()
}

// readLogAlone notes what a log says without a database.
func (d *Directory) readLogAlone(unwanted bool) raftLog {
	if d.wal == "" {
		d.Flaw = "it is a file, without a write-ahead log"
		return raftLog{}
	}
	log, err := readLog(d.wal, 0, Position{})
	d.Cluster, d.Member = object.ClusterID(log.cluster), datadir.MemberID(log.member)
	d.Last, d.Commit, d.Tail, d.span = log.last, log.commit, log.tail, log.span
	switch {
	case unwanted:
		d.Flaw = "the write-ahead log was not wanted"
	case err != nil && log.span.end == 0:
		d.Flaw = err.Error()
	case err != nil:
		d.LogDamage = err.Error()
	}
	return log
}

func (d *Directory) readSalvaged(ctx context.Context, log *raftLog) error {
	err := dbfile.Read(d.db, func(f *dbfile.File) error {
		raft, err := f.Raft()
		if err != nil {
			return err
		}
		d.Members, d.Version = raft.Members, cmp.Or(raft.StorageVersion, raft.ClusterVersion, log.v2.version)
		d.Info, err = f.Info(ctx)
		return err
	})
	d.Applied = Position{log.span.termAt(d.Salvage.Applied), d.Salvage.Applied}
	if err != nil || d.wal == "" {
		return err
	}
	if d.Flaw+d.LogDamage == "" && d.Last.Index < d.Applied.Index {
		d.LogDamage = fmt.Sprintf("its write-ahead log ends at index %d, before the database (%d)", d.Last.Index,
			d.Applied.Index)
	}
	start := d.newestSnapshot(log)
	if len(d.Members) == 0 {
		d.Members, d.updated = d.loggedMembers(ctx, log, start), true
	}
	d.updateMembers(log, start)
	for _, m := range d.Members {
		if m.ID == log.member {
			d.Name = m.Name
		}
	}
	return nil
}

// canReplayAll reports whether etcd can make the whole database again from the log.
func (c *Case) canReplayAll(ctx context.Context, d *Directory, log *raftLog) bool {
	if d.Flaw+d.LogDamage != "" || !log.isWhole() || d.Salvage.PredatesLog || d.Name == "" {
		return false
	}
	_, err := findEngine(ctx, c.options, d.Version)
	return err == nil
}

// newFile returns the path for a file that lasts until the case is closed.
func (c *Case) newFile(name string, space int64) (string, error) {
	s, err := newScratch(c.options.To, space)
	if err != nil {
		return "", err
	}
	c.scratch = append(c.scratch, s)
	return s.Beside(name), nil
}

// combine gives each damaged directory the database of the newest snapshot or sound member that its log
// continues. The result takes the place of the directory, and of such a snapshot.
func combine(ctx context.Context, c Checker, all []*Directory) ([]*Directory, error) {
	snapshots := slices.DeleteFunc(slices.Clone(all), (*Directory).isHarmed)
	slices.SortStableFunc(snapshots, func(a, b *Directory) int { return b.Applied.Compare(a.Applied) })
	var used []*Directory
	for i, d := range all {
		if d.wal == "" || d.Damage+d.Doubt+d.Flaw == "" {
			continue
		}
		for _, s := range snapshots {
			if !d.isHarmed() && s.Applied.Index <= d.Applied.Index { // its own database is better
				continue
			}
			if s.wal != "" && !d.goesBeyond(s) {
				continue
			}
			both := &Directory{
				Path: d.Path, Base: s.Path, Archived: d.Archived, files: files{s.db, d.wal}, stop: d.stop,
				replaced: d.servedFile(),
			}
			err := both.read(ctx, c)
			if err != nil {
				return nil, err
			}
			reached, err := d.reached(ctx)
			if err != nil {
				return nil, err
			}
			why := both.whyUnrelated(reached)
			if why == "" {
				all[i], used = both, append(used, s)
				break
			}
			d.Unused = append(d.Unused, "its log cannot be applied to "+s.Path+": "+why)
		}
	}
	return slices.DeleteFunc(all, func(d *Directory) bool { return d.wal == "" && slices.Contains(used, d) }), nil
}

// goesBeyond reports whether a damaged member's log ends after all that a sound member has.
func (d *Directory) goesBeyond(sound *Directory) bool {
	if d.wal == "" || !d.isHarmed() {
		return false
	}
	log, _ := readLog(d.wal, 0, Position{}) // a damaged one counts as far as it goes
	isOwn := sound.Cluster == 0 || object.ClusterID(log.cluster) == sound.Cluster
	return isOwn && (log.last.Compare(sound.newest()) > 0 || d.Applied.Compare(sound.newest()) > 0)
}

// reached returns the last index that the database has included, also if it cannot be opened.
func (d *Directory) reached(ctx context.Context) (uint64, error) {
	if d.Damage == "" {
		return d.Applied.Index, nil
	}
	return salvage.LastIndex(ctx, d.db)
}

// whyUnrelated returns "" if the log continues the database. IDs, terms and indexes do not show that: a cluster
// that is created again has the same ones.
func (d *Directory) whyUnrelated(reached uint64) string {
	switch {
	case d.Damage+d.Flaw != "":
		return d.Damage + d.Flaw
	case d.Last.Index < reached:
		return "the log ends before the damaged database"
	case d.Doubt != "":
		return "they have different histories"
	case !d.confirmed:
		return "the log does not show where the snapshot ends"
	}
	return ""
}

// comparedRecords is more than one, since a few keys take most writes of a cluster.
const comparedRecords = 64

// checkSameOutcomes compares a replayed database with the last records of the damaged one that it replaces.
// If etcd has run on wrong data, conditions held there that fail on the whole data, or the other way round.
func (r *Result) checkSameOutcomes(ctx context.Context, replayed, force string) error {
	best := r.Best()
	if best.replaced == "" {
		return nil
	}
	var at revision.Revision
	err := dbfile.Read(best.replaced, func(served *dbfile.File) error {
		return dbfile.Read(replayed, func(f *dbfile.File) (err error) {
			at, err = lastDifference(ctx, served, f)
			return err
		})
	})
	if err != nil || at == 0 {
		return err
	}
	r.Complete, r.Missing = false, fmt.Sprintf("etcd has accepted writes on the damaged data, and some have "+
		"another outcome on the whole data (revision %d differs). Writes since the damage may be missing", at)
	if force != "" {
		return nil
	}
	return fail.New(fail.Wanting, fmt.Errorf("%s: %s", best.Path, r.Missing),
		`all earlier data can be saved; to accept that, repeat the command with --force "REASON"`)
}

// lastDifference returns a revision in which the two have changed different keys; 0 if there is none. Values
// are not compared, since those of the damaged file may be torn.
func lastDifference(ctx context.Context, served, replayed *dbfile.File) (at revision.Revision, err error) {
	last, _, err := served.Revisions()
	if err != nil {
		return 0, err
	}
	_, compacted, err := replayed.Revisions()
	if err != nil {
		return 0, err
	}
	compared := 0
	err = served.Records(ctx, compacted+1, last, true, func(s revision.Record) (bool, error) {
		key, _ := s.Key() // a torn record has none
		same := len(key) == 0
		err := replayed.Records(ctx, s.Revision, s.Revision, true, func(r revision.Record) (bool, error) {
			other, err := r.Key()
			same = same || bytes.Equal(key, other)
			return !same, err
		})
		if !same {
			at = s.Revision
		}
		compared++
		return same && compared < comparedRecords, err
	})
	return at, err
}
