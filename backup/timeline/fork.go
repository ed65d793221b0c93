package timeline

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// ErrNoBase is returned for a fork whose parent has no snapshot from before it.
var ErrNoBase = errors.New("no snapshot precedes the changes")

// CompleteFork makes a fork restorable, unless it is already. It copies the parent's last snapshot before the
// fork, as a variant of the named host, and the segments in between. It signs only copies of trusted objects.
func CompleteFork(ctx context.Context, r *repo.Repo, fork object.Timeline, host string) error {
	c, err := r.FoldedCatalog(ctx)
	if err != nil {
		return err
	}
	c = repo.WithoutForgedSegments(r, c)
	own := c.SegmentsOf(fork)
	if _, complete := c.NewestOf(fork.Cluster); complete {
		return nil
	}
	if len(own) == 0 { // some stores list a new object late
		return &store.Error{Op: "list", Key: fork.String(), Kind: store.Unavailable, Err: errors.New("no segment yet")}
	}
	earlier := slices.DeleteFunc(c.Backups(), func(e repo.Entry) bool {
		return !object.IsForkOf(e.Timeline, fork) || e.Revision >= own[0].First
	})
	slices.Reverse(earlier)
	slices.SortStableFunc(earlier, func(a, b repo.Entry) int { return cmp.Compare(b.Revision, a.Revision) })
	_, base, err := repo.FirstThatCounts(ctx, r, earlier, true)
	if err != nil {
		return err
	}
	if base == nil {
		return ErrNoBase
	}
	shared, err := repo.Unfold(ctx, r, c.SegmentsOf(base.Timeline),
		func(s object.Segment) bool { return s.Last > base.Database.Revision && s.First < own[0].First })
	if err != nil {
		return err
	}
	for _, s := range slices.Backward(shared) { // an interruption leaves no gap
		if s.Last <= base.Database.Revision || s.Last >= own[0].First {
			continue
		}
		if err := copySegment(ctx, r, s, fork); err != nil && !errors.Is(err, store.Exists) {
			return fmt.Errorf("copy segment %s: %w", s.Key, err)
		}
	}
	return copyAsVariant(ctx, r, base, fork, host)
}

func copySegment(ctx context.Context, r *repo.Repo, s object.Segment, to object.Timeline) error {
	read := func(use func(io.Reader) error) error {
		body, err := r.SegmentData(ctx, s)
		if err != nil {
			return err
		}
		return errors.Join(use(body), body.Close())
	}
	sum := sha256.New()
	if err := read(func(body io.Reader) error { _, err := io.Copy(sum, body); return err }); err != nil {
		return err
	}
	put := r.PutSegmentCopy
	if r.JudgeSegment(s).State == trust.Trusted {
		put = r.PutSegment
	}
	return read(func(body io.Reader) error {
		return put(ctx, object.Segment{Key: object.SegmentKey(to, s.First, s.Last, s.ID, s.Encrypted)},
			store.Source{Reader: body, Size: s.Size, SHA256: [sha256.Size]byte(sum.Sum(nil))})
	})
}

func copyAsVariant(ctx context.Context, r *repo.Repo, base *object.Manifest, to object.Timeline,
	host string,
) error {
	m := *base
	m.ID = object.NewSnapshotID(base.ID.Time().Add(-time.Millisecond)) // it must never be the newest backup
	m.Timeline, m.Source.MemberName = to, host
	m.Source = AsImport(m.Source)
	m.Object.Key = object.DataKey(to, m.Database.Revision, m.ID, m.Object.Encrypted())
	m.Signed, m.Signature = trust.Verdict{State: trust.Unsigned}, trust.Signature{}
	if base.Signed.State == trust.Trusted {
		m.Signed = trust.Verdict{}
	}
	body, err := r.Data(ctx, base, 0, -1)
	if err != nil {
		return err
	}
	err = r.PutData(ctx, &m, store.Source{Reader: body, Size: m.Object.Size, SHA256: m.Object.SHA256})
	if err = errors.Join(err, body.Close()); err != nil {
		return err
	}
	return r.PutManifest(ctx, &m)
}
