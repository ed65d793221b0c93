package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// Segment is an open segment of a repository.
type Segment struct {
	*Decoder
	unseal *UnsealReader
	body   io.Closer
}

// OpenSegment streams a segment from the repository's store and decodes it. It returns ErrDamaged if the
// header does not match the segment's name. Close the segment after use.
func OpenSegment(ctx context.Context, r *repo.Repo, s object.Segment, identities []age.Identity) (*Segment,
	error,
) {
	body, err := r.SegmentData(ctx, s)
	if err != nil {
		return nil, err
	}
	seg, err := NewSegment(body, s, identities)
	if err != nil {
		return nil, fmt.Errorf("open segment %s: %w", s.Key, errors.Join(err, body.Close()))
	}
	return seg, nil
}

// NewSegment decodes a segment from its stored bytes. Close closes body.
func NewSegment(body io.ReadCloser, s object.Segment, identities []age.Identity) (*Segment, error) {
	buffer := bufferFor(s.Size)
	unseal, err := newUnsealReader(body, s.Encrypted, identities, min(buffer, streamBuffer))
	if err != nil {
		return nil, err
	}
	dec, err := NewDecoder(unseal, buffer)
	if err == nil {
		h := dec.header
		belongs := h.Timeline == s.Timeline || object.IsForkOf(h.Timeline, s.Timeline)
		if !belongs || h.First != s.First || h.Last != s.Last {
			err = damaged("it is named revisions %d to %d of %s, its header says %d to %d of %s", s.First,
				s.Last, s.Timeline, h.First, h.Last, h.Timeline)
		}
	}
	if err != nil {
		unseal.Close()
		return nil, err
	}
	return &Segment{Decoder: dec, unseal: unseal, body: body}, nil
}

// bufferFor returns the size of the buffer for a segment of so many stored bytes. Most segments are small,
// and full buffers would cost more than decoding them.
func bufferFor(stored int64) int { return 8 * int(min(max(stored, 512), readSize/8)) }

// Close frees the segment's buffers and closes its source.
func (s *Segment) Close() error {
	s.unseal.Close()
	return s.body.Close()
}

// Header is a segment's first record. It repeats what the segment's name says; the two must agree.
type Header struct {
	ClusterID object.ClusterID `json:"cluster_id"`
	Timeline  object.Timeline  `json:"timeline"`
	// First and Last are the first and the last revision. The segment has every revision between them, whole.
	First object.Revision `json:"first"`
	Last  object.Revision `json:"last"`
	// Events is the number of event records.
	Events int64 `json:"events"`
	// EtcdVersion is the version of the member that was watched.
	EtcdVersion string `json:"etcd_version"`
	// Host and Steward are the recorder's host and version.
	Host    string    `json:"host"`
	Steward string    `json:"steward"`
	Created time.Time `json:"created"` // when the segment was closed
}

func (h *Header) validate() error {
	switch {
	case h.Timeline.Cut == 0 || h.Timeline.Cluster != h.ClusterID:
		return fmt.Errorf("header: cluster %s on timeline %s", h.ClusterID, h.Timeline)
	case h.First < 1 || h.Last < h.First:
		return fmt.Errorf("header: revisions %d to %d", h.First, h.Last)
	case h.Events < int64(h.Last-h.First)+1:
		return fmt.Errorf("header: %d events for revisions %d to %d", h.Events, h.First, h.Last)
	}
	return nil
}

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
