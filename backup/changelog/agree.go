package changelog

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// ErrDisagree is returned for two segments with different events for one revision: one of them is not of the
// history that it claims.
var ErrDisagree = errors.New("two segments disagree")

// Agree reads two segments of one timeline to their ends and compares the revisions that both hold. It
// returns ErrDisagree, or the error of a segment that cannot be read.
func Agree(a, b *Decoder) error {
	ha, hb := a.Header(), b.Header()
	if ha.Timeline != hb.Timeline {
		return fmt.Errorf("compare segments of timelines %s and %s", ha.Timeline, hb.Timeline)
	}
	first, last := max(ha.First, hb.First), min(ha.Last, hb.Last)
	for {
		x, err := nextEvent(a, first, last)
		if err != nil {
			return err
		}
		y, err := nextEvent(b, first, last)
		if err != nil {
			return err
		}
		switch {
		case x == nil && y == nil:
			return nil
		case x == nil:
			x = y
		case y != nil && x.Revision == y.Revision && x.Sub == y.Sub && x.Tombstone == y.Tombstone &&
			bytes.Equal(x.Value, y.Value):
			continue
		}
		return fmt.Errorf("%w on revision %d: %d-%d recorded by %s, and %d-%d by %s", ErrDisagree, x.Revision,
			ha.First, ha.Last, ha.Host, hb.First, hb.Last, hb.Host)
	}
}

// nextEvent returns the next event of a range, or nil at the end of the segment.
func nextEvent(d *Decoder, first, last object.Revision) (*revision.Record, error) {
	for {
		rec, err := d.Next()
		if errors.Is(err, io.EOF) {
			return nil, nil //nolint:nilnil // the end is no error here
		}
		if err != nil {
			return nil, err
		}
		if ev := &rec.Event; rec.Kind == KindEvent && ev.Revision >= first && ev.Revision <= last {
			return ev, nil
		}
	}
}
