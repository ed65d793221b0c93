package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
)

const (
	indexedKeys     = 40 // in the snapshot, whose revision is one more
	indexedSegments = 90 // on each timeline
)

// An indexedLog is a random history that two hosts have recorded, encrypted and signed. Its indexes are not
// stored yet.
type indexedLog struct {
	*rig
	t       *testing.T
	random  *rand.Rand
	hosts   [2]*repo.Repo
	now     time.Time
	indexes []builtBy
	last    map[object.Timeline]object.Revision
	// downloads counts the segments that rig.repo has read.
	downloads atomic.Int64
}

type builtBy struct {
	*changelog.BuiltIndex
	host *repo.Repo
}

func indexedKey(i int) []byte { return fmt.Appendf(nil, "/registry/pods/default/pod-%04d", i) }

// newIndexedLog begins each timeline at the same snapshot, as a restore does. One in mishaps segments has a
// hand-over, a gap, a fork or a lost write; 0 means none.
func newIndexedLog(t *testing.T, seed uint64, timelines uint32, mishaps int) *indexedLog {
	t.Helper()
	l := &indexedLog{
		rig: newRig(t), t: t, random: rand.New(rand.NewPCG(seed, 0)), now: time.Now().Add(-100 * time.Hour),
		last: map[object.Timeline]object.Revision{},
	}
	a, b := repotest.NewHost(t, "a"), repotest.NewHost(t, "b")
	l.hosts = [2]*repo.Repo{l.open(t).Trusting(a.Policy(b)), l.open(t).Trusting(b.Policy(a))}
	counting := storetest.WithHooks(l.st, storetest.Hooks{
		Before: func(_ context.Context, op, key string) error {
			if op == "get" && strings.Contains(key, ".chg.") {
				l.downloads.Add(1)
			}
			return nil
		},
	})
	l.repo = must(repo.Open(t.Context(), counting, "main")).Trusting(a.Policy(b))
	content, info := snapshotFile(t, indexedKeys)
	for cut := range timelines {
		m, data := l.sealed(t, content, info, l.now, true)
		m.Timeline.Cut += cut
		m.Object.Key = object.DataKey(m.Timeline, info.Revision, m.ID, true)
		l.put(t, m, data)
		l.record(m.Timeline, mishaps)
	}
	return l
}

func (l *indexedLog) record(line object.Timeline, mishaps int) {
	live, host, at := map[int]revision.KeyValue{}, 0, object.Revision(indexedKeys+1)
	for i := range indexedKeys {
		live[i] = revision.KeyValue{Key: indexedKey(i), CreateRevision: int64(i + 2), Version: 1}
	}
	var builder changelog.IndexBuilder
	var previous []revision.Record
	for i := range indexedSegments {
		var events []revision.Record
		for range 1 + l.random.IntN(3) {
			at++
			events = append(events, l.change(live, at)...)
		}
		isStored := true
		if mishaps > 0 && i > 0 && l.random.IntN(mishaps) == 0 {
			switch l.random.IntN(6) {
			case 0:
				isStored = false
			case 1: // etcd loses a key, as on a disk that was rolled back
				delete(live, 0)
			case 2: // another history has the same revisions
				l.store(line, l.change(map[int]revision.KeyValue{}, at), &changelog.IndexBuilder{}, 1-host)
			default:
				l.keep(builder.Close(), host)
				events, host = append(previous, events...), 1-host
			}
		}
		if previous = events; isStored {
			l.store(line, events, &builder, host)
		}
		if i%30 == 29 {
			l.keep(builder.Close(), host)
		}
	}
	l.last[line] = at
}

// change makes one revision. Low keys change often.
func (l *indexedLog) change(live map[int]revision.KeyValue, at object.Revision) (events []revision.Record) {
	for sub, i := int64(0), -1; sub == 0 || l.random.IntN(4) == 0; sub++ {
		i += 1 + l.random.IntN(1+l.random.IntN(1+l.random.IntN(2*indexedKeys)))
		kv, exists := live[i]
		ev := revision.Record{Revision: at, Sub: sub, Tombstone: exists && l.random.IntN(5) == 0}
		if !exists {
			kv = revision.KeyValue{Key: indexedKey(i), CreateRevision: int64(at)}
		}
		kv.ModRevision, kv.Version, kv.Value = int64(at), kv.Version+1, fmt.Append(nil, l.random.Int())
		if live[i], ev.Value = kv, changestest.Marshal(kv); ev.Tombstone {
			delete(live, i)
			ev.Value = revision.AppendTombstone(nil, kv.Key)
		}
		events = append(events, ev)
	}
	return events
}

// store stores a segment with time marks at random places, and possibly none.
func (l *indexedLog) store(line object.Timeline, events []revision.Record,
	b *changelog.IndexBuilder, host int,
) {
	h := changelog.Header{
		ClusterID: line.Cluster, Timeline: line, Host: "h", Steward: "test", EtcdVersion: "3.7.3", Created: l.now,
		First: events[0].Revision, Last: events[len(events)-1].Revision, Events: int64(len(events)),
	}
	var data bytes.Buffer
	w := must(changelog.NewSealWriter(&data, []age.Recipient{l.id.Recipient()}))
	enc := must(changelog.NewEncoder(w, h))
	b.Begin(line)
	var err error
	add := func(r changelog.Record) {
		b.Add(&r)
		err = errors.Join(err, enc.Add(&r))
	}
	mark := func(r object.Revision) {
		if l.now = l.now.Add(time.Second); l.random.IntN(2) == 0 {
			add(changelog.Record{
				Kind: changelog.KindTime, Time: changelog.TimeMark{Revision: r, Time: l.now},
			})
		}
	}
	for _, ev := range events {
		if ev.Sub == 0 {
			mark(ev.Revision - 1)
		}
		add(changelog.Record{Kind: changelog.KindEvent, Event: ev})
	}
	mark(h.Last)
	err = errors.Join(err, enc.Close(), w.Close())
	source := repotest.Source(data.Bytes())
	s := object.Segment{
		Timeline: line, First: h.First, Last: h.Last, ID: object.NewSnapshotID(l.now),
		Encrypted: true, Size: source.Size,
	}
	s.Key = object.SegmentKey(line, s.First, s.Last, s.ID, true)
	if err := errors.Join(err, l.hosts[host].PutSegment(l.t.Context(), s, source)); err != nil {
		l.t.Fatal(err)
	}
	l.keep(b.End(s, source.SHA256), host)
}

func (l *indexedLog) keep(x *changelog.BuiltIndex, host int) {
	if x != nil {
		l.indexes = append(l.indexes, builtBy{x, l.hosts[host]})
	}
}

func (l *indexedLog) storeIndexes(all ...builtBy) {
	for _, x := range all {
		if err := x.Store(l.t.Context(), x.host, []age.Recipient{l.id.Recipient()}); err != nil {
			l.t.Fatal(err)
		}
	}
}

func (l *indexedLog) storedIndexes() []object.Segment {
	return must(changelog.ListIndexes(l.t.Context(), l.repo, object.Timeline{Cluster: testCluster, Cut: 1}))
}
