package repo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// SegmentsOf returns the segments of one timeline, in the order of SortSegments.
func (c *Catalog) SegmentsOf(t object.Timeline) []object.Segment {
	return slices.Clone(object.OnTimeline(c.Segments, t))
}

// WithoutSegments returns a catalog without some segments. It calls drop once for each, and shares the list
// with c if none is dropped.
func (c *Catalog) WithoutSegments(drop func(object.Segment) bool) *Catalog {
	less := *c
	if i := slices.IndexFunc(c.Segments, drop); i >= 0 {
		kept := slices.DeleteFunc(slices.Clone(c.Segments[i+1:]), drop)
		less.Segments = slices.Concat(c.Segments[:i], kept)
	}
	return &less
}

// SegmentData reads a segment's object. The caller closes the reader.
func (r *Repo) SegmentData(ctx context.Context, s object.Segment) (io.ReadCloser, error) {
	id := CachedSegmentID{Store: r.docs.Store.String(), Key: s.Key, Size: s.Size}
	body, err := OpenCachedSegment(ctx, id, func() (io.ReadCloser, error) {
		return r.docs.Store.Get(ctx, s.Key, 0, -1)
	})
	if err != nil {
		return nil, fmt.Errorf("read segment %s: %w", s.Key, err)
	}
	return r.proven(s, body)
}

// PutSegment signs a segment, and stores it exclusively and with the store's Object Lock.
func (r *Repo) PutSegment(ctx context.Context, s object.Segment, src store.Source) error {
	s, err := signSegment(r.docs, s, src.SHA256)
	if err != nil {
		return err
	}
	return r.PutSegmentCopy(ctx, s, src)
}

// PutSegmentCopy is PutSegment without signing: a copy keeps the signature of the original, if it has one.
func (r *Repo) PutSegmentCopy(ctx context.Context, s object.Segment, src store.Source) error {
	_, err := r.docs.Store.Put(ctx, s.Key, src, store.PutOptions{IfAbsent: true, Retain: true})
	if err != nil {
		return fmt.Errorf("put segment %s: %w", s.Key, err)
	}
	return nil
}

// A segment has no manifest, so its signature is in its name: the ID of the signer's key, the SHA-256 of the
// object, and a signature of that hash and of the name without this proof. One listing is enough to check
// thousands of segments.

// segmentText returns what the signature of a segment covers.
func segmentText(d *object.Documents, plain string, sum [sha256.Size]byte) []byte {
	return []byte(d.SignedKey(plain) + "\n" + hex.EncodeToString(sum[:]) + "\n")
}

// signSegment adds a signature to the name of a segment.
func signSegment(d *object.Documents, s object.Segment, sum [sha256.Size]byte) (object.Segment, error) {
	if d.Trust == nil || s.Proof != "" || sum == [sha256.Size]byte{} {
		return s, nil
	}
	signer, err := d.Trust.Signer()
	if err != nil {
		return s, fmt.Errorf("sign segment %s: %w", s.Key, err)
	}
	signature := signer.Sign(segmentText(d, s.Key, sum))
	id := signer.Key().ID()
	raw := append(append(id[:], sum[:]...), signature.Bytes[:]...)
	s.Proof = object.ProofEncoding.EncodeToString(raw)
	s.Key = object.WithProof(s.Key, s.Proof)
	return s, nil
}

// JudgeSegment returns who signed or adopted a segment, by its name. Reading the object checks its hash.
func (r *Repo) JudgeSegment(s object.Segment) trust.Verdict {
	switch {
	case s.Judged != nil:
		return *s.Judged
	case r.docs.Trust == nil:
		return trust.Verdict{}
	case s.Proof == "":
		by, _ := r.adoptedSegments.Find(s.Key)
		return by
	}
	proof, ok := object.ProofOf(s)
	if !ok {
		return trust.Verdict{State: trust.Forged}
	}
	key, ok := r.docs.Trust.Ring.ByID(proof.Signer)
	if !ok {
		return trust.Verdict{State: trust.Unknown}
	}
	plain, _ := object.SplitProof(s.Key)
	at := s.Modified
	if at.IsZero() {
		at = time.Now()
	}
	return r.docs.Trust.Ring.Judge(trust.Host, segmentText(r.docs, plain, proof.Sum),
		trust.Signature{Key: key, Bytes: proof.Signature}, at)
}

// proven returns a reader of body that fails at the end if the bytes do not have the hash in the segment's
// name, or in its adoption.
func (r *Repo) proven(s object.Segment, body io.ReadCloser) (io.ReadCloser, error) {
	if s.Proof == "" {
		if _, sum := r.adoptedSegments.Find(s.Key); sum != (object.SHA256{}) {
			body = &provenBody{ReadCloser: body, want: sum, sum: sha256.New()}
		}
		return body, nil
	}
	proof, ok := object.ProofOf(s)
	if !ok {
		return nil, errors.Join(fmt.Errorf("read segment %s: %w: no proof in its name", s.Key,
			object.ErrDamaged), body.Close())
	}
	return &provenBody{ReadCloser: body, want: proof.Sum, sum: sha256.New()}, nil
}

type provenBody struct {
	io.ReadCloser
	want [sha256.Size]byte
	sum  hash.Hash
}

// Read implements io.Reader.
func (p *provenBody) Read(b []byte) (int, error) {
	n, err := p.ReadCloser.Read(b)
	p.sum.Write(b[:n])
	if errors.Is(err, io.EOF) && [sha256.Size]byte(p.sum.Sum(nil)) != p.want {
		return n, fmt.Errorf("%w: its bytes do not have the signed hash", object.ErrDamaged)
	}
	return n, err
}
