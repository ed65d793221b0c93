package compactcopy

import (
	"fmt"

	"etcd-steward/internal/host/etcdconf"
	"etcd-steward/internal/term"
)

// A Policy is what a restore needs to know to decide about the history.
type Policy struct {
	// Quota is that of the etcd which will run on the result.
	Quota etcdconf.Quota
	// AsIfBumped treats the history as a restore with a bump does. A drill has no bump, since it reads the
	// restored revision back.
	AsIfBumped bool
}

// FitsWell reports whether a file of that size leaves etcd room to work until it reuses the history's pages.
func FitsWell(size int64, quota etcdconf.Quota) bool { return size <= quota.Bytes()/3*2 }

// History says what a db file has of its history.
type History int

// The states of a file's history.
const (
	// Exact means that the file has no bump, and so needs its history.
	Exact History = iota
	// Needless means that the file has a bump, and still has its history.
	Needless
	// Dropped means that the file has only its keys.
	Dropped
)

// QuotaWarning says that a file is too large for etcd, and names the remedy. It returns "" if the file fits.
// bump is how the command is given a bump.
func QuotaWarning(size int64, quota etcdconf.Quota, history History, bump string) string {
	if size < quota.Bytes() {
		return ""
	}
	remedy := "raise --" + etcdconf.QuotaFlag
	switch history {
	case Exact:
		remedy = "remove the result, and repeat the command " + bump + ", since a bump drops the history; or " + remedy
	case Needless:
		remedy = "remove the result, free some disk space, and repeat the command; or " + remedy
	case Dropped:
	}
	return fmt.Sprintf("the database (%s) exceeds %s, so etcd will refuse writes: %s", term.Bytes(size),
		DescribeQuota(quota), remedy)
}

// DescribeQuota says whether a quota is known, or assumed.
func DescribeQuota(quota etcdconf.Quota) string {
	if quota == etcdconf.UnknownQuota {
		return fmt.Sprintf("etcd's default quota (%s)", term.Bytes(quota.Bytes()))
	}
	return fmt.Sprintf("etcd's quota (%s)", term.Bytes(quota.Bytes()))
}
