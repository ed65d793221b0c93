package survivor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/survivor/salvage"
)

// A Checker is a command that calls [CheckDatabase] with the argument that follows and its standard output.
// bbolt can panic on a torn file in a goroutine of its own, where nothing can recover it.
type Checker []string

// CheckDatabase checks every page of a db file, and writes the damage that it finds to w. An error means that
// the file could not be checked. It can end the process, so call it in that of a [Checker] only.
func CheckDatabase(ctx context.Context, path string, w io.Writer) error {
	err := dbfile.Read(path, func(f *dbfile.File) error { return f.Check(ctx) })
	if errors.Is(err, dbfile.ErrDamaged) {
		_, err = fmt.Fprint(w, err)
	}
	return err
}

// damageError is [dbfile.ErrDamaged] as a child process has described it.
type damageError string

func (e damageError) Error() string { return string(e) }
func (damageError) Unwrap() error   { return dbfile.ErrDamaged }

// checkFile returns [dbfile.ErrDamaged] if the child finds damage or crashes on the file. A child that is
// killed or out of memory proves nothing about the file, which may be the best survivor.
func (c Checker) checkFile(ctx context.Context, path string) error {
	var damage, log bytes.Buffer
	cmd := exec.CommandContext(ctx, c[0], append(slices.Clone(c[1:]), path)...)
	cmd.Stdout, cmd.Stderr = &damage, &log
	err := cmd.Run()
	first, _, _ := bytes.Cut(log.Bytes(), []byte("\n"))
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case bytes.HasPrefix(first, []byte("panic: ")), bytes.HasPrefix(first, []byte("unexpected fault")):
		return fmt.Errorf("check of db file %s: %w: %.200s", path, dbfile.ErrDamaged, first)
	case err != nil && len(first) > 0:
		return fmt.Errorf("check of db file %s: %w: %.300s", path, err, first)
	case err != nil:
		return fmt.Errorf("check of db file %s: %w", path, err)
	case damage.Len() > 0:
		return damageError(damage.String())
	}
	return nil
}

// audit compares the database with its own revisions, and with the part of a log that it includes.
func (d *Directory) audit(ctx context.Context, log *raftLog) error {
	return dbfile.Read(d.db, func(f *dbfile.File) error {
		r, err := salvage.Audit(ctx, f, d.ownLog(ctx, log))
		d.Doubt, d.ComparedKeys, d.confirmed = r.Doubt, r.Compared, r.Confirmed
		return err
	})
}

// ownLog returns the requests of a log if that has led to the database, and otherwise nil.
func (d *Directory) ownLog(ctx context.Context, log *raftLog) salvage.Log {
	// Entries that a snapshot from the leader has overridden stay in the files. etcd 3.4 notes no term.
	includes := log.span.end >= d.Applied.Index && log.continues(log.span.after) &&
		(d.Applied.Term == 0 || log.span.has(d.Applied))
	if !includes || d.wal == "" {
		return nil
	}
	return func(visit func(index uint64, request []byte)) error {
		log.requests(ctx, d.wal, visit)
		return ctx.Err()
	}
}

// isOfSnapshot reports whether an older snapshot stands in for the whole database.
func (d *Directory) isOfSnapshot() bool { return d.Base != "" && d.Salvage == nil }

// checked says what the database has passed.
func (d *Directory) checked() string {
	subject := "database"
	if d.isOfSnapshot() {
		subject = "snapshot"
	}
	if d.ComparedKeys == 0 {
		return "Checked: the " + subject + "'s pages and revisions. No key could be compared with a log."
	}
	return fmt.Sprintf("Checked: the %s's pages and revisions, and %s against the log. "+
		"A changed value that is older than the log would not be noticed.", subject,
		term.Counted(d.ComparedKeys, "key", "keys"))
}

// refuseDamaged begins its advice with stopping etcd, since each start overwrites pages that may have data.
func (d *Directory) refuseDamaged(err error, advice string) error {
	if d.stop != "" {
		advice = "each start of etcd overwrites what can be saved, so first: " + d.stop + "; then " + advice
	}
	return fail.New(fail.Wanting, err, advice)
}

// refuseDoubt keeps data that may be wrong from being restored without a reason.
func (v Verdict) refuseDoubt() error {
	d, accept := v.Best(), `--force "REASON"`
	if d.Doubt == "" {
		return nil
	}
	if v.Stored != nil {
		accept += " --use survivor"
	}
	return d.refuseDamaged(fmt.Errorf("the data of %s is damaged, and what can be saved is not proven", d.Path),
		"to accept that, repeat the command with "+accept)
}
