package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/scratch"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// Use describes how a standby was used.
type Use struct {
	Dir string `json:"dir"`
	// Revision is the last one that came from the standby. Segments is how many were read from the store.
	Revision object.Revision `json:"revision"`
	Segments int             `json:"segments_read"`
	// Reflink is false if the file was copied.
	Reflink bool `json:"reflink"`
	// Unread is set if the copy's older records were not read.
	Unread *Unread `json:"unread,omitempty"`
}

// Unread describes the records that only the daemon has checked.
type Unread struct {
	// Revision is the last of them, and Checked the time of the daemon's check.
	Revision object.Revision `json:"revision"`
	Checked  time.Time       `json:"checked"`
}

// String says what was and what was not checked.
func (u Unread) String() string {
	return fmt.Sprintf("later records, leases and users; not the records up to revision %d, which stewardd "+
		"checked %s ago", u.Revision, term.Age(time.Since(u.Checked)))
}

// String describes the use for people.
func (u Use) String() string {
	how := "copied"
	if u.Reflink {
		how = "by reflink"
	}
	return fmt.Sprintf("%s up to revision %d (%s), then %s from the store", u.Dir, u.Revision, how,
		term.Counted(u.Segments, "segment", "segments"))
}

// usableFor returns why the standby cannot stand in for a snapshot.
func (s state) usableFor(m *manifest.Manifest) error {
	switch {
	case s.Status.Divergence != nil:
		return fmt.Errorf("it has diverged: %s", s.Status.Divergence)
	case !s.Held.isOf(m):
		return fmt.Errorf("it does not hold backup %s", m.ID)
	}
	return nil
}

// Check returns why the standby in dir cannot stand in for a snapshot, judged by its state alone.
func Check(dir string, m *manifest.Manifest) error {
	d, _, err := openDir(dir)
	if err != nil {
		return err
	}
	s, err := readState(d)
	if err == nil {
		err = s.usableFor(m)
	}
	return errors.Join(d.Explain(err), d.Close())
}

// Materialise writes the db file of a point from the standby in dir, as l.Materialise would from the store,
// except that the file's name is not durable. It never changes the standby. After an error the file is
// removed, and the caller reads the store.
//
// The caller's trust decides which snapshot and segments count. The checks of the file detect damage, but not
// a forgery by the directory's owner. With o.TailOnly, they leave out the records that an update has checked
// within the last ten minutes, if only updates have changed the file since. Use.Unread then reports that.
func Materialise(ctx context.Context, dir string, l *point.Located, o point.MaterialiseOptions) (
	res *rebuild.Result, use Use, err error,
) {
	f, err := os.OpenFile(o.Path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, use, err
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			_ = os.Remove(o.Path)
		}
	}()
	h, reflink, err := copyOut(ctx, dir, l.Snapshot, f, o.Progress)
	if err != nil {
		return nil, use, err
	}
	from, err := l.ResumeFrom(ctx, h.Head)
	if err != nil {
		return nil, use, err
	}
	h.resetTo(from)
	use = Use{
		Dir: dir, Revision: min(from.Revision, l.Revision), Segments: len(l.Segments) - from.Segments,
		Reflink: reflink,
	}
	age := h.Checked.age()
	if o.TailOnly = o.TailOnly && age <= checkCounts && l.Revision >= from.Revision; o.TailOnly {
		use.Unread = &Unread{h.Checked.Revision, time.Now().Add(-age).UTC()}
		err = dbfile.Read(o.Path, func(f *dbfile.File) error { return h.checkTail(ctx, f, l.Snapshot) })
	} else {
		err = dbfile.Read(o.Path, func(f *dbfile.File) error { return h.checkFile(ctx, f, l.Snapshot) })
	}
	if err == nil {
		res, err = h.finishCopy(ctx, l, o)
	}
	return res, use, err
}

// finishCopy brings the checked copy from the head to the point.
func (h *held) finishCopy(ctx context.Context, l *point.Located, o point.MaterialiseOptions) (
	*rebuild.Result, error,
) {
	if !l.Rebuilt() {
		if err := rewind(ctx, o.Path, l.Revision, o.TailOnly); err != nil {
			return nil, err
		}
		return l.Forward(ctx, o) // which only describes the snapshot
	}
	wanted := !o.NoProof
	o.NoProof = true
	res, err := l.Resume(ctx, o, h.Head)
	if err != nil || len(res.Proofs) == 0 || !wanted {
		return res, err
	}
	if o.TailOnly { // each HashKV takes the whole file
		res.Proof = h.Checked.Proof
		return res, nil
	}
	newest := res.Proofs[len(res.Proofs)-1:]
	if res.Proof = &newest[0]; !h.Compared || !sameProof(res.Proof, h.Head.Proof) {
		err = rebuild.Prove(ctx, o.Path, newest)
	}
	return res, err
}

