package pruning

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
)

// ReadsBack reports whether backups count for a cluster's retention without being decrypted.
func ReadsBack(r *repo.Repo, cl *config.Cluster) bool {
	return verify.Census{Repo: r, WithoutIdentity: cl.Prune.WithoutIdentity}.ReadBackCounts()
}

// Scheduled is the daemon's prune of v.Repo. If the keys cannot delete, it returns store.Denied even with
// nothing to remove: a success would take the tick from a machine that can.
func Scheduled(ctx context.Context, cl *config.Cluster, decrypts bool, v verify.Options) (
	*backup.PruneResult, error,
) {
	if err := Allowed(ctx, v.Repo); err != nil {
		NoteDenied(ctx, v.Repo, time.Now())
		return nil, err
	}
	if err := CheckHost(ctx, v.Repo, cl, v.Host); err != nil {
		if errors.Is(err, ErrOtherHost) && cl.Prune.Host == "" {
			putNote(ctx, v.Repo, unnamedKey, time.Now())
		}
		return nil, err
	}
	o := backup.PruneOptions{
		Repo: v.Repo, Policy: cl.Policy(), Location: cl.Location(), Host: v.Host,
		WithoutIdentity: ReadsBack(v.Repo, cl),
	}
	if decrypts || o.WithoutIdentity {
		o.VerifyFirst = &v
	}
	return Run(ctx, o)
}

// Run prunes by the longest rules of all machines, but for the typed ones. It also removes old plans, and
// notes if the policy is in effect.
func Run(ctx context.Context, o backup.PruneOptions, typed ...Rule) (*backup.PruneResult, error) {
	if err := share(ctx, &o, typed); err != nil {
		return nil, err
	}
	res, err := backup.Prune(ctx, o)
	if err != nil || o.DryRun {
		return res, err
	}
	applied := res.Counting > 0 && (res.Removed > 0 || res.Unverified == 0 && Allowed(ctx, o.Repo) == nil)
	if applied && !res.Full { // in a full store, the freed space is for the next backup
		putNote(ctx, o.Repo, appliedKey, time.Now())
	}
	return res, retention.PrunePlansOf(o.Repo).Expire(ctx, time.Now())
}

// Allowed returns store.Denied if the keys cannot delete backups. Other failures are left to the prune.
func Allowed(ctx context.Context, r *repo.Repo) error {
	// Policies grant the right by name. No backup has this one: it is dated 1970.
	key := object.DataKey(object.Timeline{Cluster: 1, Cut: 1}, 1, "00000000000000000000000000", true)
	if err := store.ProbeDelete(ctx, r.Store(), key); errors.Is(err, store.Denied) {
		return fmt.Errorf("test the right to delete backups: %w", err)
	}
	return nil
}

// ErrOtherHost is in the refusals of CheckHost.
var ErrOtherHost = errors.New("only the host in prune.host prunes")

// CheckHost refuses unless a host may prune. Without conditional writes no lease keeps two prunes apart, and
// each could remove what the other keeps. A person must then name one host.
func CheckHost(ctx context.Context, r *repo.Repo, cl *config.Cluster, host string) error {
	switch named := cl.Prune.Host; {
	case named != "" && !strings.EqualFold(named, host):
		return fail.Refused(fmt.Errorf("%w: that is %q, and this is %q", ErrOtherHost, named, host),
			hint.F("prune there, or correct prune.host: {steward config show}"))
	case named != "", !store.AbilitiesOf(r.Store()).MayIgnoreConditions:
		return nil
	}
	can, err := store.Probe(ctx, r.Store(), object.CoordinationPrefix+"probe")
	switch {
	case errors.Is(err, store.Unavailable), errors.Is(err, store.Unreachable):
		return fmt.Errorf("test the store: %w", err)
	case can.Unconditional():
		return fail.Refused(fmt.Errorf("%s has no conditional writes, so %w", r.Store(), ErrOtherHost),
			nameOneHost())
	}
	return nil // a store that is too full for the test must still be pruned
}

// nameOneHost suggests no name: if each machine suggested its own, several would prune.
func nameOneHost() hint.Text {
	return hint.F("choose one host, set `%s` for the cluster with that same name on all hosts, and reload stewardd (docs/backup/stores.md)",
		"prune: {host: NAME}")
}

// Keep stores a person's keep, and returns nil only if the backup exists and no prune will remove it. It
// refuses a keep that the machine that prunes would ignore. It calls waiting if a prune is in the way.
func Keep(ctx context.Context, r *repo.Repo, m *object.Manifest, k retention.Keep, waiting func()) error {
	if err := refuseIgnored(ctx, r, k); err != nil {
		return err
	}
	if err := retention.PutKeep(ctx, r.Documents(), k); err != nil {
		return err
	}
	waiting = sync.OnceFunc(waiting)
	isClear, err := wait.Until(ctx, time.Second, pruneWait, func() (bool, error) {
		removing, err := retention.PrunePlansOf(r).Removing(ctx, m.ID, k.At)
		if removing {
			waiting()
		}
		return !removing, err
	})
	if err != nil {
		return err
	}
	if !isClear {
		return fail.Refused(fmt.Errorf("an unfinished prune may be removing backup %s", m.ID),
			hint.F("repeat the keep once it has ended; to finish an interrupted one: {steward backup prune}"))
	}
	_, err = r.Inspect(ctx, repo.Entry{Timeline: m.Timeline, Revision: m.Database.Revision, ID: m.ID})
	if errors.Is(err, store.NotFound) {
		return fail.New(fail.Wanting, fmt.Errorf("a prune has removed backup %s", m.ID),
			hint.F("withdraw the keep with {steward backup release %s}, and keep another backup", m.ID))
	}
	return err
}

// pruneWait is how long a keep waits for a prune.
const pruneWait = time.Minute

func refuseIgnored(ctx context.Context, r *repo.Repo, k retention.Keep) error {
	again := hint.F("{steward backup keep %s --for %s}", k.ID, lengthOf(k))
	p := r.Trust()
	isOutsider := p.IsOutsider()
	if p != nil && p.RosterKey == (trust.Key{}) && !p.Decided() { // as on a machine with only the store's URL
		_, err := coord.ReadRoster(ctx, r.Documents(), p.RosterKey)
		isOutsider = errors.Is(err, coord.ErrForeignRoster) || errors.Is(err, coord.ErrUnusableRoster)
		if !isOutsider && !errors.Is(err, coord.ErrNoRoster) {
			return err
		}
	}
	if isOutsider {
		return fail.Refused(errors.New("the machines that prune do not trust this one, and would ignore its keep"),
			hint.F("as root on a master: %s", again.Elsewhere()))
	}
	return nil
}

// lengthOf returns the length of a keep in days, rounded up.
func lengthOf(k retention.Keep) string {
	return fmt.Sprintf("%.0fd", math.Ceil(k.Until.Sub(k.At).Hours()/24))
}
