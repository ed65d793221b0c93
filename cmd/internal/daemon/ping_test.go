package daemon

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/plan"
)

// pingFacts are what a daemon has found. Without a change, everything is in order.
type pingFacts struct {
	*clusterState
	backup   health.Backup
	members  []health.Finding
	recorded time.Time
	plan     *plan.Status
	others   []coord.Daemon
	copy     copyState
	revoked  bool
}

// An effect says when a condition must stop the pings.
type effect int

const (
	harmless effect = iota
	stops
	stopsUnlessPlanned
	stopsUnlessPaused
)

var pingConditions = map[string]struct {
	effect effect
	apply  func(f *pingFacts)
}{
	"paused": {harmless, func(f *pingFacts) {
		f.pause.update(coord.Pause{At: time.Now(), Until: time.Now().Add(time.Hour)}, time.Now(), time.Now())
	}},
	"planned": {harmless, func(f *pingFacts) {
		if f.plan == nil {
			f.plan = planAt("restore", time.Now())
		}
	}},
	"a snapshot advances": {harmless, func(f *pingFacts) {
		if j := f.job("snapshot"); j.runningSince().IsZero() {
			j.start()
		}
		f.job("snapshot").moved.Store(new(time.Now()))
	}},
	"a long verification": {harmless, func(f *pingFacts) { f.job("verify-deep").start() }},
	"a janitor prunes":    {harmless, func(f *pingFacts) { f.job("prune-second").deny("denied") }},
	"another master's member is down": {harmless, func(f *pingFacts) {
		f.others = append(f.others, failingElsewhere("heal"), failingElsewhere("snapshot"))
	}},
	"no answer": {stopsUnlessPlanned, func(f *pingFacts) {
		f.members = []health.Finding{{Kind: health.NoAnswer, Severity: health.Critical}}
	}},
	"the log is behind":       {stopsUnlessPlanned, func(f *pingFacts) { f.recorded = time.Now().Add(-time.Hour) }},
	"a defragmentation fails": {stopsUnlessPlanned, func(f *pingFacts) { f.failJob("defrag") }},
	"a late snapshot": {stopsUnlessPaused, func(f *pingFacts) {
		f.backup.Newest = f.backup.Newest.Add(-3 * time.Hour)
	}},
	"no snapshot today":       {stops, func(f *pingFacts) { f.backup.Newest = f.backup.Newest.Add(-13 * time.Hour) }},
	"revoked keys":            {stops, func(f *pingFacts) { f.revoked = true }},
	"an old listing":          {stops, func(f *pingFacts) { f.backup.Read = time.Now().Add(-time.Hour) }},
	"damage":                  {stops, func(f *pingFacts) { f.backup.VerifiedOK = false }},
	"a verification fails":    {stops, func(f *pingFacts) { f.failJob("verify-bytes") }},
	"a prune fails elsewhere": {stops, func(f *pingFacts) { f.others = append(f.others, failingElsewhere("prune")) }},
	"a copy fails":            {stops, func(f *pingFacts) { f.copy.err = errors.New("denied") }},
	"a copy is unexamined":    {stops, func(f *pingFacts) { f.copy.asked = false }},
	"a stalled plan":          {stops, func(f *pingFacts) { f.plan = planAt("member-add", time.Now().Add(-time.Hour)) }},
}

func (f *pingFacts) failJob(name string) { f.job(name).fail("other", errors.New("it fails")) }

func failingElsewhere(job string) coord.Daemon {
	return coord.Daemon{Host: "m2", At: time.Now(), Failing: []coord.FailingJob{{Job: job}}}
}

// revocable is a store whose keys can be revoked.
type revocable struct {
	store.Store
	revoked *atomic.Bool
}

func (s revocable) Head(ctx context.Context, key string) (store.Info, error) {
	if s.revoked.Load() {
		return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.Denied, Err: errors.New("unknown key")}
	}
	return s.Store.Head(ctx, key)
}

// A pinger is a daemon whose pings are counted.
type pinger struct {
	*cluster
	pings   atomic.Int64
	revoked atomic.Bool
}

