package pki

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const maxSkew = time.Minute

// CheckClocks refuses if any two clocks differ by more than a minute, this machine's included. offsets says
// by member how far its clock is ahead of this machine's.
func CheckClocks(offsets map[string]time.Duration) error {
	type clock struct {
		of     string
		offset time.Duration
	}
	slowest := clock{of: "this machine"}
	fastest := slowest
	for _, name := range slices.Sorted(maps.Keys(offsets)) {
		switch c := (clock{name, offsets[name]}); {
		case c.offset < slowest.offset:
			slowest = c
		case c.offset > fastest.offset:
			fastest = c
		}
	}
	// Unlike the difference of two durations, that of two times cannot overflow.
	skew := time.Time{}.Add(fastest.offset).Sub(time.Time{}.Add(slowest.offset))
	if skew <= maxSkew {
		return nil
	}
	return fail.Refused(fmt.Errorf("clocks differ by more than a minute: %s is %v ahead of %s",
		fastest.of, skew.Round(time.Second), slowest.of),
		hint.F("synchronize the clocks first; check each with `{timedatectl}`"))
}
