package dbfile

import (
	"fmt"

	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/term"
)

// A HistoryPolicy is what a restore needs to know to decide about the history.
type HistoryPolicy struct {
	// Quota is that of the etcd which will run on the result.
	Quota conf.Quota
	// AsIfBumped treats the history as a restore with a bump does. A drill has no bump, since it reads the
	// restored revision back.
	AsIfBumped bool
}

// FitsQuota reports whether a file of that size leaves etcd room to work until it reuses the history's pages.
func FitsQuota(size int64, quota conf.Quota) bool { return size <= quota.Bytes()/3*2 }

// HistoryState says what a db file has of its history.
type HistoryState int

// The states of a file's history.
const (
	// HistoryExact means that the file has no bump, and so needs its history.
	HistoryExact HistoryState = iota
	// HistoryNeedless means that the file has a bump, and still has its history.
	HistoryNeedless
	// HistoryDropped means that the file has only its keys.
	HistoryDropped
)

// QuotaWarning says that a file is too large for etcd, and names the remedy. It returns "" if the file fits.
// bump is how the command is given a bump.
func QuotaWarning(size int64, quota conf.Quota, history HistoryState, bump string) string {
	if size < quota.Bytes() {
		return ""
	}
	remedy := "raise --" + conf.QuotaFlag
	switch history {
	case HistoryExact:
		remedy = "remove the result, and repeat the command " + bump + ", since a bump drops the history; or " + remedy
	case HistoryNeedless:
		remedy = "remove the result, free some disk space, and repeat the command; or " + remedy
	case HistoryDropped:
	}
	return fmt.Sprintf("the database (%s) exceeds %s, so etcd will refuse writes: %s", term.Bytes(size),
		DescribeQuota(quota), remedy)
}

// DescribeQuota says whether a quota is known, or assumed.
func DescribeQuota(quota conf.Quota) string {
	if quota == conf.UnknownQuota {
		return fmt.Sprintf("etcd's default quota (%s)", term.Bytes(quota.Bytes()))
	}
	return fmt.Sprintf("etcd's quota (%s)", term.Bytes(quota.Bytes()))
}
