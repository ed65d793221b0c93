package conf

import (
	"cmp"
	"math"
	"strconv"
)

// QuotaFlag is the setting that limits the size of etcd's database.
const QuotaFlag = "quota-backend-bytes"

// A Quota is the size of a db file, in bytes, from which on etcd refuses writes.
type Quota int64

// The quotas that are not a number in etcd's settings.
const (
	UnknownQuota Quota = 0
	DefaultQuota Quota = 2 << 30
	NoQuota      Quota = math.MaxInt64
)

// Quota returns the quota that the settings give to etcd.
func (s Settings) Quota() Quota {
	setting := s[QuotaFlag]
	size, err := strconv.ParseInt(cmp.Or(setting.Value, "0"), 10, 64)
	switch {
	case err != nil || setting.Unclear != "":
		return UnknownQuota
	case size < 0:
		return NoQuota
	}
	return cmp.Or(Quota(size), DefaultQuota)
}

// Bytes returns the quota, or etcd's default if the quota is unknown.
func (q Quota) Bytes() int64 { return int64(cmp.Or(q, DefaultQuota)) }
