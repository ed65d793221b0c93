package sim

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/sim/memstore"
	"etcd-steward/integration/storetest"
)

// The invariants, as violations name them.
const (
	nothingLost  = "no revision is lost or wrong"
	keptStays    = "kept restore points stay"
	onePlanState = "no plan is in two states"
	gapsReported = "every gap is reported"
	recovers     = "work resumes once faults end"
)

const clusterName = "main"

// Options choose a run.
type Options struct {
	Seed uint64
	// Dir is an empty directory for the hosts' files, which are synced often. Spool is one for the spools of
	// snapshots, which reserve much more space than they use.
	Dir, Spool string
	// Log receives the product's log and errors, which are not part of the trace; nil discards them.
	Log slog.Handler
}

// Result is what happened in a run.
type Result struct {
	// Trace has a line for every request and event, with its simulated time.
	Trace      []string
	Violations []string
	// Counts says how often each kind of event and fault occurred.
	Counts map[string]int
}

// A world is one run. Only the goroutine that its scheduler has released changes it.
type world struct {
	*scheduler
	Options
	etcd     *etcd
	bucket   *memstore.Bucket
	observer *repo.Repo // without faults and delays
	hosts    []*host
	backups  *backupModel
	plans    *planModel

	// conditions is set if the store honours conditional writes, wrongClock if a host is hours ahead.
	conditions, wrongClock bool
	weather

	results    sync.Mutex
	violations []string
	counts     map[string]int
}

// weather is what goes wrong at present.
type weather struct {
	stormy bool
	crash  float64 // chance per message to or from the store
	store  memstore.Trouble
}

type host struct {
	name   string
	skew   time.Duration
	cutOff bool // from the store
}

func (h *host) now() time.Time { return time.Now().Add(h.skew) }

// Run simulates one seed. It replaces crypto/rand meanwhile, so t must not be parallel.
func Run(t *testing.T, o Options) Result {
	return runWorld(t, o, newWorld, func(ctx context.Context, w *world) {
		w.runBackups(ctx)
		if w.conditions { // otherwise plans of several hosts are refused
			w.runPlans(ctx)
		}
	})
}

func runWorld(t *testing.T, o Options, create func(Options) *world, main func(context.Context, *world)) (
	res Result,
) {
	system := rand.Reader
	defer func() { rand.Reader = system }()
	rand.Reader = &entropy{seed: o.Seed}
	if o.Log == nil {
		o.Log = slog.DiscardHandler
	}
	synctest.Test(t, func(t *testing.T) {
		w, done := create(o), make(chan struct{})
		go func() {
			defer close(done)
			main(t.Context(), w)
		}()
		w.run(done)
		for f, n := range w.bucket.Counts() {
			w.counts["store fault: "+string(f)] = n
		}
		res = Result{Trace: w.trace, Violations: w.violations, Counts: w.counts}
	})
	return res
}

func newWorld(o Options) *world {
	w := &world{scheduler: newScheduler(o.Seed), Options: o, counts: map[string]int{}}
	skew := oneOf(w.scheduler, 0, time.Second, object.SkewMax/2)
	for i := range 1 + w.random.IntN(3) {
		w.hosts = append(w.hosts, &host{name: fmt.Sprintf("m%d", i+1), skew: w.between(-skew, skew)})
	}
	if w.wrongClock = w.chance(0.1); w.wrongClock {
		w.hosts[0].skew = w.between(time.Hour, 48*time.Hour)
	}
	w.conditions = w.chance(0.9)
	w.bucket = memstore.New(memstore.Options{
		Seed: o.Seed, Attempts: 1 + w.random.IntN(3), IgnoreConditions: !w.conditions,
		Skew: w.between(-skew, skew), Written: w.noteWritten, Deleted: w.noteDeleted,
	})
	w.observer = must(repotest.TrustingAnybody(repo.OpenLater(w.bucket.Direct(), clusterName)))
	w.etcd, w.backups, w.plans = newEtcd(w), newBackupModel(w), &planModel{w: w}
	w.calm()
	return w
}

func (w *world) noteWritten(key string, data []byte) {
	key = strings.TrimPrefix(key, clusterName+"/")
	w.backups.noteWritten(key, data)
	w.plans.noteWritten(key)
}

func (w *world) noteDeleted(key string) {
	w.backups.noteDeleted(strings.TrimPrefix(key, clusterName+"/"))
}

// calm ends all faults.
func (w *world) calm() {
	w.weather, w.latency = weather{}, 10*time.Millisecond
	w.bucket.SetTrouble(w.store)
	for _, h := range w.hosts {
		h.cutOff = false
	}
	w.etcd.down = false
}

// storm chooses faults, and adds outages until the returned function is called. Each kind of fault is often
// left out, so that it does not hide the others.
func (w *world) storm(ctx context.Context) (end func()) {
	w.latency = oneOf(w.scheduler, 10*time.Millisecond, 200*time.Millisecond, 600*time.Millisecond)
	w.weather = weather{
		stormy: true,
		crash:  oneOf(w.scheduler, 0, 0.003, 0.01, 0.03),
		store: memstore.Trouble{
			Chance: map[storetest.Fault]float64{}, ListLag: oneOf(w.scheduler, 0, 0, 3*time.Second),
		},
	}
	for _, f := range storetest.AllFaults() {
		w.store.Chance[f] = oneOf(w.scheduler, 0, 0, 0.005, 0.03)
	}
	w.bucket.SetTrouble(w.store)
	w.notef("world", "storm: %+v", w.weather)
	stop := background(ctx, func(ctx context.Context) {
		for w.pause(ctx, "outages", time.Second, 40*time.Second) {
			w.toggleOutage()
		}
	})
	return func() {
		stop()
		w.calm()
		w.notef("world", "calm")
	}
}

func (w *world) toggleOutage() {
	switch h := oneOf(w.scheduler, w.hosts...); {
	case w.etcd.down || w.chance(0.2):
		w.etcd.toggle()
	case w.store.Full || w.chance(0.15):
		w.store.Full = !w.store.Full
		w.bucket.SetTrouble(w.store)
		w.event("store", "full or freed", w.store.Full)
		w.backups.noteFull()
	default:
		h.cutOff = !h.cutOff
		w.event(h.name, "cut off or reconnected", h.cutOff)
	}
}

// event counts and traces something that happened.
func (w *world) event(who, kind string, details ...any) {
	w.notef(who, "%s %v", kind, details)
	w.results.Lock()
	defer w.results.Unlock()
	w.counts[kind]++
}

// violated records that an invariant does not hold.
func (w *world) violated(invariant, format string, args ...any) {
	text := invariant + ": " + fmt.Sprintf(format, args...)
	w.notef("model", "VIOLATED: %s", invariant)
	w.results.Lock()
	defer w.results.Unlock()
	if !slices.ContainsFunc(w.violations, func(v string) bool { return strings.Contains(v, invariant) }) {
		w.violations = append(w.violations, w.line("violated", text)) // later ones mostly follow from it
	}
}

// background runs f until the returned function is called, which waits for it.
func background(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// must is for errors of the simulation itself.
func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