func startPinger(t *testing.T, records, snapshots bool) *pinger {
	log := slog.New(slog.DiscardHandler)
	p := &pinger{cluster: &cluster{
		host: "m1", log: log, state: newState().cluster("main"), pulse: newPulse(), cfg: &config.Cluster{},
		channels: &channels{after: time.Minute},
	}}
	p.repo = repository{forge.Must(repo.Open(t.Context(), revocable{newStore(t), &p.revoked}, "main")), log}
	p.repositoryURL.Store(new("store"))
	p.health = p.state.keepHealth(true)
	if p.changes = p.state.keepChanges(records); records {
		p.changes.configure(200*time.Second, 1)
	}
	if snapshots {
		p.state.maxAge = 2 * time.Hour
	}
	go p.pingWhileInOrder(t.Context(), func(context.Context) error { p.pings.Add(1); return nil })
	return p
}

// live applies conditions for a time, and returns the number of pings.
func (p *pinger) live(d time.Duration, conditions ...string) int64 {
	before := p.pings.Load()
	for end := time.Now().Add(d); time.Now().Before(end); synctest.Wait() {
		f := pingFacts{
			clusterState: p.state, backup: heldSince(time.Now()).backup, recorded: time.Now(),
			copy: copyState{asked: true},
		}
		for _, job := range []string{"defrag", "verify-bytes"} {
			f.job(job).settled()
		}
		f.pause.update(coord.Pause{}, time.Now(), time.Now())
		for _, name := range conditions {
			pingConditions[name].apply(&f)
		}
		f.backup.MaxAge, f.backup.Recording, f.backup.Through = 2*time.Hour, true, f.recorded
		if p.changes != nil {
			p.changes.setMark(coord.Recorded{Host: "m2", Time: f.recorded})
		}
		p.revoked.Store(f.revoked)
		f.storeAnswered(holding{backup: f.backup})
		f.setDaemons(f.others)
		f.shown.setPlan(f.plan)
		f.mu.Lock()
		f.copies = map[string]copyState{"second": f.copy}
		f.mu.Unlock()
		p.health.recordSurvey(wellView(time.Now()), f.members, nil)
		f.observation("m1", time.Now())
		time.Sleep(15 * time.Second)
	}
	return p.pings.Load() - before
}

// TestPingsFollowConditions draws daemons and what they find. Pings come every two minutes, or not at all.
func TestPingsFollowConditions(t *testing.T) {
	names := slices.Sorted(maps.Keys(pingConditions))
	for seed := range lab.Rounds(300) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 96))
			p := startPinger(t, random.IntN(2) == 0, random.IntN(4) > 0)
			if p.live(105*time.Second) != 0 {
				t.Fatalf("seed %d: a daemon that lives for less than two minutes has pinged", seed)
			}
			drawn := []string{names[random.IntN(len(names))], names[random.IntN(len(names))]}
			drawn = append(drawn, [][]string{nil, {"paused"}, {"planned"}}[random.IntN(3)]...)
			want := int64(5)
			for _, name := range drawn {
				e := pingConditions[name].effect
				if e == stops || e == stopsUnlessPlanned && !slices.Contains(drawn, "planned") ||
					e == stopsUnlessPaused && !slices.Contains(drawn, "paused") {
					want = 0
				}
			}
			drawn = slices.Compact(slices.Sorted(slices.Values(drawn)))
			if got := p.live(10*time.Minute, drawn...); got != want {
				t.Fatalf("seed %d: %d pings with %q, want %d: %v", seed, got, drawn, want, p.checkOrder(time.Now()))
			}
			p.state.job("snapshot").idle()
			if p.live(3*time.Minute) == 0 {
				t.Fatalf("seed %d: no ping after the end of %q: %v", seed, drawn, p.checkOrder(time.Now()))
			}
		})
	}
}

// TestPingsEndWithPatience has the conditions that stop the pings only once they last.
func TestPingsEndWithPatience(t *testing.T) {
	for name, c := range map[string]struct {
		begin      func(*pinger)
		conditions []string
		lasts      time.Duration
	}{
		"a stuck snapshot":  {func(p *pinger) { p.state.job("snapshot").start() }, nil, standstillMax},
		"a forged plan":     {func(*pinger) {}, []string{"planned", "no answer"}, 30 * time.Minute},
		"a loop that hangs": {func(p *pinger) { p.pulse.beat("prune") }, nil, staleAfter},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := startPinger(t, true, true)
			c.begin(p)
			early, late := p.live(c.lasts+time.Second, c.conditions...), p.live(time.Hour, c.conditions...)
			if early < int64(c.lasts/pingEvery)-1 || late != 0 {
				t.Errorf("%s: %d pings within %s, and %d later", name, early, c.lasts, late)
			}
		})
	}
}
