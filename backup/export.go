package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
)

// ExportOptions choose the restore point that becomes a plain file.
type ExportOptions struct {
	Repo       *repo.Repo
	Point      point.Point
	Identities []age.Identity
	// Users decides about a point whose users are older than the cluster's were. By default, it is refused.
	Users point.UsersConsent
	// To is the file to create; it must not exist. If Stream is set, the checked content is written there
	// instead, after it was assembled in the directory Scratch.
	To       string
	Stream   io.Writer
	Scratch  string
	Progress point.Progress
	// Bump, if set, returns what to add to the point's revision. The file then has all earlier revisions
	// marked as compacted, so that watchers notice a restore by a tool that does not bump. It lacks their
	// history, unless the disk has no room for a copy.
	Bump func(object.Revision) (int64, error)
}

// Exported is the outcome of an export.
type Exported struct {
	ID       object.SnapshotID `json:"id"` // of the snapshot, or of the one that the rebuild began with
	Revision object.Revision   `json:"revision"`
	Point    point.Resolved    `json:"point"`
	File     string            `json:"file,omitempty"`
	Bytes    int64             `json:"bytes"`
	// Rebuilt describes the rebuild; nil for an unchanged snapshot.
	Rebuilt *point.Rebuilt `json:"rebuilt,omitempty"`
	// NewRevision is the file's after a bump; 0 without one.
	NewRevision object.Revision `json:"new_revision,omitempty"`
	// History says what the file has of its history.
	History dbfile.HistoryState `json:"-"`
}

// Export writes a restore point in the format of `etcdctl snapshot save`: the database followed by its
// SHA-256, for stock etcdutl. Every byte is checked before the file gets its name, or before the first byte
// is streamed. Only the owner can read the file, which contains the cluster's secrets in plain text.
// If a person must choose a history, the error is a [*point.UndecidedError].
func Export(ctx context.Context, o ExportOptions) (_ *Exported, err error) {
	if o.Stream == nil {
		if _, err := os.Lstat(o.To); err == nil {
			return nil, fail.Refused(fmt.Errorf("%s already exists; nothing was overwritten", o.To),
				"choose another name, or move the existing file")
		}
	}
	l, _, err := point.Choose(ctx, o.Repo, o.Point, point.Options{Identities: o.Identities, Users: o.Users})
	if err != nil {
		return nil, err
	}
	if err := l.NeedIdentity(o.Identities); err != nil {
		return nil, err
	}
	dir, hint := o.Scratch, "choose another directory with --spool-dir"
	if o.Stream == nil {
		dir, hint = filepath.Dir(o.To), "choose a file in another directory with --to"
		if _, err := os.Stat(dir); err != nil {
			return nil, fmt.Errorf("export to %s: %w", o.To, err)
		}
	}
	growth, _ := l.Growth()
	s, err := rebuild.NewScratchDir(dir, l.Snapshot.ContentSize()+growth)
	if err != nil {
		return nil, fail.Hint(err, hint)
	}
	defer s.Remove(&err)
	out := &Exported{ID: l.Snapshot.ID, Revision: l.Revision, Point: l.Resolved(), File: o.To}
	if out.NewRevision, err = o.bumped(l.Revision); err != nil {
		return nil, err
	}
	if err = o.writeContent(ctx, l, s, out); err != nil {
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG) {
			err = fail.Hint(err, hint)
		}
		return nil, err
	}
	out.Point = l.Resolved() // with the notes of the rebuild
	if out.Bytes, err = s.File.Seek(0, io.SeekEnd); err != nil {
		return nil, fmt.Errorf("read the scratch file: %w", err)
	}
	return out, o.deliver(ctx, s, out.Bytes)
}

// bumped returns the revision after the bump; 0 without one.
func (o *ExportOptions) bumped(at object.Revision) (object.Revision, error) {
	if o.Bump == nil {
		return 0, nil
	}
	bump, err := o.Bump(at)
	if err != nil || bump == 0 {
		return 0, err
	}
	return at + object.Revision(bump), nil
}

