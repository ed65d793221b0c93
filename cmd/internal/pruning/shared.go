package pruning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
)

// countsFor is how long a machine that has stopped still has a say. It outlasts a repair, and ends the policy
// of a machine that was removed.
const countsFor = 7 * 24 * time.Hour

// A Rule is a key of the configuration's retention.
type Rule string

// share lengthens a prune's policy until it keeps what any machine that prunes is set to keep. Otherwise the
// one whose file was forgotten would decide. Rules that a person has typed stay as they are.
func share(ctx context.Context, o *backup.PruneOptions, typed []Rule) error {
	all, err := readPolicies(ctx, o.Repo)
	if err != nil {
		return fmt.Errorf("read the retention of the other machines: %w", err)
	}
	all = slices.DeleteFunc(all, func(p HostPolicy) bool { return !p.Prunes || time.Since(p.At) > countsFor })
	slices.SortFunc(all, func(a, b HostPolicy) int { return strings.Compare(a.Host, b.Host) })
	for i, other := range all {
		if other.Host == o.Host {
			continue
		}
		p, q := &o.Policy, other.Rules
		raise(typed, "last", &p.Last, q.Last)
		raise(typed, "hourly", &p.Hourly, q.Hourly)
		raise(typed, "daily", &p.Daily, q.Daily)
		raise(typed, "weekly", &p.Weekly, q.Weekly)
		raise(typed, "monthly", &p.Monthly, q.Monthly)
		raise(typed, "within", &p.Within, q.Within)
		raise(typed, "any_moment", &p.AnyMoment, q.AnyMoment)
		if i == 0 { // in two zones, each machine would remove the other's backup of a day
			o.Location, err = time.LoadLocation(other.Timezone)
		}
	}
	return err
}

func raise[T cmp.Ordered](typed []Rule, rule Rule, own *T, other T) {
	if !slices.Contains(typed, rule) {
		*own = max(*own, other)
	}
}
