package examiner

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/input"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/survivor"
)

// A Request names a data directory.
type Request struct {
	// WALDir is "" if the log is inside Dir.
	Dir, WALDir string
	// Thorough also compares the database's values with the log, and salvages what is damaged to see how far
	// it goes. Without it, the check is quick enough for every start.
	Thorough *Thorough
}

// Thorough has what that check needs.
type Thorough struct {
	// Scratch is a directory of root's state. It is made if it is missing.
	Scratch string
	// Checker, Programs and Own are those of [survivor.Options].
	Checker       survivor.Checker
	Programs, Own []string
}

// A Result describes a directory.
type Result struct {
	recovery.Disk
	// ClientURLs are those of the members that the directory lists.
	ClientURLs []string
}

// Directory says what state a data directory is in. It changes nothing there.
func Directory(ctx context.Context, q Request) Result {
	r := checkFiles(ctx, q)
	info, err := os.Stat(q.db())
	if err == nil && r.State != probe.DataEmpty && r.State != probe.DataInUse {
		r.Written = info.ModTime().UTC()
		member := filepath.Dir(filepath.Dir(q.db()))
		r.Founded = readFounding(member, cmp.Or(q.WALDir, filepath.Join(member, "wal"))).At
	}
	return r
}

func (q Request) db() string { return filepath.Join(disk.MemberDir(q.Dir), "snap", "db") }

func checkFiles(ctx context.Context, q Request) Result {
	if q.Thorough == nil {
		return checkQuickly(ctx, q)
	}
	read, err := checkThoroughly(ctx, q)
	if err == nil && read.Flaw == "" && damageOf(read) == "" {
		return describe(q, read, probe.DataSound)
	}
	// The thorough check takes a file that it cannot open for a damaged one, and does not tell what is empty.
	quick := checkQuickly(ctx, q)
	switch {
	case quick.State != probe.DataSound && quick.State != probe.DataDamaged:
		return quick
	case errors.Is(err, errUnsalvaged):
		quick.State = probe.DataDamaged
		quick.Damage = cmp.Or(quick.Damage, err.Error())
		return quick
	case err != nil:
		quick.Unchecked = "its values were not compared with its log: " + err.Error()
		return quick
	}
	// A flaw that the quick check lacks is no damage: the member is a learner, or was removed.
	r := describe(q, read, probe.DataSound)
	r.Committed = max(r.Committed, quick.Committed)
	r.Cluster = cmp.Or(r.Cluster, quick.Cluster)
	r.Member = cmp.Or(r.Member, quick.Member)
	r.Damage = cmp.Or(damageOf(read), quick.Damage)
	if r.Damage != "" {
		r.State = probe.DataDamaged
	}
	return r
}

func damageOf(d *survivor.Directory) string {
	return cmp.Or(d.Damage, d.Doubt, d.Obstacle, d.LogDamage)
}

func checkQuickly(ctx context.Context, q Request) Result {
	read, err := survivor.Glance(ctx, survivor.Source{Path: q.Dir, WALDir: q.WALDir})
	if errors.Is(err, dbfile.ErrInUse) {
		return Result{Disk: recovery.Disk{State: probe.DataInUse, Dir: q.Dir}}
	}
	if err == nil && read.Damage != "" {
		err = readThrough(q.db())
	}
	if err != nil {
		return Result{Disk: recovery.Disk{State: probe.DataNotChecked, Dir: q.Dir, Unchecked: err.Error()}}
	}
	damage := cmp.Or(read.Damage, read.LogDamage, read.Flaw, read.Obstacle)
	isOwn := func(m dbfile.Member) bool { return m.ID == uint64(read.Member) }
	state := probe.DataReading{
		Damaged: damage != "", LogUnreadable: read.LogDamage != "",
		LastIndex: read.Last.Index, LogHasWrites: read.LogHasWrites(),
		DatabaseUsed: read.Info.Revision > 1 || !isNew(q.db()),
		Listed:       slices.ContainsFunc(read.Members, isOwn),
	}.State()
	if state == probe.DataEmpty {
		return Result{Disk: recovery.Disk{State: state, Dir: q.Dir}}
	}
	r := describe(q, read, state)
	r.Damage = damage
	return r
}

// readThrough returns the error of a disk that cannot read a file. In a mapped file, that looks like damage.
func readThrough(path string) error {
	f, err := rootdir.OpenNamed(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, f)
	return errors.Join(err, f.Close())
}

// A database that never had a key uses a few pages, but its file is grown by 16 MiB of zeros at once.
const (
	newPages = 64 << 10
	newFile  = 17 << 20
)

// isNew reports whether a database is missing, or has too little in it to be worth a salvage.
func isNew(db string) bool {
	content, err := input.ReadFile(db, newFile)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return len(bytes.TrimRight(content, "\x00")) <= newPages
}

var (
	errUnsalvaged = errors.New("its database fails the check, and a salvage was not possible")
	errNoStore    = errors.New("the directory is examined alone")
)

// checkThoroughly returns errUnsalvaged if the check has found damage, and has failed afterwards.
func checkThoroughly(ctx context.Context, q Request) (*survivor.Directory, error) {
	t := q.Thorough
	scratch, err := rootdir.MakeState(t.Scratch)
	if err != nil { // only a salvage writes there
		scratch = os.TempDir()
	}
	isDamaged := false
	c, err := survivor.Examine(ctx, survivor.Options{
		From:    []survivor.Source{{Path: q.Dir, WALDir: q.WALDir, Stop: "stop etcd", Stopped: true}},
		Checker: t.Checker, Programs: t.Programs, Own: t.Own,
		To: filepath.Join(scratch, "examined.db"), Force: "it is only examined",
		// Examine asks for the store only after it has found damage.
		Store: func(context.Context) (*repo.Repo, []age.Identity, error) {
			isDamaged = true
			return nil, nil, errNoStore
		},
	})
	defer func() { _ = c.Close() }()
	switch {
	case len(c.Ranked) > 0:
		return c.Best(), nil
	case isDamaged:
		return nil, errUnsalvaged
	}
	return nil, err
}

func describe(q Request, read *survivor.Directory, state probe.DataState) Result {
	r := Result{Disk: recovery.Disk{
		State: state, Dir: q.Dir, Revision: int64(read.Info.Revision),
		Cluster: recovery.ID(uint64(read.Cluster)), Member: recovery.ID(uint64(read.Member)),
		Term: read.Last.Term, Index: read.Last.Index, Committed: read.Commit, V2Keys: read.V2Keys,
	}}
	unapplied := max(read.Last.Index, read.Applied.Index) - read.Applied.Index
	r.Reach = r.Revision + int64(unapplied)
	for _, m := range read.Members {
		r.ClientURLs = append(r.ClientURLs, m.ClientURLs...)
		if !m.Learner {
			voter := recovery.Member{Name: m.Name, PeerURL: cmp.Or(m.PeerURLs...), ID: recovery.ID(m.ID)}
			r.Voters = append(r.Voters, voter)
		}
	}
	return r
}
