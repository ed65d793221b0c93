package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor/salvage"
)

// Directory is what a data directory, or a copy of one, says about itself.
type Directory struct {
	// Path is what was named: a directory or a file.
	Path    string           `json:"path"`
	Cluster object.ClusterID `json:"cluster_id"`
	Member  datadir.MemberID `json:"member_id"`
	Name    string           `json:"name,omitempty"`
	Last    Position         `json:"last_entry"`
	Commit  uint64           `json:"commit"`  // the highest index that is known to be committed
	Applied Position         `json:"applied"` // the last entry that the database includes
	Version string           `json:"version,omitempty"`
	Info    dbfile.Info      `json:"database"`
	Members []dbfile.Member  `json:"members"`
	// Tail has the entries after Commit.
	Tail []Entry `json:"-"`
	// Obstacle is why etcd cannot start on the directory, although its log can be replayed on a copy.
	Obstacle string `json:"obstacle,omitempty"`
	// Flaw is why etcd cannot replay the log, so that only the database is of use. Empty if it can.
	Flaw string `json:"flaw,omitempty"`
	// Damage is why not even the database is of use.
	Damage string `json:"damage,omitempty"`
	// Doubt is how the database contradicts itself or its log. etcd may start on it, and serve wrong data.
	Doubt string `json:"doubt,omitempty"`
	// ComparedKeys is the number of keys whose writes in the log were compared with the database.
	ComparedKeys int `json:"compared_keys,omitempty"`
	// LogDamage is why the log is of use only up to Last.
	LogDamage string `json:"log_damage,omitempty"`
	// Salvage is set if the database was made of the damaged one's pages. Doubt then says how that is
	// damaged.
	Salvage *salvage.Report `json:"salvage,omitempty"`
	// Unsalvaged is why a salvage has failed, if a sound snapshot makes up for that.
	Unsalvaged string `json:"unsalvaged,omitempty"`
	// Base is an older snapshot that stands in for the damaged database, or fills the holes of a salvage.
	// Unused says why others cannot.
	Base   string   `json:"base,omitempty"`
	Unused []string `json:"unused_snapshots,omitempty"`
	// Archived means that it is a file. It proves nothing, since the member's last state may be newer.
	Archived bool `json:"archived,omitempty"`
	// V2Keys reports that it has keys of the v2 API, or had some within the span of its log.
	V2Keys bool `json:"-"`

	files
	reconfigured uint64 // the index of the last change of members
	torn         bool   // the log ends inside a record
	hasWrites    bool   // see LogHasWrites
	outlastsLog  bool   // a raft snapshot shows that the log went further
	span         span
	updated      bool   // Members can differ from those in the database
	confirmed    bool   // the log has the last put of the database, and only up to Applied
	replaced     string // see servedFile
	stale        bool   // it is sound, but the salvage of another member goes further
	fromStart    bool   // the whole log is replayed, and db only has the members
	stop         string // see Source.Stop
}

// IsDamaged reports whether the member's own database is unsound, even if something stands in for it.
func (d *Directory) IsDamaged() bool { return d.isHarmed() || d.Base != "" || d.fromStart }

// files are the paths of a data directory's parts. Only db is certain to exist.
type files struct{ db, wal string }

// filesOf returns the usual paths in a data directory.
func filesOf(dir, walDir string) files {
	return files{datadir.DBPath(dir), cmp.Or(walDir, datadir.WALPath(dir))}
}

// findFiles returns the paths in a data directory, or in its subdirectory member.
func findFiles(dir, walDir string) files {
	if disk.MemberDir(dir) != dir {
		return filesOf(dir, walDir)
	}
	return files{filepath.Join(dir, "snap", "db"), cmp.Or(walDir, filepath.Join(dir, "wal"))}
}

// read reads a data directory without changing it.
func read(ctx context.Context, c Checker, path string, f files) (*Directory, error) {
	d := &Directory{Path: path, files: f}
	err := d.read(ctx, c)
	if err != nil {
		return nil, err
	}
	return d, nil
}

