package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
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
// a forgery by the directory's owner.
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
	if err := h.checkFile(ctx, o.Path, l.Snapshot); err != nil {
		return nil, use, err
	}
	use = Use{dir, min(from.Revision, l.Revision), len(l.Segments) - from.Segments, reflink}
	if !l.Rebuilt() {
		if err := rewind(ctx, o.Path, l.Revision); err != nil {
			return nil, use, err
		}
		res, err = l.Forward(ctx, o) // which only describes the snapshot
		return res, use, err
	}
	wanted := !o.NoProof
	o.NoProof = true
	if res, err = l.Resume(ctx, o, from); err != nil {
		return nil, use, err
	}
	if n := len(res.Proofs); n > 0 && wanted {
		if res.Proof = &res.Proofs[n-1]; !h.Compared || !sameProof(res.Proof, from.Proof) {
			err = rebuild.Prove(ctx, o.Path, res.Proofs[n-1:])
		}
	}
	return res, use, err
}

// Snapshot writes the content of a snapshot from the standby in dir to the empty file f. After an error, f
// has any content.
func Snapshot(ctx context.Context, dir string, m *manifest.Manifest, f *os.File, p point.Progress) error {
	h, _, err := copyOut(ctx, dir, m, f, p)
	if err != nil {
		return err
	}
	h.resetTo(point.HeadOf(m))
	if err := h.checkFile(ctx, f.Name(), m); err != nil {
		return err
	}
	return rewind(ctx, f.Name(), m.Database.Revision)
}

// rewind removes the records above a revision.
func rewind(ctx context.Context, path string, to object.Revision) error {
	edit, err := dbfile.OpenEdit(ctx, path, dbfile.EditOptions{})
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
	s, err := readState(d)
	if err == nil {
		err = s.usableFor(m)
	}
	if err != nil {
		return nil, false, err
	}
	st, err := src.Stat()
	if err != nil {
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
	return s.Held, reflink, nil
}

// updateWait is how long a reader waits for an update to close the database.
const updateWait = 10 * time.Second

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
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// copyFile copies size bytes within the kernel, and starts to flush them.
func copyFile(ctx context.Context, dst, src *os.File, size int64, p point.Progress) error {
	if err := checkSpace(dst, size); err != nil {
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
