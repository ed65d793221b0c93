package sim

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// A backupModel sees every change of the store, and knows from it which revisions can be restored. It shares
// no logic with the product's catalog, cover and retention.
type backupModel struct {
	settings
	w         *world
	segments  map[string]object.Segment
	manifests map[string]*object.Manifest
	data      map[string]bool
	forks     map[object.Timeline]fork
	logSince  time.Time // since when the store has had segments
	// restorable are the revisions that can be restored now, everRestorable those that could at some time,
	// and everLogged those that a segment has had.
	restorable, everRestorable, everLogged revisions

	mu        sync.Mutex
	signalled revisions // as gaps, by a recorder
}

// revisions is a set.
type revisions []bool

func (s revisions) has(r object.Revision) bool { return int(r) < len(s) && s[r] }

func (s *revisions) add(first, last object.Revision) {
	*s = append(*s, make([]bool, max(0, int(last)+1-len(*s)))...)
	for r := first; r <= last; r++ {
		(*s)[r] = true
	}
}

// lowest returns -1 for an empty set.
func (s revisions) lowest() object.Revision { return object.Revision(slices.Index(s, true)) }

func newBackupModel(w *world) *backupModel {
	return &backupModel{
		settings: drawSettings(w.scheduler), w: w, segments: map[string]object.Segment{},
		manifests: map[string]*object.Manifest{}, data: map[string]bool{},
		forks: map[object.Timeline]fork{},
	}
}

func (m *backupModel) noteSignal(s recorder.Signal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.Kind == recorder.SignalGap {
		m.signalled.add(s.From, s.To)
	}
}

func (m *backupModel) noteWritten(key string, data []byte) {
	var line object.Timeline
	if s, err := object.ParseSegmentKey(key); err == nil {
		if err := m.compareSegment(s, data); err != nil {
			m.w.violated(nothingLost, "segment %s: %v", key, err)
		}
		if object.IsFork(s.Timeline) {
			m.noteFork(s)
			return
		}
		if len(m.segments) == 0 {
			m.logSince = time.Now()
		}
		m.segments[key], line = s, s.Timeline
		m.everLogged.add(s.First, s.Last)
	} else if name, err := object.ParseSnapshotKey(key); err != nil {
		return
	} else if f, isFork := m.forks[name.Timeline]; isFork {
		f.hasSnapshot = name.Manifest
		m.forks[name.Timeline] = f
		return
	} else if line = name.Timeline; !name.Manifest {
		m.data[key] = true
	} else {
		m.manifests[key] = must(object.DecodeManifest(data))
		if db := m.manifests[key].Database; db.HashKV != m.w.etcd.hashAt(db.Revision, db.CompactRevision) {
			m.w.violated(nothingLost, "backup %s has another hash than etcd had", key)
		}
	}
	if line.Cut != 1 {
		m.w.violated(nothingLost, "%s begins a timeline, but the history was never cut", key)
	}
	m.updateRestorable()
}

// A fork is a history that a recorder has set aside.
type fork struct {
	last object.Revision
	// hasBase is set if a snapshot from before the fork, and the change log since, led to its first revision.
	hasBase     bool
	hasSnapshot bool
}

// noteFork accepts a fork only where no member could have told that its changes continue the stored ones.
func (m *backupModel) noteFork(s object.Segment) {
	f, known := m.forks[s.Timeline]
	if !known {
		if m.w.etcd.compact < s.First {
			m.w.violated(nothingLost, "revision %d begins a fork, although etcd still has its history", s.First)
		}
		var logged revisions
		for _, shared := range m.segments {
			if shared.Last < s.First { // a recorder cannot cut a segment
				logged.add(shared.First, shared.Last)
			}
		}
		for _, b := range m.manifests {
			reach := b.Database.Revision
			for reach+1 < s.First && logged.has(reach+1) {
				reach++
			}
			f.hasBase = f.hasBase || reach+1 == s.First
		}
	}
	if !known || s.First == f.last+1 { // its recorder can have missed revisions too
		f.last = s.Last
	}
	m.forks[s.Timeline] = f
}

