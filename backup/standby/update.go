package standby

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// Options name a standby and its repository.
type Options struct {
	Dir        string
	Repo       *repo.Repo
	Identities []age.Identity
	// OlderUsers, if set, is called when the newest point has older users than the cluster.
	OlderUsers func(*point.OlderUsersError)
}

// RefuseDataDir refuses a directory that is, or lies in, a data directory of etcd: one of dataDirs, or one
// with etcd's files.
func RefuseDataDir(dir string, dataDirs ...string) error {
	resolve := func(path string) string {
		if real, err := rootdir.Resolve(path); err == nil {
			return real
		}
		return filepath.Clean(path)
	}
	for at := resolve(dir); at != filepath.Dir(at); at = filepath.Dir(at) {
		_, err := os.Lstat(filepath.Join(at, "member", "snap"))
		found := err == nil
		for _, d := range dataDirs {
			found = found || resolve(d) == at
		}
		if found {
			return fail.Refused(fmt.Errorf("refusing a standby in %s: it is a data directory of etcd", at),
				"set standby.dir to a directory of its own, such as /var/lib/steward/standby")
		}
	}
	return nil
}

// Update brings a standby to the newest restore point, and compares it with the newest proof. It creates the
// directory if needed. A divergence is in the status, and is no error. The status is valid after an error
// too, unless the directory cannot be used.
//
// It reads the whole file for a new proof, if something else has changed the file, and every few minutes.
// Otherwise its cost does not depend on the file's size.
func Update(ctx context.Context, o Options) (_ Status, err error) {
	if err := RefuseDataDir(o.Dir); err != nil {
		return Status{}, err
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return Status{}, err
	}
	d, _, err := openDir(o.Dir)
	if err != nil {
		return Status{}, err
	}
	defer func() { err = errors.Join(d.Explain(err), d.Close()) }()
	if err := unix.Flock(int(d.File().Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if unix.Flock(int(d.File().Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil { // a restore is moving the file
			return ReadStatus(o.Dir)
		}
		return Status{}, fmt.Errorf("lock %s against other updates: %w", o.Dir, err)
	}
	defer func() { _ = unix.Flock(int(d.File().Fd()), unix.LOCK_UN) }() // a child would keep it until exec
	if err := atomicfile.RemoveLeftovers(d.Join(stateName)); err != nil {
		return Status{}, err
	}
	u := update{Options: o, dir: d, path: d.Join(dbName)}
	if u.state, err = readState(d); err != nil { // the store has everything
		u.state = state{Format: stateFormat, Status: Status{Updated: time.Now().UTC()}}
	}
	if u.Status.Divergence == nil && lacksDatabase(d) { // also if the store is unreachable
		u.Held, u.Status = nil, Status{Updated: u.Status.Updated}
	}
	err = u.follow(ctx)
	switch {
	case ctx.Err() != nil, errors.Is(err, dbfile.ErrInUse): // or a restore is copying the file
		return u.Status, ctx.Err()
	case err != nil:
		u.Status.Problem = oneLine(strings.ReplaceAll(err.Error(), d.Join(), d.Name()))
	case u.Status.Divergence == nil:
		u.Status.Updated = time.Now().UTC()
		fallthrough
	default:
		u.Status.Problem = ""
	}
	return u.Status, errors.Join(err, u.save())
}

// update is one call of Update.
type update struct {
	Options
	state
	dir  *rootdir.Dir
	path string // of the database
}

func (u *update) save() error {
	data, err := json.Marshal(u.state)
	if err != nil {
		return err
	}
	if len(data) > maxState {
		return fmt.Errorf("too many leases since the last snapshot: %s would have %d MiB", stateName,
			len(data)>>20)
	}
	return atomicfile.Write(u.dir.Join(stateName), data, 0o600)
}

// follow advances the file that is there. If it is of another snapshot or damaged, it starts again.
func (u *update) follow(ctx context.Context) error {
	l, err := point.Locate(ctx, u.Repo, point.Point{}, point.Options{Identities: u.Identities})
	if err != nil {
		return err
	}
	if err := l.NeedIdentity(u.Identities); err != nil {
		return err
	}
	if l.OlderUsers != nil && u.OlderUsers != nil {
		u.OlderUsers(l.OlderUsers)
	}
	if u.Held.isOf(l.Snapshot) {
		if u.Status.Divergence != nil {
			return nil
		}
		if err := u.advance(ctx, l); !errors.Is(err, errLost) {
			return err
		}
	}
	if err := u.replaceDatabase(ctx, l); err != nil {
		return err
	}
	return u.advance(ctx, l)
}

// errLost is returned if the standby's own file is missing or damaged.
var errLost = errors.New("the standby's database is lost")

// replaceDatabase replaces the database by the point's snapshot.
func (u *update) replaceDatabase(ctx context.Context, l *point.Located) error {
	m := l.Snapshot
	u.Held, u.Status = nil, Status{Updated: u.Status.Updated}
	if err := os.Remove(u.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	download, err := u.evictOthers(m) // first, since the disk may be too full for the state
	if err := errors.Join(err, u.save()); err != nil {
		return err
	}
	_, growth := l.Growth()
	if err := rebuild.CheckSpace(u.dir.File(), u.Dir, download+m.ContentSize()+growth); err != nil {
		return fail.Hint(err, "free some space, or set standby.dir to another disk")
	}
	h, err := u.writeSnapshot(ctx, m)
	if err != nil {
		_ = os.Remove(u.path)
		return damage.Wanting(ctx, err)
	}
	u.Held, u.Status.Revision = h, m.Database.Revision
	switch from := m.MadeFrom; {
	case from == nil && m.Source.MemberID != "": // a member's own file; an imported one is of unknown age
		u.setProven(m.Database.Revision, m.ID.Time())
	case from != nil && from.Proof != nil:
		u.setProven(from.Proof.Revision, from.Proof.Time)
	}
	return u.save() // which also makes the file's name durable
}

// writeSnapshot fetches a snapshot, and compares its HashKV with the manifest.
func (u *update) writeSnapshot(ctx context.Context, m *object.Manifest) (*held, error) {
	f, err := os.OpenFile(u.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := u.fetchSnapshot(ctx, m, f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	want := m.Database
	if err := errors.Join(f.Truncate(want.Size), f.Sync(), f.Close()); err != nil {
		return nil, err
	}
	h := &held{Snapshot: m.ID, SHA256: want.SHA256, Head: point.HeadOf(m)}
	c, err := u.beginCheck(h)
	if err != nil {
		return nil, err
	}
	err = dbfile.Read(u.path, func(f *dbfile.File) (err error) {
		if h.SnapshotSum, err = sumAll(ctx, f, want.Revision); err != nil {
			return err
		}
		hash, err := f.HashKV(ctx, want.Revision, want.CompactRevision)
		if err != nil {
			return err
		}
		if hash != want.HashKV {
			return damage.Errorf("backup %s has HashKV %08x, but its manifest has %08x", m.ID, hash,
				want.HashKV)
		}
		h.Others, err = f.Digest()
		return err
	})
	h.HeadSum, h.Checked, c.Sum = h.SnapshotSum, c, h.SnapshotSum
	return h, err
}

// advance applies the new segments, and compares the newest proof.
func (u *update) advance(ctx context.Context, l *point.Located) error {
	h := u.Held
	if err := dbfile.Read(u.path, func(f *dbfile.File) error {
		rev, _, err := f.Revisions()
		if err == nil && rev < h.Head.Revision {
			return fmt.Errorf("it ends at revision %d", rev)
		}
		return err
	}); err != nil {
		return fmt.Errorf("%w: %w", errLost, err)
	}
	if h.Checked != nil && h.Checked.File != stampAt(u.path) {
		h.Checked = nil
	}
	from, err := l.AdvanceFrom(ctx, h.Head)
	if err != nil {
		return err
	}
	if from.Revision != h.Head.Revision { // the state must not describe records that are replaced
		h.resetTo(from)
		u.Status = Status{Updated: u.Status.Updated, Revision: from.Revision}
		if err := u.save(); err != nil {
			return err
		}
	}
	if err := u.appendSegments(ctx, l); errors.Is(err, dbfile.ErrDamaged) {
		return fmt.Errorf("%w: %w", errLost, err)
	} else if err != nil {
		return err
	}
	return u.checkIfDue(ctx, l.Snapshot)
}

func (u *update) appendSegments(ctx context.Context, l *point.Located) error {
	h := u.Held
	next, err := l.Advance(ctx, u.path, h.Head)
	if err != nil || next.Segments == h.Head.Segments {
		return err
	}
	var sum uint64
	if err := dbfile.Read(u.path, func(f *dbfile.File) (err error) {
		sum, err = sumTail(ctx, f, h.Head.Revision+1, next.Revision)
		return err
	}); err != nil {
		return err
	}
	if h.Checked != nil {
		h.Checked.File = stampAt(u.path)
	}
	h.Compared = h.Compared && sameProof(h.Head.Proof, next.Proof)
	h.Head, h.HeadSum, u.Status.Revision = next, h.HeadSum+sum, next.Revision
	return u.save()
}

// setProven records a proof. Its time is by another host's clock, and must not stay fresh for long.
func (u *update) setProven(rev revision.Revision, at time.Time) {
	if now := time.Now(); at.After(now) {
		at = now
	}
	if rev >= u.Status.ProvenRevision {
		u.Status.ProvenRevision, u.Status.Proven = rev, at.UTC()
	}
}

func sameProof(a, b *changelog.Proof) bool {
	return a != nil && b != nil && a.Revision == b.Revision && a.CompactRevision == b.CompactRevision &&
		a.Hash == b.Hash
}
