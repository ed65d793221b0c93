package powercut

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"etcd-steward/integration/guest/writelog"
	"etcd-steward/integration/lab"
)

// A path is one way in which the product writes to a disk.
type path struct {
	name  string
	steps int // of its work
	// work runs in the guest.
	work func(*worker) error
	// checks run on the host, each on a disk of its own.
	checks []check
	// readsBack is set if the work must fail in the first step whose writes are dropped.
	readsBack bool
}

// A check recovers from a cut, and returns what it saw in a few words.
type check func(*scene) (outcome string, err error)

var paths = []path{
	{"data-dir", 3, restoreDirs, []check{checkDataDirs}, true},
	{"journal", 11, runPlan, []check{checkResume, checkRollback}, true},
	{"spool", 9, spoolSegments, []check{checkSpool}, false},
	{"store", 3, createBackups, []check{checkBackups}, true},
	{"standby", 7, updateStandby, []check{checkStandby}, false},
}

// The faults of dm-flakey.
const (
	dropWrites  = "drop_writes"
	errorWrites = "error_writes"
)

const (
	leastCuts = 200
	// checkers is how many disks are checked at once. Mounts and recoveries mostly wait.
	checkers = 4
)

// TestPowerCuts runs each path on an honest disk, on one that drops writes, and on one that refuses them.
func TestPowerCuts(t *testing.T) {
	lab.Soak(t)
	r := newRig(t)
	for i, p := range paths {
		t.Run(p.name, func(t *testing.T) { r.testPath(t, p, rand.New(rand.NewPCG(r.seed, uint64(i)))) })
	}
}

func (r *rig) testPath(t *testing.T, p path, chance *rand.Rand) {
	from := chance.IntN(p.steps - 1)
	faults := []job{
		{Fault: dropWrites, From: chance.IntN(p.steps), Until: p.steps},
		{Fault: dropWrites, From: from, Until: from + 1},
		{Fault: errorWrites, From: chance.IntN(p.steps), Until: p.steps},
	}
	if p.readsBack { // the work ends with the fault's first step, so every step can be tried
		faults = faults[2:]
		for step := range p.steps {
			faults = append(faults, job{Fault: dropWrites, From: step, Until: p.steps})
		}
	}
	t.Run("honest", func(t *testing.T) {
		writes, dropped := 0, 0
		// With async only an fsync makes anything durable. With dirsync every change of a directory is a
		// commit, as if another program on the disk had called fsync at that moment.
		for _, mode := range []string{"async", "dirsync"} {
			c := r.record(t, p, job{Mount: mode})
			if steps := c.marks.named(stepBegins); len(steps) != p.steps {
				t.Fatalf("got the steps %q, want %d", steps, p.steps)
			}
			w, d := c.checkCuts(t, chance)
			writes, dropped = writes+w, dropped+d
		}
		if min(writes, dropped) < leastCuts {
			t.Errorf("%d writes and %d cuts with dropped blocks, want %d each", writes, dropped, leastCuts)
		}
	})
	for _, j := range faults {
		j.Mount = "async"
		t.Run(fmt.Sprintf("%s %d-%d", j.Fault, j.From, j.Until), func(t *testing.T) {
			r.record(t, p, j).checkCuts(t, chance)
		})
	}
}

// A recording is what one job has written.
type recording struct {
	*rig
	path  path
	job   job
	base  objects // of the store, before the job
	log   []writelog.Request
	marks marks
	first int // index of the request at which the cuts begin

	mu       sync.Mutex
	states   map[string]bool
	outcomes map[string]int
	examples sync.Map // an error for each outcome of a lying disk
}

