package changelog

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
)

// FuzzDecoder: decoding ends without a panic for any content, and accepted content encodes to the same bytes.
func FuzzDecoder(f *testing.F) {
	for seed := range uint64(4) {
		var b bytes.Buffer
		if err := randomSample(rand.New(rand.NewPCG(seed, 1)), int(1+seed*3)).encode(&b); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeBuffered(bytes.NewReader(b), bufferFor(0)) // the smallest is refilled most often
		size := 0
		for i := range s.records {
			size += len(s.records[i].Event.Value)
		}
		if size > len(b) {
			t.Fatalf("%d bytes of values in a content of %d", size, len(b))
		}
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := s.encode(&again); err != nil {
			t.Fatalf("what was accepted cannot be written: %v", err)
		}
		if d, err := decodeAll(&again); err != nil || !cmp.Equal(d, s, cmp.AllowUnexported(sample{})) {
			t.Fatalf("what was accepted is not read back (%v)", err)
		}
	})
}

// FuzzUnseal: unsealing ends without a panic for any bytes.
func FuzzUnseal(f *testing.F) {
	for seed := range uint64(3) {
		f.Add(randomSample(rand.New(rand.NewPCG(seed, 1)), int(1+seed*3)).sealed(f))
	}
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = unseal(b) })
}

// FuzzSegmentKey: an accepted name equals the one that is built from its parts.
func FuzzSegmentKey(f *testing.F) {
	t := object.Timeline{Cluster: 0xcdf818194e3a8c32, Cut: 1}
	id := object.SnapshotID("01J8ZQ4T6M0000000000000000")
	f.Add(object.SegmentKey(t, 1, 2, id, true))
	f.Add(object.SegmentKey(t, 1, 1<<62, id, false))
	f.Fuzz(func(t *testing.T, key string) {
		s, err := object.ParseSegmentKey(key)
		if err == nil && object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, s.Encrypted) != key {
			t.Fatalf("%q was accepted as %+v", key, s)
		}
	})
}
