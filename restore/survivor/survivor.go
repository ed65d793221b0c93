package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// Source is a data directory, an archive of one, or a snapshot. WALDir is set if the write-ahead log of a
// directory is elsewhere.
type Source struct {
	Path, WALDir string
	Stop         string // how a person stops the etcd that may run on it
	Stopped      bool   // nothing starts that etcd by itself any more
}

// Running is a member that answers.
type Running struct {
	Cluster  object.ClusterID
	Member   datadir.MemberID
	Revision object.Revision // 0 if unknown
}

// Options choose the directories and the result.
type Options struct {
	From []Source
	// Unpack opens a source that is no data directory. By default, only unencrypted local files are read.
	Unpack func(ctx context.Context, name string) (*foreign.File, error)
	// SkipHashCheck accepts a snapshot that a program has opened for writing.
	SkipHashCheck bool
	// Checker is required by [Examine].
	Checker Checker
	// Ask returns the members that run elsewhere, some of them perhaps at these client URLs. It may be nil.
	Ask func(ctx context.Context, urls []string) []Running
	// Store opens the repository. It is called only if no member's data is sound, and may be nil.
	Store func(ctx context.Context) (*repo.Repo, []age.Identity, error)
	// Orphans reports the objects of Kubernetes in a salvaged db file whose owners are missing. It may be
	// nil.
	Orphans func(ctx context.Context, db string, found func(name string)) error
	// Programs are etcd programs that may be used, the best first.
	Programs []string
	// Own is a command that calls [Serve] with the argument that follows, for machines whose etcd is in an
	// image. It is used if no program fits.
	Own []string
	// DatabaseOnly leaves out the write-ahead logs, for a log that etcd cannot replay.
	DatabaseOnly bool
	// Force is why to continue although the quorum is not lost, or to accept a salvage.
	Force string
	// To is the snapshot file, which must not exist. Copies lie beside it for a while.
	To string
	// OtherFlags returns the flags that a printed `steward restore survivor` has after its sources. It may be
	// nil.
	OtherFlags func() []string
}

// Case is a cluster without a quorum, as its directories show it. Close it after use.
type Case struct {
	Verdict
	options  Options
	running  []Running
	unpacked []*foreign.File
	scratch  []*rebuild.ScratchDir
	stored   *StoredPoint
}

// Examine reads the directories and says what they prove. If the quorum is not lost, it returns an error with
// the case. The case is never nil.
func Examine(ctx context.Context, o Options) (*Case, error) {
	c := &Case{options: o}
	var all []*Directory
	var urls []string
	for _, s := range o.From {
		d, err := c.open(ctx, s)
		if errors.Is(err, dbfile.ErrInUse) {
			err = fail.Refused(fmt.Errorf("an etcd runs on %s", s.Path), cmp.Or(s.Stop, "stop it first"))
		}
		if err == nil {
			err = d.refuseV2()
		}
		if err != nil {
			return c, err
		}
		if !s.Stopped {
			d.stop = s.Stop
		}
		all = append(all, d)
	}
	all, err := c.rescue(ctx, all)
	if err != nil {
		return c, err
	}
	for _, d := range all {
		for _, m := range d.Members {
			urls = append(urls, m.ClientURLs...)
		}
	}
	if o.Ask != nil {
		slices.Sort(urls)
		c.running = o.Ask(ctx, slices.Compact(urls))
	}
	c.Verdict, err = o.judgeQuorum(all, c.running)
	c.Stored, c.sources, c.otherFlags = c.stored, o.From, o.OtherFlags
	if err == nil && o.Force == "" {
		err = c.refuseDoubt()
	}
	return c, err
}

// judgeQuorum refuses if the quorum is not lost. The logs that are not wanted are left out after that, since
// they prove that etcd can start.
func (o Options) judgeQuorum(dirs []*Directory, running []Running) (Verdict, error) {
	v, err := judge(dirs, running)
	if err == nil && o.Force == "" {
		err = v.refuse()
	}
	if err != nil || !o.DatabaseOnly {
		return v, err
	}
	for _, d := range dirs {
		d.Flaw = cmp.Or(d.Flaw, "the write-ahead log was not wanted")
	}
	return judge(dirs, running)
}

