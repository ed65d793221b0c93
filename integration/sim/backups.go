package sim

import (
	"context"
	"sync"
	"time"
)

// settleMax is how long the daemons may take to recover once faults end: a slow request, the expiry of a dead
// recorder's lease, a reconnection and a snapshot.
const settleMax = 2 * time.Minute

// runBackups alternates shifts, in which daemons run, with absences of up to hours, in which backups age.
func (w *world) runBackups(ctx context.Context) {
	w.etcd.write(3)
	for left := 1 + w.random.IntN(3); left > 0; left-- {
		w.runShift(ctx, w.chance(0.2))
		w.runAbsence(ctx)
	}
	w.runShift(ctx, true)
	w.backups.checkEnd(ctx)
}

func (w *world) runAbsence(ctx context.Context) {
	for range w.random.IntN(3) {
		w.pause(ctx, "world", time.Second, 30*time.Minute)
		if w.chance(0.15) { // only some of these lead to a catch-up
			w.etcd.write(oneOf(w.scheduler, 2500, 4500))
		}
		w.etcd.write(oneOf(w.scheduler, 1, 10, 50))
		if w.chance(0.4) {
			w.etcd.compactRecent()
		}
	}
	w.pause(ctx, "world", time.Second, 2*time.Hour)
}

// A shift is a time in which every host runs a daemon, and restarts it after a crash.
type shift struct {
	w    *world
	jobs []job

	mu      sync.Mutex
	running map[*host]*process
}

// runShift runs the daemons through a storm. With settle, a calm follows, after which no revision may be
// missing for longer than the flush interval. Then one daemon after the other is stopped or killed.
func (w *world) runShift(ctx context.Context, settle bool) {
	s := &shift{w: w, running: map[*host]*process{}}
	for range 2 + w.random.IntN(3) {
		s.jobs = append(s.jobs, oneOf(w.scheduler, snapshotJob, compactJob, pruneJob, pruneJob))
	}
	endStorm, stopWrites := w.storm(ctx), background(ctx, w.writeSteadily)
	var stops []func()
	for _, h := range w.hosts {
		stops = append(stops, background(ctx, func(ctx context.Context) { s.supervise(ctx, h) }))
	}
	w.pause(ctx, "world", 30*time.Second, 2*time.Minute)
	if settle {
		endStorm()
		s.jobs = append(s.jobs, pruneJob)
		w.pause(ctx, "world", settleMax, settleMax)
		for range 5 {
			w.pause(ctx, "world", 0, flush/2)
			w.backups.checkFlushed()
		}
	}
	for i, h := range w.hosts {
		w.pause(ctx, "world", 1, time.Second)
		s.mu.Lock()
		if p := s.running[h]; p != nil && w.chance(0.5) {
			p.kill()
		}
		s.mu.Unlock()
		stops[i]()
	}
	w.pause(ctx, "world", 0, 0)
	stopWrites()
	endStorm()
}

func (s *shift) supervise(ctx context.Context, h *host) {
	for s.w.pause(ctx, h.name, time.Second, 10*time.Second) {
		s.w.runProcess(ctx, h, h.name, func(ctx context.Context, p *process) {
			s.setRunning(h, p)
			defer s.setRunning(h, nil)
			(&daemon{process: p, settings: s.w.backups.settings}).run(ctx, &s.jobs)
		})
	}
}

func (s *shift) setRunning(h *host, p *process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[h] = p
}

// writeSteadily is etcd's clients. In a storm, they also compact.
func (w *world) writeSteadily(ctx context.Context) {
	for w.pause(ctx, "clients", 0, 8*time.Second) {
		switch {
		case w.etcd.down:
		case w.stormy && w.chance(0.06):
			w.etcd.compactRecent()
		default:
			w.etcd.write(oneOf(w.scheduler, 1, 1, 2, 5))
		}
	}
}
