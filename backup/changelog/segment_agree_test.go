package changelog

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// cut is the part of a sample from one revision to another, as another recorder would have written it.
func (s sample) cut(first, last object.Revision) sample {
	out := sample{header: s.header}
	out.header.First, out.header.Last, out.header.Events, out.header.Host = first, last, 0, "other"
	for _, r := range s.records {
		if r.Kind != KindEvent {
			continue
		}
		if main := r.Event.Revision; main >= first && main <= last {
			out.records = append(out.records, r)
			out.header.Events++
			if main%3 == 0 {
				out.records = append(out.records, Record{Kind: KindTime, Time: TimeMark{
					Revision: main,
					Time:     time.Unix(1, 0),
				}})
			}
		}
	}
	return out
}

func (s sample) decoder(t *testing.T) *Decoder {
	t.Helper()
	var b bytes.Buffer
	if err := s.encode(&b); err != nil {
		t.Fatal(err)
	}
	d, err := NewDecoder(&b, readSize)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestAgree: overlapping segments of one history agree whatever their other records; another history is
// detected at its first revision.
func TestAgree(t *testing.T) {
	rng := newRand(t)
	for range 30 {
		s := randomSample(rng, 30)
		f := s.header.First
		a, b := s.cut(f, f+object.Revision(10+rng.IntN(20))), s.cut(f+object.Revision(rng.IntN(20)), f+29)
		if err := Agree(a.decoder(t), b.decoder(t)); err != nil {
			t.Fatal(err)
		}
		if a.header.Last < b.header.First {
			continue
		}
		// One event of the overlap is another one.
		var common []int
		for i, r := range b.records {
			if r.Kind == KindEvent {
				if main := r.Event.Revision; main <= a.header.Last {
					common = append(common, i)
				}
			}
		}
		i := common[rng.IntN(len(common))]
		b.records[i].Event.Tombstone = true
		b.records[i].Event.Value = revision.AppendTombstone(nil, []byte("another"))
		if err := Agree(a.decoder(t), b.decoder(t)); !errors.Is(err, ErrDisagree) {
			t.Fatalf("got %v, want ErrDisagree", err)
		}
	}
}