// newScratch creates a working directory beside the result.
func newScratch(to string, space int64) (*rebuild.ScratchDir, error) {
	dir, err := rebuild.NewScratchDir(filepath.Dir(to), space)
	return dir, fail.Hint(err, "choose a file on another disk with --to")
}

// Close removes what was unpacked, fetched or salvaged.
func (c *Case) Close() error {
	for _, f := range c.unpacked {
		f.Close()
	}
	for _, s := range c.scratch {
		s.Remove(new(error))
	}
	c.unpacked, c.scratch = nil, nil
	return nil
}

// copyGrowth is what etcd adds to a copy: two segments of its log, and some pages.
const copyGrowth = 256 << 20

// Recover makes a snapshot file of the best directory.
func (c *Case) Recover(ctx context.Context) (r Result, err error) {
	best, to := c.Best(), c.options.To
	r = Result{Verdict: c.Verdict, File: to, Missing: best.missing()}
	if _, err := os.Lstat(to); err == nil {
		return r, fail.New(fail.Usage, fmt.Errorf("%s exists", to), "choose another file with --to")
	}
	if best.Salvage != nil {
		r.Kept = c.kept()
		err = r.publish(ctx, c.options.Checker, best.db)
		return r, err
	}
	var e engine
	if best.Flaw == "" {
		if e, err = findEngine(ctx, c.options, best.Version); err != nil {
			return r, err
		}
	}
	size, err := best.size()
	if err != nil {
		return r, err
	}
	s, err := newScratch(to, size+copyGrowth)
	if err != nil {
		return r, err
	}
	defer s.Remove(&err)
	copied := filesOf(s.Beside(copyName), "")
	if err := best.copyTo(ctx, copied); err != nil {
		return r, err
	}
	if best.Flaw != "" {
		err = r.publish(ctx, c.options.Checker, copied.db)
		return r, err
	}
	if err := replay(ctx, e, best, s.Beside(""), to); err != nil {
		return r, err
	}
	err = r.checkSameOutcomes(ctx, copied.db, c.options.Force)
	if err != nil {
		return r, err
	}
	// A forced etcd forgets all members but itself, and a later restore needs them. A newer etcd also
	// upgrades the cluster, whose own etcd would refuse the result.
	if err := dbfile.Read(best.db, func(f *dbfile.File) error {
		return f.CopyCluster(copied.db)
	}); err != nil {
		return r, err
	}
	r.Etcd, r.Kept = e.version.String(), c.kept()
	err = r.publish(ctx, c.options.Checker, copied.db)
	return r, err
}

// kept returns the entries that no directory knows to be committed.
func (v Verdict) kept() []Entry {
	known := uint64(0)
	for _, d := range v.Ranked {
		known = max(known, d.Commit)
	}
	return slices.DeleteFunc(slices.Clone(v.Best().Tail), func(e Entry) bool { return e.Index <= known })
}

func replayHint(log string) hint.Text {
	return hint.F("add --database-only to do without the log and its last writes; for the reason: {steward doctor %s}", log)
}

// replay lets etcd apply the whole log of the copy in dir. After an error, etcd's own log stays beside the
// result, in a new file.
func replay(ctx context.Context, e engine, d *Directory, dir, to string) (err error) {
	if err := commitLast(filesOf(filepath.Join(dir, copyName), "")); err != nil {
		return err
	}
	log, err := os.CreateTemp(filepath.Dir(to), filepath.Base(to)+".*.log")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	if err := e.force(ctx, dir, d.Name, log); err != nil {
		return fail.Hint(err, replayHint(log.Name()))
	}
	if err := d.checkReplayed(filesOf(filepath.Join(dir, copyName), "")); err != nil {
		return fail.Hint(fmt.Errorf("etcd %s: %w", e.version, err), replayHint(log.Name()))
	}
	return os.Remove(log.Name())
}

// checkReplayed checks that a copy still has the last entry, and that its database includes it.
func (d *Directory) checkReplayed(copied files) error {
	var raft dbfile.Raft
	if err := dbfile.Read(copied.db, func(f *dbfile.File) (err error) {
		raft, err = f.Raft()
		return err
	}); err != nil {
		return err
	}
	log, err := readLog(copied.wal, raft.Index, d.Last)
	if err == nil && (raft.Index < d.Last.Index || d.Last.Index > d.Commit && !log.kept) {
		err = fmt.Errorf("the last entry (%s) was not applied", d.Last)
	}
	return err
}
