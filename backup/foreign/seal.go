package foreign

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// Accept says which databases are used without a matching SHA-256. Their structure must be intact.
type Accept int

// Each value includes those before it.
const (
	AcceptHashed   Accept = iota // none
	AcceptCopied                 // one without a SHA-256, as from a data directory
	AcceptReopened               // a snapshot that a program has opened for writing
)

// Replace continues with another database, below a directory of NewDir.
func (f *File) Replace(db string) { f.DB, f.own, f.hashed = db, nil, nil }

// Seal checks the database, and makes DB a snapshot as `etcdctl snapshot save` writes it. It does not apply
// the write-ahead log.
func (f *File) Seal(ctx context.Context, accept Accept) error {
	var length int64
	err := dbfile.Read(f.DB, func(db *dbfile.File) (err error) {
		if length, err = f.checkHash(ctx, db, accept); err != nil {
			return err
		}
		if f.Revision, f.Compact, err = db.Revisions(); err == nil {
			f.Raft, err = db.Raft()
		}
		return err
	})
	if err == nil && (!f.Hashed || length != f.Size+trailerSize) {
		err = f.writeTrailer(ctx)
	}
	if err == nil && f.own == nil {
		err = os.Chtimes(f.DB, f.Time, f.Time)
	}
	return f.Explain(err)
}

// Check reads every page and record of the sealed database. A SHA-256 does not prove that etcd's own file
// was intact.
func (f *File) Check(ctx context.Context) (info dbfile.Info, err error) {
	err = dbfile.Read(f.DB, func(db *dbfile.File) (err error) {
		if err = db.Check(ctx); err == nil {
			info, err = db.Info(ctx)
		}
		return err
	})
	return info, f.Explain(err)
}

// checkHash returns the length of the file.
func (f *File) checkHash(ctx context.Context, db *dbfile.File, accept Accept) (int64, error) {
	file, err := rootdir.OpenNamed(f.DB)
	if err != nil {
		return 0, err
	}
	defer func() { _ = file.Close() }()
	length, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	e, err := findEnding(ctx, file, length, cmp.Or(f.hashed, newPrefixHash()))
	if err != nil {
		return 0, err
	}
	f.Size, f.SHA256, f.Hashed, f.hashed = e.size, object.SHA256(e.sum), bytes.Equal(e.sum, e.trailer), nil
	if f.Hashed {
		return length, nil
	}
	if e.trailer != nil {
		if reopened, err := wasReopened(ctx, file, e); err != nil || !reopened {
			return 0, cmp.Or(err, fmt.Errorf("the snapshot is damaged: its SHA-256 is %x, but its trailer has %x", e.sum, e.trailer))
		}
	}
	if err := db.CheckRecords(ctx, func(revision.Record) {}); err != nil {
		return 0, err
	}
	switch {
	case e.trailer != nil && accept < AcceptReopened:
		return 0, fail.New(fail.Wanting,
			errors.New("the snapshot does not match its SHA-256: a program such as `etcdutl hashkv` has opened it for writing, or it is damaged"),
			"its structure is intact; if you have no untouched copy, add --skip-hash-check")
	case e.trailer != nil:
		f.warn("the snapshot has changed since it was saved: only its structure was checked")
	case accept < AcceptCopied:
		return 0, fail.Refused(ErrNoHash,
			"a db file from a data directory has no hash, and may lack its last writes: pass the whole directory, or add --skip-hash-check")
	case f.WAL == "":
		f.warn("a copied db file has no SHA-256, and may lack its last writes: only its structure was checked")
	}
	return length, nil
}

func (f *File) writeTrailer(ctx context.Context) error {
	if f.own != nil {
		dir, err := f.NewDir()
		if err != nil {
			return err
		}
		copied := filepath.Join(dir, "db")
		if err := f.copyTo(ctx, copied, f.options.Progress.Stage(stage, f.Size)); err != nil {
			return err
		}
		f.Replace(copied)
	}
	file, err := os.OpenFile(f.DB, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(f.SHA256[:], f.Size)
	return errors.Join(err, file.Truncate(f.Size+trailerSize), file.Close())
}
