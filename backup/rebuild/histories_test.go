package rebuild_test

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/query"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/revision"
)

// possible reports whether one etcd could have made all changes.
func possible(all []change) bool {
	state := map[string]revision.KeyValue{}
	for _, c := range all {
		old, exists := state[c.key]
		kv, _ := revision.ParseKeyValue(c.value)
		switch {
		case c.tombstone && exists:
			delete(state, c.key)
		case c.tombstone, kv.Version != old.Version+1, exists && kv.CreateRevision != old.CreateRevision:
			return false
		default:
			state[c.key] = kv
		}
	}
	return true
}

// TestTwoHistories forks a history, and continues one side with the log of the other. Every reader refuses
// that exactly if no etcd could have made it.
func TestTwoHistories(t *testing.T) {
	rng := newRand(t)
	for round := range 60 {
		lost := newHistory()
		lost.random(rng, 30)
		live := &history{slices.Clone(lost.changes), maps.Clone(lost.kv), lost.rev}
		apart := rng.IntN(4)
		lost.random(rng, apart)
		live.random(rng, apart+1+rng.IntN(4))
		log := slices.Concat(lost.changes, live.changes[len(live.until(lost.rev, 0)):])
		base := lost.rev - rng.Int64N(4)
		compact, target := rng.Int64N(base+1), revision.Revision(live.rev)
		segs := []rebuild.Segment{segment("log", base+1, live.rev, content(t, log, base+1, live.rev))}

		got := map[string]error{}
		o := rebuild.Options{Path: lost.file(t, base, compact), Target: target, Segments: segs}
		f := open(t, o.Path)
		got["Get"] = nil
		for _, err := range query.Get(t.Context(), query.Point{File: f, Segments: segs, Revision: target},
			query.Prefix("another")) {
			got["Get"] = err
		}
		f.Close()
		_, got["To"] = rebuild.To(t.Context(), o)
		o.From = &rebuild.Checkpoint{Snapshot: revision.Revision(base), Revision: revision.Revision(base)}
		o.Path = lost.file(t, base, compact)
		_, got["Advance"] = rebuild.Advance(t.Context(), o)
		for reader, err := range got {
			sound := possible(log)
			if sound != (err == nil) || !sound && !errors.Is(err, damage.ErrContradiction) {
				t.Errorf("round %d: %s returns %v for a history that is possible: %v", round, reader, err, sound)
			}
		}
	}
}

// TestLeasesOfKeys: wherever a recorder has put a list of leases, those of the restored keys exist.
func TestLeasesOfKeys(t *testing.T) {
	rng := newRand(t)
	var have []dbfile.Lease
	for id := range int64(5) {
		have = append(have, dbfile.Lease{ID: id + 1, TTL: 600})
	}
	for range 20 {
		h := newHistory()
		h.random(rng, 30)
		want, target := map[int64]int64{}, h.rev
		for _, kv := range h.kv {
			want[kv.Lease] = 600
		}
		delete(want, 0)
		h.random(rng, 5)
		base := target + (2+rng.Int64N(3))*(2*rng.Int64N(2)-1)
		path := h.file(t, base, 10, have...)
		_, err := rebuild.To(t.Context(), rebuild.Options{
			Path: path, Target: revision.Revision(target),
			Segments: []rebuild.Segment{h.segment(t, 20, h.rev, leasesSeen(target-1, true))},
		})
		if got := leasesOf(t, path); err != nil || !maps.Equal(got, want) {
			t.Fatalf("from revision %d to %d: leases %v, want %v; %v", base, target, got, want, err)
		}
	}
}
