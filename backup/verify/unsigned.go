package verify

import (
	"errors"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// The results of a backup that was not read because of its signature. Neither is damage.
const (
	ResultUnsigned  = "unsigned"
	ResultUntrusted = "untrusted" // its key is unknown or revoked
)

// resultOfUnread returns the result of a backup whose data was not read because of err.
func resultOfUnread(err error) string {
	switch v, refused := trust.VerdictOf(err); {
	case errors.Is(err, store.Unreadable):
		return ResultUnreadable
	case !refused || v.State == trust.Forged || errors.Is(err, object.ErrDamaged):
		return ResultBad
	case v.State == trust.Unsigned:
		return ResultUnsigned
	}
	return ResultUntrusted
}

// Refused reports whether the backup was not read because no trusted host has signed it.
func (v Verdict) Refused() bool { return v.Result == ResultUnsigned || v.Result == ResultUntrusted }
