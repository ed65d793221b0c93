package changelog

import (
	"fmt"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// order checks that a segment's records are whole and in order. The encoder and the decoder apply it alike.
type order struct {
	header Header
	at     object.Revision // of the last event; First-1 before the first
	sub    int64
	events int64
}

func newOrder(h Header) order { return order{header: h, at: h.First - 1, sub: -1} }

// checkRecord checks the next record.
func (o *order) checkRecord(r *Record) error {
	switch r.Kind {
	case KindEvent:
		return o.checkEvent(&r.Event)
	case KindTime:
		if r.Time.Revision != o.at {
			return fmt.Errorf("time mark for revision %d after an event of %d", r.Time.Revision, o.at)
		}
	case KindProof:
		if p := r.Proof; p.Revision > o.at || p.CompactRevision > p.Revision || p.Revision < 1 ||
			p.CompactRevision < 0 {
			return fmt.Errorf("proof for revision %d compacted at %d, after an event of %d", p.Revision,
				p.CompactRevision, o.at)
		}
	}
	return nil
}

func (o *order) checkEvent(ev *revision.Record) error {
	main, sub := ev.Revision, ev.Sub
	if (main != o.at || sub != o.sub+1 || o.events == 0) && (main != o.at+1 || sub != 0) {
		return fmt.Errorf("event %d/%d after %d/%d", main, sub, o.at, o.sub)
	}
	kv, err := revision.ParseKeyValue(ev.Value)
	switch {
	case err != nil:
		return fmt.Errorf("event %d/%d: %w", main, sub, err)
	case len(kv.Key) == 0:
		return fmt.Errorf("event %d/%d: no key", main, sub)
	case ev.Tombstone && len(ev.Value) != revision.TombstoneLen(kv.Key):
		return fmt.Errorf("event %d/%d: a tombstone that holds more than a key", main, sub)
	case !ev.Tombstone && (kv.ModRevision != int64(main) || kv.CreateRevision < 1 ||
		kv.CreateRevision > int64(main) || kv.Version < 1):
		return fmt.Errorf("event %d/%d: its record has revision %d, created at %d, version %d", main, sub,
			kv.ModRevision, kv.CreateRevision, kv.Version)
	}
	o.at, o.sub = main, sub
	o.events++
	if main > o.header.Last || o.events > o.header.Events {
		return fmt.Errorf("event %d/%d: beyond the end in the header", main, sub)
	}
	return nil
}

// checkEnd checks that everything came that the header announces.
func (o *order) checkEnd() error {
	if o.at != o.header.Last || o.events != o.header.Events {
		return fmt.Errorf("it ends at revision %d with %d events, its header says %d and %d", o.at, o.events,
			o.header.Last, o.header.Events)
	}
	return nil
}
