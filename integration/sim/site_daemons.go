package sim

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lives"
)

// snapshotEvery is stewardd's default. Hours pass only while no daemon runs, so one is due at a start.
const snapshotEvery = 6 * time.Hour

// A master runs the part of stewardd that writes backups: a recorder, and the snapshots that are due.
type master struct {
	*host
	signer *trust.Signer
	stop   func() // nil while no daemon runs

	process  atomic.Pointer[process]
	recorder atomic.Pointer[recorder.Recorder]
	demands  atomic.Int64
}

func newSigner() *trust.Signer {
	seed := make([]byte, ed25519.SeedSize)
	must(rand.Read(seed))
	return trust.NewSigner(ed25519.NewKeyFromSeed(seed))
}

// policyOf returns the trust of a machine. Without pins, a person passes the masters' keys to a restore.
func (s *site) policyOf(name string, own *trust.Signer, caretaker bool) *trust.Policy {
	ring := new(trust.Ring)
	ring.AddOwn(trust.Pin{Host: name, Key: own.Key()})
	for _, pin := range s.pins {
		ring.Add(pin, trust.Host)
	}
	if s.pins == nil && !caretaker {
		for _, pin := range s.keys {
			ring.AddMore(pin)
		}
	}
	signer := func() (*trust.Signer, error) { return own, nil }
	return &trust.Policy{Ring: ring, Caretaker: caretaker, Signer: signer}
}

func (s *site) Pin() {
	if !s.life.Has("unpinned") {
		s.pins = slices.Clone(s.keys)
	}
}

func (s *site) LoseState(i int, withKey bool) {
	m := s.masters[i]
	check(os.RemoveAll(filepath.Join(s.w.Dir, m.name)))
	if withKey {
		m.signer = newSigner()
		s.keys = append(s.keys, trust.Pin{Host: m.name, Key: m.signer.Key()})
	}
}

func (s *site) Start(i int) {
	m := s.masters[i]
	m.demands.Store(0)
	m.stop = background(s.ctx, func(ctx context.Context) {
		s.w.runProcess(ctx, m.host, m.name, func(ctx context.Context, p *process) {
			m.process.Store(p)
			p.repo.Trusting(s.policyOf(m.name, m.signer, true))
			defer background(ctx, func(ctx context.Context) { s.takeSnapshots(ctx, m, p) })()
			s.recordChanges(ctx, m, p)
		})
	})
	s.yield()
}

func (s *site) Stop(i int, kill bool) {
	m := s.masters[i]
	if kill {
		m.process.Load().kill()
	}
	m.stop()
	m.stop = nil
	s.yield()
}

func (s *site) Reload() {
	for i, m := range s.masters {
		if m.stop != nil {
			s.Stop(i, false)
			demands := m.demands.Load() // they survive a reload
			s.Start(i)
			m.demands.Add(demands)
		}
	}
}

func (s *site) recordChanges(ctx context.Context, m *master, p *process) {
	o := recorder.Options{
		Cluster: p.cluster(), Recipients: s.recipients, SpoolDir: p.dir, SnapshotDir: s.w.Spool,
		Host: m.name, Log: p.log, Flush: 2 * time.Second, Progress: 2 * time.Second,
		MarkEvery: 12 * time.Second, TurnTTL: 12 * time.Second,
		Signal: func(signal recorder.Signal) {
			if signal.NeedFull {
				m.demands.Add(1)
			}
		},
	}
	st := s.w.bucket.Client(p.carry)
	for again := true; again; again = s.w.pause(ctx, m.name+" recorder", time.Second, 10*time.Second) {
		o.Repo = must(repo.OpenLater(st, clusterName)).Trusting(p.repo.Trust())
		r := must(recorder.New(o))
		m.recorder.Store(r)
		p.report("recording", r.Run(ctx))
	}
}

func (s *site) takeSnapshots(ctx context.Context, m *master, p *process) {
	o, due := s.createOptions(p, p.repo), true
	for pause := time.Second; s.w.pause(ctx, m.name, pause, 2*pause); {
		due = due && !hasRecentBackup(ctx, p.repo)
		n := m.demands.Load()
		pause = time.Second
		if n == 0 && !due {
			continue
		}
		_, err := backup.Create(ctx, o)
		p.report("snapshot", err)
		if err != nil {
			pause = 10 * time.Second
			continue
		}
		m.demands.Add(-n)
	}
}

func hasRecentBackup(ctx context.Context, r *repo.Repo) bool {
	c, err := repo.BackupCatalog(ctx, r)
	isRecent := func(e repo.Entry) bool { return time.Since(e.Time()) < snapshotEvery }
	return err == nil && slices.ContainsFunc(c.Backups(), isRecent)
}

func (s *site) createOptions(p *process, r *repo.Repo) backup.CreateOptions {
	return backup.CreateOptions{
		Repo: r, Cluster: p.cluster(), Host: p.host.name,
		Spool: snapshot.SpoolOptions{Dir: s.w.Spool, Recipients: s.recipients},
	}
}

func (s *site) Recorded(rev int64, after time.Time) bool {
	return slices.ContainsFunc(s.masters, func(m *master) bool {
		if m.stop == nil || m.demands.Load() > 0 {
			return false
		}
		r := m.recorder.Load().Status()
		return r.State == recorder.Recording && int64(r.Through) == rev && r.ThroughTime.After(after)
	})
}

func (s *site) Spooled(rev int64) bool {
	r := s.masters[0].recorder.Load()
	return r != nil && int64(r.Status().Received) == rev && r.Status().Waiting > 0
}

func (s *site) lacksSnapshot(r recorder.Status) bool {
	stored, _ := s.openRepo(s.w.bucket, lives.Master, true)
	isOwn := func(e repo.Entry) bool { return e.Timeline == r.Timeline }
	return r.State == recorder.Recording && !slices.ContainsFunc(must(stored.Catalog(s.ctx)).Backups(), isOwn)
}

// daemonAlarms stands in for the findings that only stewardd has.
func (s *site) daemonAlarms() (all []lives.Alarm) {
	runs := false
	for _, m := range s.masters {
		runs = runs || m.stop != nil
		_, unpinned := s.policyOf(m.name, m.signer, true).IgnoredElsewhere()
		if unpinned {
			all = append(all, lives.Alarm{Kind: "signature", Text: m.name + " is not pinned"})
		}
		if m.stop != nil && s.lacksSnapshot(m.recorder.Load().Status()) {
			all = append(all, lives.Alarm{
				Kind: "readyz", Text: "no snapshot leads to the log", Commands: []string{"steward backup create"},
			})
		}
	}
	if runs && !s.Recorded(int64(s.w.etcd.newest()), time.Now().Add(-time.Minute)) {
		all = append(all, lives.Alarm{Kind: "readyz", Text: "no daemon has caught up"})
	}
	return all
}
