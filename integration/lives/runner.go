package lives

import (
	_ "embed" // for the written lives
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

//go:embed written.txt
var written string

// shrinkTime bounds the search for a shorter life.
const shrinkTime = 20 * time.Minute

// A Runner plays lives as subtests.
type Runner struct {
	// WithSite calls play with a new site for a life.
	WithSite func(t *testing.T, l Life, play func(Site))
	// Real says that the site runs the programs. Such lives mostly wait, so they are played in parallel.
	Real bool

	failures atomic.Uint64
	mu       sync.Mutex
	happened map[string]int // by the kind of event
}

// PlayWritten plays the lives of written.txt, or else the one in STEWARD_LIFE.
func (r *Runner) PlayWritten(t *testing.T) {
	sections := strings.Split(written, "\n== ")[1:]
	if text := os.Getenv("STEWARD_LIFE"); text != "" {
		sections = []string{"replay\n" + text}
	}
	for _, section := range sections {
		heading, text, _ := strings.Cut(section, "\n")
		name, isVariation := strings.CutSuffix(heading, " (variation)")
		l, err := Parse(text)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		needsReal := l.Has("programs") || l.Has("network")
		leftToSoak := isVariation && !needsReal && !lab.Soaking()
		if r.Real && !leftToSoak || !r.Real && !needsReal {
			r.Play(t, name, l)
		}
	}
}

// PlayRandom plays the seeds from 1 to fixed. The soak plays new ones instead, and so does STEWARD_LIVES,
// which is their number.
func (r *Runner) PlayRandom(t *testing.T, generate func(uint64, Range) Life, fixed, soak uint64) {
	t.Cleanup(func() { t.Logf("events: %v", r.happened) })
	first, n, kinds := uint64(1), fixed, Range{Days: !r.Real, Races: !r.Real}
	if lab.Soaking() || os.Getenv("STEWARD_LIVES") != "" {
		first, n = lab.Seed(t), numberFromEnv(t, "STEWARD_LIVES", soak)
		kinds.Races, kinds.Versions = true, r.Real && lab.Soaking()
	}
	for i := range n {
		r.Play(t, fmt.Sprint(first+i), generate(first+i, kinds))
	}
}

func numberFromEnv(t *testing.T, name string, unset uint64) uint64 {
	if os.Getenv(name) == "" {
		return unset
	}
	n, err := strconv.ParseUint(os.Getenv(name), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

func (r *Runner) count(kinds []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.happened == nil {
		r.happened = map[string]int{}
	}
	for _, kind := range kinds {
		r.happened[kind]++
	}
}

// Play plays one life.
func (r *Runner) Play(t *testing.T, name string, l Life) {
	t.Run(name, func(t *testing.T) {
		if r.Real {
			t.Parallel()
		}
		var trace strings.Builder
		defer func() {
			if t.Failed() || os.Getenv("STEWARD_LIFE") != "" {
				t.Logf("trace:\n%s", &trace)
			}
		}()
		v := r.play(t, l, &trace)
		if v == nil {
			return
		}
		t.Errorf("violated: %s: %s\nSTEWARD_LIFE='%v'", v.Invariant, v.Text, v.Played)
		// An expectation also fails without the events that lead to it.
		if v.Invariant != Expected && r.failures.Add(1) <= numberFromEnv(t, "STEWARD_SHRINK", 0) {
			v = r.shrink(t, v)
			t.Errorf("shrunk: %s\nSTEWARD_LIFE='%v'", v.Text, v.Played)
		}
	})
}

func (r *Runner) play(t *testing.T, l Life, trace *strings.Builder) (v *Violation) {
	r.WithSite(t, l, func(s Site) {
		began := time.Now()
		p := play(l, s, func(format string, args ...any) {
			fmt.Fprintf(trace, "%v %s\n", time.Since(began).Round(time.Second/10), fmt.Sprintf(format, args...))
		})
		v = p.violation
		r.count(p.happened)
	})
	return v
}

// shrink returns the violation of the same invariant in a shorter life.
func (r *Runner) shrink(t *testing.T, v *Violation) *Violation {
	l, began := v.Played, time.Now()
	if v.Invariant == Exact { // a check of a shorter life samples other points
		l = append(l[:len(l):len(l)], Event{Verb: "sweep"})
	}
	Shrink(l, func(shorter Life) (fails bool) {
		if time.Since(began) > shrinkTime {
			return false
		}
		t.Run("shorter", func(t *testing.T) {
			again := r.play(t, shorter, new(strings.Builder))
			fails = again != nil && again.Invariant == v.Invariant
			if fails {
				v = again
			}
		})
		return fails
	})
	return v
}