// noteFull excuses the forks that still wait for their snapshot. A recorder leaves the copy to a person then,
// since later changes may still fit.
func (m *backupModel) noteFull() {
	for t, f := range m.forks {
		f.hasBase = f.hasBase && f.hasSnapshot
		m.forks[t] = f
	}
}

func (m *backupModel) compareSegment(s object.Segment, data []byte) error {
	seg, err := changelog.NewSegment(io.NopCloser(bytes.NewReader(data)), s, m.identities)
	if err != nil {
		return err
	}
	defer func() { _ = seg.Close() }() // it was only read
	var want []revision.Record
	for _, txn := range m.w.etcd.history[s.First : s.Last+1] {
		want = append(want, txn.records...)
	}
	for {
		r, err := seg.Next()
		switch {
		case errors.Is(err, io.EOF) && len(want) == 0:
			return nil
		case err != nil:
			return errors.Join(errors.New("events are missing"), err)
		case r.Kind != changelog.KindEvent:
		case len(want) == 0 || !sameRecord(r.Event, want[0]):
			return errors.New("it has an event that etcd did not have")
		default:
			want = want[1:]
		}
	}
}

func sameRecord(a, b revision.Record) bool {
	return a.Revision == b.Revision && a.Sub == b.Sub && a.Tombstone == b.Tombstone &&
		bytes.Equal(a.Value, b.Value)
}

func (m *backupModel) logged() (all revisions) {
	for _, s := range m.segments {
		all.add(s.First, s.Last)
	}
	return all
}

// updateRestorable applies the definition: a backup gives its own history, and what follows it in the log.
func (m *backupModel) updateRestorable() {
	logged := m.logged()
	m.restorable = nil
	for _, b := range m.manifests {
		if !m.data[b.Object.Key] {
			m.w.violated(keptStays, "a manifest has no data")
			continue
		}
		first, last := max(1, b.Database.CompactRevision), b.Database.Revision
		for logged.has(last + 1) {
			last++
		}
		m.restorable.add(first, last)
		m.everRestorable.add(first, last)
	}
}

// inWindow reports whether a revision was the newest at some time within the window of any moment.
func (m *backupModel) inWindow(r object.Revision) bool {
	return r == m.w.etcd.newest() || time.Since(m.w.etcd.history[r+1].at) < m.policy.AnyMoment
}

// keptHourly reports whether a backup is the newest of one of the last hours that have one.
func (m *backupModel) keptHourly(b *object.Manifest) bool {
	hourOf := func(b *object.Manifest) int64 { return b.ID.Time().Unix() / 3600 }
	later := map[int64]bool{}
	for _, other := range m.manifests {
		if other.ID > b.ID {
			later[hourOf(other)] = true
		}
	}
	return !later[hourOf(b)] && len(later) < m.policy.Hourly
}

// pruneMax is longer than a prune can take: it ends with its shift.
const pruneMax = 5 * time.Minute

// noteDeleted checks that the policy allows what a deletion removes.
func (m *backupModel) noteDeleted(key string) {
	// Without a change log, there is no window. A prune may have listed the store before the log began.
	hasWindow := len(m.segments) > 0 && time.Since(m.logSince) > pruneMax
	if b := m.manifests[key]; b != nil {
		m.w.event("model", "backup removed")
		delete(m.manifests, key)
		newer := 0
		for _, other := range m.manifests {
			if other.ID > b.ID || m.w.wrongClock { // then IDs do not tell the order
				newer++
			}
		}
		if newer < max(2, m.policy.Last) {
			m.w.violated(keptStays, "%s was removed with only %d newer backups (%s)", key, newer, m.policy)
		}
		if !m.w.wrongClock && m.keptHourly(b) {
			m.w.violated(keptStays, "%s was the newest of a recent hour (%s)", key, m.policy)
		}
	} else if _, ok := m.segments[key]; ok {
		m.w.event("model", "segment removed")
	}
	delete(m.segments, key)
	delete(m.data, key)
	before := m.restorable
	m.updateRestorable()
	for r := range object.Revision(len(before)) {
		if !before.has(r) || m.restorable.has(r) {
			continue
		}
		if int(r) == len(before)-1 || hasWindow && m.inWindow(r) {
			m.w.violated(keptStays, "removing %s lost revision %d (%s)", key, r, m.policy)
			return
		}
	}
}
