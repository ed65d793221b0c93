package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"
)

// A scheduler makes a run depend on its seed alone. Every request and every pause of the simulation blocks in
// await. Once all goroutines are blocked, the scheduler gives each new call a time, and releases one call.
//
// The released goroutine is the only one that runs. It may use the random numbers and change the world until
// it wakes another goroutine or returns to the product's code.
type scheduler struct {
	random  *rand.Rand
	began   time.Time
	arrival chan struct{}
	queue   []*call // by due time
	trace   []string
	latency time.Duration // the longest that a message takes

	mu      sync.Mutex
	arrived []*call
	notes   []note
}

type call struct {
	who, what   string
	stack       [24]uintptr // orders equal requests of one process
	least, most time.Duration
	network     bool // it takes least and the latency
	due         time.Time
	release     chan struct{}
	gone        bool // its caller no longer waits; guarded by mu
}

type note struct{ who, text string }

var errKilled = errors.New("the process was killed")

func newScheduler(seed uint64) *scheduler {
	return &scheduler{
		random: rand.New(rand.NewPCG(seed, 1)), began: time.Now(), arrival: make(chan struct{}, 1),
	}
}

// await blocks for a random time between two bounds. It returns an error if ctx ends or dead is closed first.
func (s *scheduler) await(ctx context.Context, dead <-chan struct{}, c *call) error {
	c.release = make(chan struct{})
	runtime.Callers(2, c.stack[:])
	s.mu.Lock()
	s.arrived = append(s.arrived, c)
	s.mu.Unlock()
	select {
	case s.arrival <- struct{}{}:
	default:
	}
	err := errKilled
	select {
	case <-c.release:
		return nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-dead:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.gone = true
	return err
}

// pause is await for the simulation's own actors. It reports whether ctx is still alive.
func (s *scheduler) pause(ctx context.Context, who string, least, most time.Duration) bool {
	return s.await(ctx, nil, &call{who: who, least: least, most: most}) == nil
}

// notef adds a line to the trace. Any goroutine may call it.
func (s *scheduler) notef(who, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notes = append(s.notes, note{who, s.line(who, fmt.Sprintf(format, args...))})
}

func (s *scheduler) line(who, what string) string {
	return time.Since(s.began).String() + " " + who + ": " + what
}

// run releases calls until done is closed.
func (s *scheduler) run(done <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		synctest.Wait()
		s.admitCalls()
		timer.Stop()
		if len(s.queue) > 0 {
			c := s.queue[0]
			if wait := time.Until(c.due); wait > 0 {
				timer.Reset(wait)
			} else {
				if s.queue = s.queue[1:]; c.what != "" {
					s.trace = append(s.trace, s.line(c.who, c.what))
				}
				close(c.release)
				continue
			}
		}
		select {
		case <-timer.C:
		case <-s.arrival:
		case <-done:
			s.admitCalls()
			return
		}
	}
}

// admitCalls takes over new calls and notes, in an order that does not depend on which goroutine was faster.
func (s *scheduler) admitCalls() {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.arrival:
	default:
	}
	slices.SortStableFunc(s.notes, func(a, b note) int { return strings.Compare(a.who, b.who) })
	for _, n := range s.notes {
		s.trace = append(s.trace, n.text)
	}
	gone := func(c *call) bool { return c.gone }
	s.queue, s.arrived = slices.DeleteFunc(s.queue, gone), slices.DeleteFunc(s.arrived, gone)
	slices.SortFunc(s.arrived, func(a, b *call) int {
		return cmp.Or(strings.Compare(a.who, b.who), strings.Compare(a.what, b.what),
			slices.Compare(a.stack[:], b.stack[:]))
	})
	for _, c := range s.arrived {
		if c.network {
			c.most = c.least + s.latency
		}
		c.due = time.Now().Add(s.between(c.least, c.most))
	}
	s.queue = append(s.queue, s.arrived...)
	slices.SortStableFunc(s.queue, func(a, b *call) int { return a.due.Compare(b.due) })
	s.notes, s.arrived = s.notes[:0], s.arrived[:0]
}

// between returns a random duration. Its nanoseconds keep the product's timers from firing together.
func (s *scheduler) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.random.Int64N(int64(most-least)+1))
}

func (s *scheduler) chance(p float64) bool { return s.random.Float64() < p }

func oneOf[T any](s *scheduler, all ...T) T { return all[s.random.IntN(len(all))] }
