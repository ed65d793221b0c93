package config

import (
	"fmt"
	"strings"

	"etcd-steward/backup/store"
)

// Limits bound the traffic between the store and stewardd's scheduled jobs, and the jobs' writes to the spool
// directory, for each cluster. The change log and the commands of steward are never limited.
type Limits struct {
	// The rate of scheduled jobs to the store.
	Upload Rate `yaml:"upload"`
	// Their rate from the store.
	Download Rate `yaml:"download"`
	// Their rate of writing to the spool directory.
	Disk Rate `yaml:"disk"`
}

// OfStore returns the limits in the form that store.Open takes.
func (l Limits) OfStore() store.RateLimits {
	return store.RateLimits{Upload: int64(l.Upload), Download: int64(l.Download)}
}

// A Rate is a number of bytes per second, written as in "20MiB/s". Zero is written "unlimited".
type Rate Size

// rateMin lets a job renew its lease in time beside its own transfers.
const rateMin = 256 << 10

func parseRate(text string) (Rate, error) {
	if strings.EqualFold(text, Rate(0).String()) {
		return 0, nil
	}
	size, perSecond := strings.CutSuffix(text, "/s")
	n, err := ParseSize(size)
	if perSecond && err != nil {
		return 0, fmt.Errorf("invalid rate %q: %w", text, err)
	}
	if !perSecond || n < rateMin {
		return 0, fmt.Errorf("invalid rate %q: want at least %v, as in 20MiB/s, or unlimited", text,
			Rate(rateMin))
	}
	return Rate(n), nil
}

// String returns the form that the configuration has.
func (r Rate) String() string {
	if r == 0 {
		return "unlimited"
	}
	return Size(r).String() + "/s"
}
