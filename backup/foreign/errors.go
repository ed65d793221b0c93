package foreign

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

var (
	// ErrFormat means that another program must unpack or decrypt the input.
	ErrFormat = errors.New("not supported")
	// ErrNoDatabase is returned for an input that has nothing of etcd.
	ErrNoDatabase = errors.New("not an etcd database, nor an archive or directory with one")
	// ErrNoHash is returned for an intact database without a SHA-256, unless that is accepted.
	ErrNoHash = errors.New("the database does not end with its SHA-256")
)

const inputHint = "pass a snapshot, a data directory, or an archive of one (docs/restore/files.md)"

// An abortError ends a search. It says nothing about the entry that was being read.
type abortError struct{ error }

func (e abortError) Unwrap() error { return e.error }

func aborts(err error) bool {
	return errors.As(err, new(abortError)) || errors.Is(err, context.Canceled) ||
		errors.Is(err, context.DeadlineExceeded)
}

func beyondLimit(format string, a ...any) error {
	return abortError{fail.New(fail.Usage, fmt.Errorf(format, a...), "unpack the database yourself, and pass it alone")}
}

// A namedError calls a temporary file by the name that the user knows.
type namedError struct {
	error
	text string
}

func (e namedError) Error() string { return e.text }
func (e namedError) Unwrap() error { return e.error }

// Explain names the input in an error about its content, and adds an exit code and a hint if it has none.
func (f *File) Explain(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	if f.DB != "" {
		text = strings.ReplaceAll(text, "db file "+f.DB, "database")
	}
	err = namedError{err, f.Name + ": " + text}
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, disk.ErrReserve):
		return fail.Refused(err, "free some space, or unpack elsewhere with --spool-dir")
	case !fail.AdviceOf(err).IsZero(), aborts(err):
		return err
	case errors.Is(err, rootdir.ErrNotRegular), errors.Is(err, ErrNoDatabase):
		return fail.Hint(err, inputHint)
	case errors.Is(err, syscall.EACCES):
		return fail.Hint(err, "run it as a user who can read the file")
	case errors.As(err, new(syscall.Errno)): // an unreadable disk says nothing about the file
		return fail.Hint(err, "look for disk errors (dmesg), then try again")
	case errors.Is(err, dbfile.ErrInUse):
		return fail.Hint(err, hint.F("take a snapshot (`{etcdctl snapshot save FILE}`), or stop the etcd that has it open"))
	}
	return fail.New(fail.Wanting, err, "the file is damaged: use another copy of it, or another backup")
}

// Wanting makes a missing database or SHA-256 the result of a check.
func Wanting(err error) error {
	if errors.Is(err, ErrNoDatabase) || errors.Is(err, ErrNoHash) {
		return fail.New(fail.Wanting, err, fail.AdviceOf(err))
	}
	return err
}
