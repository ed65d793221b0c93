package pruning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
)

const (
	policiesPrefix = object.CoordinationPrefix + "retention/policies/"
	policyKind     = "policy"
	policyFormat   = 1

	// PublishEvery is how often a daemon repeats its policy.
	PublishEvery = time.Hour
	// policyLasts ends the policy of a host that was removed, or that has returned to an earlier release.
	policyLasts = 3 * PublishEvery
)

// rules is the stored form of a retention.Policy.
type rules struct {
	Last      int           `json:"last"`
	Hourly    int           `json:"hourly"`
	Daily     int           `json:"daily"`
	Weekly    int           `json:"weekly"`
	Monthly   int           `json:"monthly"`
	Within    time.Duration `json:"within"`
	AnyMoment time.Duration `json:"any_moment"`
}

// A HostPolicy is the retention that one host's daemon has published.
type HostPolicy struct {
	Host     string    `json:"host"`
	At       time.Time `json:"at"`
	Rules    rules     `json:"retention"`
	Timezone string    `json:"timezone"`
	// Prunes is false for a daemon that leaves pruning to another machine.
	Prunes bool `json:"prunes"`
}

// Policy returns the rules.
func (p HostPolicy) Policy() retention.Policy { return retention.Policy(p.Rules) }

// String includes the time zone, which decides what the newest backup of a day is.
func (p HostPolicy) String() string { return fmt.Sprintf("%s (%s)", p.Policy(), p.Timezone) }

// Origin implements repo.Published.
func (p HostPolicy) Origin() (host string, at time.Time) { return p.Host, p.At }

func policyKey(host string) string { return repo.PublishedKey(policiesPrefix, host) }

// Publish replaces the policy of a host's daemon.
func Publish(ctx context.Context, r *repo.Repo, cl *config.Cluster, host string, now time.Time) error {
	due := cl.Schedules()
	isNamed := cl.Prune.Host == "" || strings.EqualFold(cl.Prune.Host, host)
	isHardened := !due.Snapshot.IsNever() && WasDenied(ctx, r)
	doc, err := r.Documents().Seal(policyKey(host), policyKind, policyFormat, HostPolicy{
		Host: host, At: now.UTC(), Rules: rules(cl.Policy()), Timezone: cl.Snapshot.Timezone,
		Prunes: !due.Prune.IsNever() && isNamed && !isHardened,
	})
	if err == nil {
		_, err = r.Documents().Write(ctx, policyKey(host), doc, store.PutOptions{})
	}
	return err
}

// readPolicies returns the valid policies of trusted hosts, the most recently stored first.
func readPolicies(ctx context.Context, r *repo.Repo) ([]HostPolicy, error) {
	all, err := repo.ReadPublished[HostPolicy](ctx, r, policiesPrefix, policyKind, policyFormat)
	return slices.DeleteFunc(all, func(p HostPolicy) bool {
		_, err := time.LoadLocation(p.Timezone)
		return err != nil || p.Policy().Validate() != nil
	}), err
}

// Policies describes each policy that daemons prune by, with its hosts. It omits hosts that publish none.
func Policies(ctx context.Context, r *repo.Repo, now time.Time) (texts []string, err error) {
	all, err := readPolicies(ctx, r)
	hosts := map[string][]string{}
	for _, p := range all {
		if p.Prunes && now.Sub(p.At) <= policyLasts {
			hosts[p.String()] = append(hosts[p.String()], p.Host)
		}
	}
	for policy, names := range hosts {
		slices.Sort(names)
		texts = append(texts, strings.Join(names, ", ")+": "+policy)
	}
	slices.Sort(texts)
	return texts, err
}

// FirstPolicy returns the policy of the first host of a roster that prunes, or else of the first that has
// one; nil if none has. It passes over hosts that have stopped before the others.
func FirstPolicy(ctx context.Context, r *repo.Repo, roster []trust.Pin) (first *HostPolicy, err error) {
	ring := &trust.Ring{}
	for _, pin := range roster {
		ring.Add(pin, trust.Host)
	}
	all, err := readPolicies(ctx, r.Trusting(&trust.Policy{Ring: ring}))
	for _, pin := range roster {
		i := slices.IndexFunc(all, func(p HostPolicy) bool { return p.Host == pin.Host })
		outlives := func(p HostPolicy) bool { return p.At.Sub(all[i].At) > policyLasts }
		if i < 0 || slices.ContainsFunc(all, outlives) {
			continue
		}
		if first == nil || all[i].Prunes && !first.Prunes {
			first = &all[i]
		}
	}
	return first, err
}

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