// Snapshot writes the content of a snapshot from the standby in dir to the empty file f. After an error, f
// has any content.
func Snapshot(ctx context.Context, dir string, m *manifest.Manifest, f *os.File, p point.Progress) error {
	h, _, err := copyOut(ctx, dir, m, f, p)
	if err != nil {
		return err
	}
	h.resetTo(point.HeadOf(m))
	err = dbfile.Read(f.Name(), func(f *dbfile.File) error { return h.checkFile(ctx, f, m) })
	if err != nil {
		return err
	}
	return rewind(ctx, f.Name(), m.Database.Revision, false)
}

// rewind removes the records above a revision.
func rewind(ctx context.Context, path string, to object.Revision, lazy bool) error {
	edit, err := dbfile.OpenEdit(ctx, path, dbfile.EditOptions{Lazy: lazy})
	if err != nil {
		return err
	}
	defer edit.Abort()
	if _, err := edit.Rewind(ctx, to); err != nil {
		return err
	}
	return edit.Finish()
}

// copyOut copies the database of a snapshot's standby to dst. Only the copy is ever parsed: the directory's
// owner can change the original at any moment, also after a rename, through a file that it keeps open.
func copyOut(ctx context.Context, dir string, m *manifest.Manifest, dst *os.File, p point.Progress) (
	h *held, reflink bool, err error,
) {
	d, owner, err := openDir(dir)
	if err != nil {
		return nil, false, err
	}
	defer func() { err = errors.Join(d.Explain(err), d.Close()) }()
	src, err := rootdir.Open(d.Join(dbName))
	if err != nil {
		return nil, false, err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	if err := awaitUpdate(ctx, src); err != nil {
		return nil, false, err
	}
	st, err := src.Stat()
	if err != nil {
		return nil, false, err
	}
	if h, err = awaitState(d, m, st); err != nil {
		return nil, false, err
	}
	if ownerOf(st) != owner { // a hard link to a file that the owner cannot read
		return nil, false, fmt.Errorf("%s does not belong to the owner of its directory", dbName)
	}
	p.Report("fetch", 0, st.Size())
	if reflink = unix.IoctlFileClone(int(dst.Fd()), int(src.Fd())) == nil; !reflink {
		if err := copyFile(ctx, dst, src, st.Size(), p); err != nil {
			return nil, false, err
		}
	}
	p.Report("fetch", st.Size(), st.Size())
	if st, err = src.Stat(); err == nil && h.Checked != nil && h.Checked.File != stampOf(st) {
		h.Checked = nil
	}
	return h, reflink, err
}

// stateWait is how long after a change of the database a reader expects the state that describes it.
const stateWait = 500 * time.Millisecond

// awaitState returns the description of a snapshot's database. An update replaces it just after it has
// unlocked the file, and with the earlier one the whole file would have to be checked.
func awaitState(d *rootdir.Dir, m *manifest.Manifest, db fs.FileInfo) (*held, error) {
	stamp := stampOf(db)
	wait := min(stateWait, time.Until(time.Unix(0, stamp.Changed).Add(stateWait)))
	for limit := time.Now().Add(wait); ; time.Sleep(lockPoll) {
		s, err := readState(d)
		if err == nil {
			err = s.usableFor(m)
		}
		if err != nil || s.Held.Checked == nil || s.Held.Checked.File == stamp || time.Now().After(limit) {
			return s.Held, err
		}
	}
}

const (
	// updateWait is how long a reader waits for an update to close the database.
	updateWait = 10 * time.Second
	lockPoll   = 20 * time.Millisecond
)

// awaitUpdate takes bbolt's lock for readers, which keeps updates out until the file is closed.
func awaitUpdate(ctx context.Context, f *os.File) error {
	for limit := time.Now().Add(updateWait); ; {
		err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
		if time.Now().After(limit) {
			return fmt.Errorf("an update has locked it for more than %v", updateWait)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lockPoll):
		}
	}
}

// copyFile copies size bytes within the kernel, and starts to flush them.
func copyFile(ctx context.Context, dst, src *os.File, size int64, p point.Progress) error {
	if err := scratch.CheckSpace(dst, "the disk of the copy", size); err != nil {
		return err
	}
	const step = 32 << 20
	for done := int64(0); done < size; done += step {
		if err := ctx.Err(); err != nil {
			return err
		}
		p.Report("fetch", done, size)
		if _, err := io.CopyN(dst, src, min(step, size-done)); err != nil {
			return fmt.Errorf("copy %s: %w", dbName, err)
		}
		_ = unix.SyncFileRange(int(dst.Fd()), done, step, unix.SYNC_FILE_RANGE_WRITE)
	}
	return nil
}
