package changelog

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
)

var indexedTimeline = object.Timeline{Cluster: 1, Cut: 1}

// addSegment adds one revision that creates some keys of 100 bytes.
func addSegment(b *IndexBuilder, r object.Revision, keys int, at time.Time) (due *BuiltIndex, memory int) {
	b.Begin(indexedTimeline)
	for i := range keys {
		kv := revision.KeyValue{Key: fmt.Appendf(nil, "%50d%50d", r, i), CreateRevision: int64(r), Version: 1}
		b.Add(&Record{
			Kind:  KindEvent,
			Event: revision.Record{Revision: r, Sub: int64(i), Value: changestest.Marshal(kv)},
		})
	}
	memory = b.size()
	s := object.Segment{Timeline: indexedTimeline, First: r, Last: r, ID: object.NewSnapshotID(at)}
	return b.End(s, [32]byte{}), memory
}

func TestIndexDue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name            string
		every           time.Duration
		keys, twentieth int
		want            object.Revision // the last one of the first index
	}{
		{"an hour", time.Minute, 1, 1, 61},
		{"short segments", time.Second, 1, 1, indexMaxSegments},
		{"an idle cluster", time.Hour, 1, 1, indexMinSegments},
		{"many keys", time.Second, 1000, 1000, 30},
		{"one huge transaction", time.Second, 1, 100_000, 19},
	} {
		var b IndexBuilder
		var due *BuiltIndex
		for r, at := object.Revision(1), time.Now(); due == nil; r, at = r+1, at.Add(c.every) {
			keys, memory := c.keys, 0
			if r == 20 {
				keys = c.twentieth
			}
			if due, memory = addSegment(&b, r, keys, at); memory > indexMaxBytes+1000 {
				t.Fatalf("%s: %d bytes", c.name, memory)
			}
		}
		name, err := object.ParseIndexKey(due.Name.Key)
		x, bad := parseIndex(due.content)
		if err != nil || bad != nil || name.First != 1 ||
			name.Last != c.want || len(x.outlines) != int(c.want) {
			t.Errorf("%s: the index %s, want 1 to %d: %v, %v", c.name, due.Name.Key, c.want, err, bad)
		}
	}
}

// FuzzParseIndex: whatever a trusted host stores, an outline has exactly the revisions of its segment.
func FuzzParseIndex(f *testing.F) {
	var b IndexBuilder
	for r := range object.Revision(indexMinSegments) {
		addSegment(&b, r+1, 2, time.Now())
	}
	content := b.Close().content
	f.Add(content)
	f.Add(content[:len(content)-1])
	f.Add(bytes.ReplaceAll(content, []byte{2}, []byte{200}))
	f.Fuzz(func(t *testing.T, content []byte) {
		x, err := parseIndex(content)
		if err != nil {
			return
		}
		for _, o := range x.outlines {
			at := o.first - 1
			err := o.Replay(func(r *Record) error {
				if r.Kind == KindEvent {
					at = r.Event.Revision
				}
				return nil
			})
			if err != nil || at != o.last {
				t.Errorf("it ends at revision %d, want %d: %v", at, o.last, err)
			}
		}
	})
}
