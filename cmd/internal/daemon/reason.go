package daemon

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// reason returns the label under which a failure is counted, from a fixed set.
func reason(err error) string {
	var st *store.Error
	switch {
	case errors.Is(err, coord.ErrLeaseLost):
		return "lease-lost"
	case fail.ExitCode(err) == fail.Unsafe:
		return "refused"
	case fail.ExitCode(err) == fail.Wanting:
		return "found-wanting"
	case errors.As(err, &st):
		return "store-" + kindLabel(st.Kind)
	case errors.Is(err, syscall.ENOSPC):
		return "disk-full"
	case errors.Is(err, os.ErrPermission):
		return "permission"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "timeout"
	}
	var etcd *etcdError
	if errors.As(err, &etcd) {
		return "etcd"
	}
	return "other"
}

// etcdError marks a failure between etcd and the spool.
type etcdError struct{ error }

// Unwrap returns the cause.
func (e *etcdError) Unwrap() error { return e.error }

// kindLabel returns a kind of store error as a label: "access-denied".
func kindLabel(k store.Kind) string { return strings.ReplaceAll(string(k), " ", "-") }

// hintOf returns the next step after err, or "".
func hintOf(err error) string {
	if h := fail.HintOf(err); h != "" {
		return h
	}
	return store.HintFor(err)
}