// record runs a job in the guest, in a new region of its disk and with a new repository.
func (r *rig) record(t *testing.T, p path, j job) *recording {
	r.regions++
	j.Path, j.Offset, j.Site = p.name, r.regions*diskSize, r.site
	j.Store = fmt.Sprint("job", r.regions)
	c := &recording{rig: r, path: p, job: j, states: map[string]bool{}, outcomes: map[string]int{}}
	c.base = r.newRepository(t, j.Store)
	res := r.guest.Run(t.Context(), "env", jobVariable+"="+string(must(json.Marshal(j))), workerProgram,
		"-test.run=^TestWorker$", "-test.timeout=5m")
	c.log = must(r.log.Rest())
	if res.Code != 0 {
		t.Fatalf("the job has failed: %s%s", res.Stdout, res.Stderr)
	}
	for i := range c.log {
		req := &c.log[i]
		if req.Mark = req.Offset == 0 && len(req.Data) > 0; !req.Mark {
			req.Offset -= j.Offset
			continue
		}
		m := mark{index: i}
		if err := json.Unmarshal(bytes.TrimRight(req.Data, "\x00"), &m); err != nil {
			t.Fatalf("request %d is no mark: %v", i, err)
		}
		if c.marks = append(c.marks, m); m.Kind == diskReady || m.Kind == faultBegins {
			c.first = i
		}
	}
	failure, want := c.marks.last(workFails).Name, ""
	if j.Fault == errorWrites {
		want = "input/output error"
	} else if j.Fault == dropWrites && p.readsBack {
		want = "the disk has lost writes"
	} else if j.Fault == dropWrites && p.name == "standby" && failure != "" { // it reads a new snapshot back
		want = "damaged db file"
	}
	if (failure == "") != (want == "") || !strings.Contains(failure, want) {
		t.Fatalf("with the fault %q, the product's error is %q, want %q", j.Fault, failure, want)
	} else if failure != "" {
		t.Logf("detected: %s", failure)
	}
	if steps := c.marks.named(stepBegins); j.Fault == dropWrites && p.readsBack && len(steps) != j.From+1 {
		t.Fatalf("the disk drops writes from step %d on, but the steps %q have begun", j.From, steps)
	}
	return c
}

// checkCuts checks the disk of every cut. It returns the numbers of writes and of cuts with dropped blocks.
func (c *recording) checkCuts(t *testing.T, chance *rand.Rand) (writes, dropped int) {
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(checkers)
	var prefixes int
	for cut := range writelog.Cuts(c.log, c.first, chance) {
		if ctx.Err() != nil {
			break
		}
		if cut.Dropped > 0 {
			dropped++
		} else if prefixes++; !c.log[cut.After-1].Mark {
			writes++
		}
		group.Go(func() error {
			if err := c.checkCut(t, cut); err != nil {
				return fmt.Errorf("cut after request %d of %d with %d blocks dropped, after the steps %q: %w",
					cut.After, len(c.log), cut.Dropped, c.marks.before(cut.After).named(stepBegins), err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s: %d prefixes (%d end in a write), %d cuts with dropped blocks, %d different states",
		c.job.Mount, prefixes, writes, dropped, len(c.states))
	for _, outcome := range slices.Sorted(maps.Keys(c.outcomes)) {
		t.Logf("%5d %s", c.outcomes[outcome], outcome)
		if example, ok := c.examples.Load(outcome); ok {
			t.Logf("      such as: %v", example)
		}
	}
	return writes, dropped
}

// checkCut runs the path's checks, unless another cut had the same files and the same marks.
func (c *recording) checkCut(t *testing.T, cut writelog.Cut) error {
	for i, check := range c.path.checks {
		s := &scene{
			recording: c, t: t, ctx: t.Context(), past: c.marks.before(cut.After),
			lied: c.job.Fault == dropWrites, scratch: must(os.MkdirTemp(c.memory, "")),
		}
		known := false
		err := s.withDisk(cut, func() error {
			if i == 0 {
				files, err := digestTree(s.disk)
				if known = c.noteState(fmt.Sprint(files, len(s.past))); known || err != nil {
					return err
				}
			}
			outcome, err := check(s)
			c.noteOutcome(outcome)
			return err
		})
		if err = errors.Join(err, os.RemoveAll(s.scratch)); known || err != nil {
			return err
		}
	}
	return nil
}

func (c *recording) noteState(state string) (known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known, c.states[state] = c.states[state], true
	return known
}

func (c *recording) noteOutcome(outcome string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if outcome != "" {
		c.outcomes[outcome]++
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
