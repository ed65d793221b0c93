package changelog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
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
