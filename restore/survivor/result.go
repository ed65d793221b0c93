package survivor

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
)

// Result describes the snapshot file.
type Result struct {
	Verdict
	File   string        `json:"file"`
	SHA256 object.SHA256 `json:"sha256"`
	// Info is what the file says about itself.
	Info dbfile.Info `json:"database"`
	// Etcd is the version that replayed the log; empty if only the database was used.
	Etcd string `json:"etcd,omitempty"`
	// Kept are the entries that may never have been acknowledged.
	Kept []Entry `json:"kept"`
	// Missing is what the file may lack, since the log was not used to its end; otherwise empty.
	Missing string `json:"missing,omitempty"`
}

// missing says what a snapshot lacks without the whole log.
func (d *Directory) missing() string {
	switch {
	case d.Flaw != "":
	case d.LogDamage != "":
		return fmt.Sprintf("the write-ahead log was used up to index %d, where it is damaged. Later writes are missing",
			d.Last.Index)
	default:
		return ""
	}
	text := "only the database was used: " + d.Flaw
	if n := d.Last.Index - d.Applied.Index; d.Last.Index > d.Applied.Index {
		return fmt.Sprintf("%s. It lacks the last %d entries of the log", text, n)
	}
	return text + ". If etcd was killed, or was running when it was copied, the last writes are missing"
}

// publish makes a db file a snapshot file as etcdctl writes it, and gives it its name.
func (r *Result) publish(ctx context.Context, c Checker, db string) error {
	if best := r.Best(); best.updated {
		if err := dbfile.UpdateMembers(db, best.Members); err != nil {
			return err
		}
	}
	if err := dbfile.Read(db, func(f *dbfile.File) (err error) {
		if err = c.checkFile(ctx, db); err == nil {
			r.Info, err = f.Info(ctx)
		}
		return err
	}); err != nil {
		return err
	}
	f, err := os.OpenFile(db, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err = r.seal(f); err == nil {
		err = f.Chmod(0o600)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", r.File, err), f.Close())
	}
	if err := atomicfile.Commit(f, r.File, false); err != nil {
		return fmt.Errorf("write %s: %w", r.File, err)
	}
	return nil
}

// seal appends the SHA-256 of the database. A snapshot has it already: then it is compared.
func (r *Result) seal(f *os.File) error {
	h := sha256.New()
	if _, err := io.Copy(h, io.LimitReader(f, r.Info.Size)); err != nil {
		return err
	}
	h.Sum(r.SHA256[:0])
	var old object.SHA256
	if n, err := f.ReadAt(old[:], r.Info.Size); n == len(old) && old != r.SHA256 {
		return fail.New(fail.Wanting, errors.New("the snapshot does not match its SHA-256"),
			"copy it again, or pass another one")
	} else if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_, err := f.WriteAt(r.SHA256[:], r.Info.Size)
	return err
}