// writeContent writes the point's content to the scratch file, and bumps it to out.NewRevision unless that is
// 0. It completes out.
func (o *ExportOptions) writeContent(ctx context.Context, l *point.Located,
	s *rebuild.ScratchDir, out *Exported,
) (err error) {
	m := l.Snapshot
	if err := rebuild.FetchSnapshot(ctx, o.Repo, m, s.File, o.Identities, o.Progress.Stage("export", m.Object.Size),
		false); err != nil {
		return l.ExplainLocked(wantingSnapshot(ctx, err, "by its ID"))
	}
	if err := rebuild.CheckTrailer(ctx, m, s.File.Name()); err != nil {
		return wantingSnapshot(ctx, fmt.Errorf("backup %s: %w", m.ID, err), "by its ID")
	}
	switch {
	case l.Rebuilt():
		res, err := l.Forward(ctx, point.MaterialiseOptions{Path: s.File.Name(), Progress: o.Progress})
		if err != nil {
			return err
		}
		out.Rebuilt = point.RebuiltFrom(res)
	case out.NewRevision == 0:
		return nil
	}
	if out.NewRevision > 0 {
		if out.History, err = dropHistory(ctx, l, s); err != nil {
			return err
		}
		if err := bumpFile(s.File, out.NewRevision); err != nil {
			return fmt.Errorf("bump the revision: %w", err)
		}
	}
	return addTrailer(ctx, s.File)
}

// dropHistory replaces the scratch file by a copy without history. Without room, it adds a note to the point.
func dropHistory(ctx context.Context, l *point.Located, s *rebuild.ScratchDir) (dbfile.HistoryState, error) {
	path := s.File.Name()
	_, err := dbfile.DropHistory(ctx, path)
	if noRoom, full := errors.AsType[*dbfile.NoRoomError](err); full {
		l.Notes = append(l.Notes, noRoom.Error())
		return dbfile.HistoryNeedless, nil
	}
	if err != nil {
		return dbfile.HistoryNeedless, err
	}
	_ = s.File.Close() // it has no name any more
	s.File, err = os.OpenFile(path, os.O_RDWR, 0)
	return dbfile.HistoryDropped, err
}

// bumpFile bumps a database, and removes etcd's hash from its end. As in etcdutl, the size tells if it has
// one.
func bumpFile(f *os.File, to object.Revision) error {
	const sector = 512
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && size%sector == sha256.Size {
		err = f.Truncate(size - sha256.Size)
	}
	if err != nil {
		return err
	}
	return dbfile.BumpFile(f.Name(), to)
}

// addTrailer appends the SHA-256 of a database, as etcd does.
func addTrailer(ctx context.Context, f *os.File) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("read the scratch file: %w", err)
	}
	h := sha256.New()
	if _, err := io.Copy(h, newFileReader(ctx, f, size, nil)); err != nil {
		return fmt.Errorf("hash the scratch file: %w", err)
	}
	if _, err := f.WriteAt(h.Sum(nil), size); err != nil {
		return fmt.Errorf("write the scratch file: %w", err)
	}
	return nil
}

// deliver gives the checked file its name, or streams it.
func (o *ExportOptions) deliver(ctx context.Context, s *rebuild.ScratchDir, size int64) error {
	if o.Stream != nil {
		s.Unlink() // the reader may stall, and no signal ends a write
		n, err := io.Copy(o.Stream, newFileReader(ctx, s.File, size, nil))
		if err != nil {
			return fmt.Errorf("write the export after %d bytes: %w", n, err)
		}
		return nil
	}
	err := atomicfile.Commit(s.File, o.To, false)
	if errors.Is(err, os.ErrExist) {
		return fail.Refused(fmt.Errorf("%s was created in the meantime; nothing was overwritten", o.To),
			"choose another name, or move the existing file")
	}
	if err != nil {
		return fmt.Errorf("export to %s: %w", o.To, err)
	}
	return nil
}
