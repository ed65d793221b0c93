package pruning

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/fail"
)

func (m machine) keepThrough(st store.Store, b *object.Manifest) error {
	now := time.Now()
	k := retention.Keep{ID: b.ID, At: now, Until: now.Add(90 * day)}
	return Keep(m.Context(), repo.Through(m.repo, st), b, k, func() {})
}

// A race lets a keep begin before one request of a prune, which then stalls for a while.
type race struct {
	step  int
	stall time.Duration
	// isHardened is set if the keep's role cannot read plans. A full store has room after the first deletion.
	isHardened, isFull bool
}

// TestKeepRacesPrune: wherever a prune stands, and however long, a keep that succeeds has its backup. It
// fails only if the prune has removed the backup, or stalls for over a minute.
func TestKeepRacesPrune(t *testing.T) {
	t.Parallel()
	for _, c := range []race{{}, {isHardened: true}, {isFull: true}} {
		for _, c.stall = range []time.Duration{500 * time.Millisecond, 90 * time.Second} {
			outcomes := map[bool]int{}
			for isReached := true; isReached; c.step++ {
				synctest.Test(t, func(t *testing.T) {
					var err error
					if isReached, err = c.run(t); isReached {
						outcomes[err == nil]++
					}
				})
			}
			if c.step = 0; len(outcomes) != 2 {
				t.Errorf("%+v: successes and failures: %v, want both", c, outcomes)
			}
		}
	}
}

func (c race) run(t *testing.T) (isReached bool, kept error) {
	time.Sleep(time.Until(realNow)) // the store dates its files by the real clock
	m := machine{T: t, store: repotest.StoreOf(t)}.another("m1")
	m.must(m.repo.Admit(t.Context(), first.Cluster, time.Now()))
	b := m.backUpDaily(first, 1, 4)[1]
	isFull, freed, steps, done := c.isFull, 0, 0, make(chan error, 1)
	refuse := func(op, key string) error {
		if op == "put" && isFull {
			return &store.Error{Op: op, Key: key, Kind: store.NoSpace, Err: fs.ErrInvalid}
		}
		return nil
	}
	beforeKeeper := func(_ context.Context, op, key string) error {
		if c.isHardened && op != "list" && strings.HasPrefix(key, object.PlansPrefix) {
			return &store.Error{Op: op, Key: key, Kind: store.Denied, Err: fs.ErrPermission}
		}
		return refuse(op, key)
	}
	keeper := storetest.WithHooks(m.repo.Store(), storetest.Hooks{Before: beforeKeeper})
	isDecided := false
	beforePruner := func(_ context.Context, op, key string) error {
		if strings.HasSuffix(key, ".lease.json") { // no lock takes part
			return refuse(op, key)
		}
		if isDecided {
			if steps++; steps == c.step+1 {
				go func() { done <- m.keepThrough(keeper, b) }()
				time.Sleep(c.stall)
			}
			if op == "delete" {
				freed++
				isFull = isFull && freed < 2
			}
		}
		return refuse(op, key)
	}
	pruner := storetest.WithHooks(m.repo.Store(), storetest.Hooks{Before: beforePruner})
	_, err := backup.Prune(t.Context(), backup.PruneOptions{
		Repo: repo.Through(m.repo, pruner), Policy: retention.Policy{Last: 2}, AllowUnverified: "a test", Host: "m1",
		AllowLarge: true, Confirm: func(*backup.PruneResult) error { isDecided = true; return nil },
	})
	m.must(err)
	if steps <= c.step {
		return false, nil
	}
	kept = <-done
	e, _ := m.catalog().Find(b.ID)
	if kept == nil && !e.Complete() || kept != nil && e.Complete() && c.stall < pruneWait {
		t.Errorf("%+v: the keep returns %v, and the backup exists: %t", c, kept, e.Complete())
	}
	return true, kept
}

var realNow = time.Now()

// TestIgnoredKeepIsRefused: a keep is stored exactly if the prune of a master honours it.
func TestIgnoredKeepIsRefused(t *testing.T) {
	for name, arrange := range map[string]func(master, other machine){
		"a card": func(master, other machine) {
			other.repo.Trust().RosterKey = master.found()
		},
		"only the store's URL": func(master, _ machine) { master.found() },
		"pins":                 func(master, other machine) { other.repo.Trust().Ring.Add(master.Pin(), trust.Host) },
		"a revoked master": func(_, other machine) {
			other.repo.Trust().Ring.Add(other.Pin(), trust.Host)
			other.repo.Trust().Ring.Revoke(other.Pin().Key, time.Now().Add(-time.Hour))
		},
	} {
		t.Run(name, func(t *testing.T) {
			master := newMachine(t, lastTwo)
			b, other := master.backUpDaily(first, 1, 1)[0], master.another("laptop")
			arrange(master, other)
			err := other.keepThrough(other.repo.Store(), b)
			stored, listed := retention.ListKeeps(t.Context(), master.repo.Documents(), "")
			way := fmt.Sprintf("steward backup keep %s --for 90d", b.ID)
			isAdvised := strings.Contains(fail.AdviceOf(err).String(), way)
			if fail.ExitCode(err) != fail.Unsafe || !isAdvised || len(stored) > 0 {
				t.Errorf("got %v and %d keeps, want a refusal that advises %q", errors.Join(err, listed), len(stored), way)
			}
			master.must(master.keepThrough(master.repo.Store(), b))
		})
	}
}

// found stores a roster with this machine, and returns its key.
func (m machine) found() trust.Key {
	code := repotest.NewHost(m.T, "code").Signer
	roster := &coord.Roster{Hosts: []trust.Pin{m.Pin()}}
	m.must(coord.CreateRoster(m.Context(), m.repo.Documents(), code, roster))
	m.repo.Trust().RosterKey = code.Key()
	m.repo.Trust().Ring.AddRoster(m.Pin())
	return code.Key()
}
