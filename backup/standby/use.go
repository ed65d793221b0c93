package standby

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/term"
)

// Use describes how a standby was used.
type Use struct {
	Dir string `json:"dir"`
	// Revision is the last one that came from the standby. Segments is how many were read from the store.
	Revision object.Revision `json:"revision"`
	Segments int             `json:"segments_read"`
	// Reflink and Renamed are both false if the file was copied. After a rename, the standby has no database.
	Reflink bool `json:"reflink"`
	Renamed bool `json:"renamed"`
	// Cached reports that the cached snapshot was read, and not the database.
	Cached bool `json:"cached"`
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
	switch {
	case u.Reflink:
		how = "by reflink"
	case u.Renamed:
		how = "by rename"
	case u.Cached:
		how = "cached snapshot"
	}
	return fmt.Sprintf("%s up to revision %d (%s), then %s from the store", u.Dir, u.Revision, how,
		term.Counted(u.Segments, "segment", "segments"))
}

// usableFor returns why the standby cannot stand in for a snapshot.
func (s state) usableFor(m *object.Manifest) error {
	switch {
	case s.Status.Divergence != nil:
		return fmt.Errorf("it has diverged: %s", s.Status.Divergence)
	case !s.Held.isOf(m):
		return fmt.Errorf("it does not hold backup %s", m.ID)
	}
	return nil
}

// Check returns why the standby in dir cannot stand in for a snapshot, without reading its database.
func Check(dir string, m *object.Manifest) error {
	d, _, err := openDir(dir)
	if err != nil {
		return err
	}
	s, err := readState(d)
	if err == nil {
		err = s.usableFor(m)
	}
	if err == nil && lacksDatabase(d) {
		err = errors.New("it has no database until the next update")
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
	*rebuild.Result, Use, error,
) {
	return materialise(ctx, dir, l, o, 0)
}

// Move is Materialise, except that it renames the standby's file where it would have to copy it. It does so
// only if the store reaches its revision, and no other process is found to have access to it. The standby
// then has no database until its next update. Use.Renamed reports that, also after an error.
// No other user may have access to the directory of o.Path.
func Move(ctx context.Context, dir string, l *point.Located, o point.MaterialiseOptions) (
	*rebuild.Result, Use, error,
) {
	if _, err := l.ResumeFrom(ctx, point.HeadOf(l.Snapshot)); err != nil { // before it costs the database
		return nil, Use{}, err
	}
	return materialise(ctx, dir, l, o, l.Top)
}

func materialise(ctx context.Context, dir string, l *point.Located, o point.MaterialiseOptions,
	moveUpTo object.Revision,
) (res *rebuild.Result, use Use, err error) {
	f, err := os.OpenFile(o.Path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, use, err
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			_ = os.Remove(o.Path)
		}
	}()
	h, use, err := transfer(ctx, dir, l.Snapshot, f, moveUpTo, o.Progress)
	if err != nil {
		return nil, use, err
	}
	from, err := l.ResumeFrom(ctx, h.Head)
	if err != nil {
		return nil, use, err
	}
	h.resetTo(from)
	use.Dir, use.Revision, use.Segments = dir, min(from.Revision, l.Revision), len(l.Segments)-from.Segments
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
	if err == nil && use.Renamed {
		err = checkMoved(f)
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
func Snapshot(ctx context.Context, dir string, m *object.Manifest, f *os.File, p point.Progress) error {
	h, _, err := transfer(ctx, dir, m, f, 0, p)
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
