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