func (d *Directory) read(ctx context.Context, c Checker) error {
	raft, err := d.readDatabase(ctx, c)
	if errors.Is(err, dbfile.ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
		d.Damage = err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	d.Applied, d.Members = Position{raft.Term, raft.Index}, raft.Members
	d.Version = cmp.Or(raft.StorageVersion, raft.ClusterVersion)
	if d.wal == "" {
		d.Flaw, d.Commit = "it is a snapshot, without a write-ahead log", raft.Index
		return d.audit(ctx, &raftLog{})
	}
	log, err := readLog(d.wal, raft.Index, Position{})
	d.findV2Keys(log.v2)
	d.Cluster, d.Member, d.Last = object.ClusterID(log.cluster), datadir.MemberID(log.member), log.last
	d.Commit, d.Tail, d.reconfigured = max(log.commit, raft.Index), log.tail, log.reconfigured
	d.torn = log.torn
	d.outlastsLog = d.hasSnapshotAfter(log.last.Index)
	if err != nil && log.cluster != 0 && log.span.end > raft.Index && log.continues(raft.Index) {
		d.LogDamage, err = err.Error(), nil
	}
	start := d.newestSnapshot(&log)
	if err == nil {
		d.updateMembers(&log, start)
	}
	i := slices.IndexFunc(d.Members, func(m dbfile.Member) bool { return m.ID == log.member })
	if i >= 0 {
		d.Name = d.Members[i].Name
	}
	switch obstacle := d.findObstacle(&log, start); {
	case errors.Is(err, fs.ErrNotExist):
		d.Flaw = "it has no write-ahead log"
	case err != nil:
		d.Flaw = err.Error()
	case log.last.Index < raft.Index:
		d.Flaw = fmt.Sprintf("its write-ahead log ends at index %d, before the database (%d)", log.last.Index,
			raft.Index)
	case slices.Contains(raft.Removed, log.member) || i < 0:
		d.Flaw = "the cluster has removed this member"
	case d.Members[i].Learner:
		d.Flaw = "this member is a learner"
	case obstacle != "" && !log.continues(raft.Index):
		d.Flaw = obstacle + ", and the log lacks entries that follow the database"
	default:
		d.Obstacle, d.span = obstacle, log.span
	}
	return d.audit(ctx, &log)
}

// readDatabase checks every page and record, since a copy of a running etcd's file is often torn.
func (d *Directory) readDatabase(ctx context.Context, c Checker) (raft dbfile.Raft, err error) {
	err = dbfile.Read(d.db, func(f *dbfile.File) (err error) {
		if err := c.checkFile(ctx, d.db); err != nil {
			return err
		}
		if raft, err = f.Raft(); err == nil {
			d.Info, err = f.Info(ctx)
		}
		return err
	})
	return raft, err
}

// label returns the member's name, or its ID.
func (d *Directory) label() string {
	if d.Name == "" && d.Member == 0 {
		return "-"
	}
	return cmp.Or(d.Name, d.Member.String())
}

// snap is the directory with the database and the raft snapshots.
func (f files) snap() string { return filepath.Dir(f.db) }

// copyStep is copied between two looks at the context.
const copyStep = 256 << 20

// copyTo copies the files, the database before the log: so also a copy of a directory in use is complete up
// to its begin. Of a directory with a flaw, only the database is copied. File systems that can share the
// blocks do so.
func (d *Directory) copyTo(ctx context.Context, to files) error {
	if d.fromStart {
		return cmp.Or(os.MkdirAll(to.snap(), 0o700), d.rewriteLog(ctx, to))
	}
	if err := copyFile(ctx, d.db, to.db); err != nil || d.Flaw != "" {
		return err
	}
	if d.Base != "" { // etcd would leave the snapshot's checksum behind its pages
		err := os.Truncate(to.db, d.Info.Size)
		if err != nil {
			return err
		}
	}
	if d.Obstacle != "" {
		return d.rewriteLog(ctx, to)
	}
	for _, c := range []struct{ from, to, ending string }{
		{d.snap(), to.snap(), ".snap"}, {d.snap(), to.snap(), ".snap.db"}, {d.wal, to.wal, ".wal"},
	} {
		names, err := rootdir.Names(c.from)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !strings.HasSuffix(name, c.ending) {
				continue
			}
			if err := copyFile(ctx, filepath.Join(c.from, name), filepath.Join(c.to, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

func copyFile(ctx context.Context, from, to string) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("copy %s: %w", from, err)
		}
	}()
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	src, err := rootdir.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	st, err := src.Stat()
	if err != nil {
		return err
	}
	return copyUpTo(ctx, dst, src, st.Size())
}

// copyUpTo copies at most n bytes, also of a file that grows meanwhile.
func copyUpTo(ctx context.Context, dst io.Writer, src io.Reader, n int64) error {
	for n > 0 {
		copied, err := io.CopyN(dst, src, min(copyStep, n))
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		n -= copied
	}
	return nil
}

// size returns how much space a copy needs.
func (d *Directory) size() (n int64, err error) {
	dirs := []string{d.snap(), d.wal}
	if d.Base != "" || d.fromStart { // it lies among other files
		n, dirs = d.Info.Size, dirs[1:]
	}
	for _, dir := range dirs {
		if d.Flaw != "" {
			return d.Info.Size, nil
		}
		names, err := os.ReadDir(dir)
		if err != nil {
			return n, err
		}
		for _, e := range names {
			if st, err := e.Info(); err == nil && st.Mode().IsRegular() {
				n += st.Size()
			}
		}
	}
	return n, nil
}
