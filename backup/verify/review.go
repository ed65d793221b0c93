package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// A ReviewResult says whether an object can be adopted.
type ReviewResult string

// The results.
const (
	ReviewIntact     ReviewResult = "intact"
	ReviewLate       ReviewResult = "late" // it arrived after signing began
	ReviewDamaged    ReviewResult = "damaged"
	ReviewUnreadable ReviewResult = "unreadable" // the store does not return it
)

func reviewResultOf(err error) ReviewResult {
	if errors.Is(err, store.Unreadable) {
		return ReviewUnreadable
	}
	return ReviewDamaged
}

// A ReviewItem is an unsigned backup or segment.
type ReviewItem struct {
	Key      string            `json:"key"`
	ID       object.SnapshotID `json:"id"`
	Timeline object.Timeline   `json:"timeline"`
	First    object.Revision   `json:"first"`
	Last     object.Revision   `json:"last"`
	Bytes    int64             `json:"bytes"`
	Arrived  time.Time         `json:"arrived"` // by the store's clock
	Result   ReviewResult      `json:"result"`
	Problem  string            `json:"problem,omitempty"`

	readWhole func(context.Context) (object.SHA256, error)
	sum       object.SHA256
}

// A Review has all objects that are neither signed nor adopted.
type Review struct {
	// SigningBegan is when the first object with a signature arrived; zero if none has.
	SigningBegan time.Time    `json:"signing_began,omitzero"`
	Backups      []ReviewItem `json:"backups"`
	Segments     []ReviewItem `json:"segments"`
	// Adopted is set once the intact ones are adopted.
	Adopted bool `json:"adopted"`

	repo *repo.Repo
}

// ReviewUnsigned reviews a repository and changes nothing. Encrypted segments are decoded only with
// identities.
func ReviewUnsigned(ctx context.Context, r *repo.Repo, ids []age.Identity, progress point.Progress,
) (*Review, error) {
	c, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	v := &Review{repo: r, Backups: []ReviewItem{}, Segments: []ReviewItem{}}
	for _, kit := range c.Kits { // only programs that sign write them
		v.noteSigned(kit.Modified)
	}
	for _, part := range []repo.AdoptionPart{repo.AdoptedSnapshots, repo.AdoptedSegments} {
		earlier := repo.NewAdoptionIndex(r.Documents(), part)
		if err := earlier.Load(ctx); err != nil {
			return nil, err
		}
		v.noteSigned(earlier.SigningBegan())
	}
	for _, e := range c.Backups() {
		if err := v.addBackup(ctx, e); err != nil {
			return nil, err
		}
	}
	for batch, err := range repo.RemainingInBatches(ctx, r, c.Segments) {
		if err != nil {
			return nil, err
		}
		for _, s := range batch {
			v.addSegment(s, ids)
		}
	}
	if err := v.readItems(ctx, v.Backups, "backups", progress); err != nil {
		return nil, err
	}
	return v, v.readItems(ctx, v.Segments, "changes", progress)
}

// noteSigned is called for the signatures of any key: another master may not be pinned here, and a forger
// can only cause less to be adopted.
func (v *Review) noteSigned(at time.Time) { v.SigningBegan = repo.EarlierTime(v.SigningBegan, at) }

func (v *Review) isLate(at time.Time) bool {
	return !v.SigningBegan.IsZero() && at.After(v.SigningBegan)
}

func (v *Review) addBackup(ctx context.Context, e repo.Entry) error {
	it := ReviewItem{
		Key: e.Manifest.Key, ID: e.ID, Timeline: e.Timeline, First: e.Revision, Last: e.Revision,
		Bytes: e.Data.Size, Arrived: e.Stored(),
	}
	m, err := repo.ReadManifest(ctx, v.repo, e)
	switch problem, damaged := damage.Of(ctx, err); {
	case damaged:
		it.Result, it.Problem = reviewResultOf(err), problem
	case err != nil:
		return err
	case m.Signature != trust.Signature{}:
		v.noteSigned(e.Stored())
		return nil
	case m.Signed.State != trust.Unsigned:
		return nil
	}
	it.readWhole = func(ctx context.Context) (object.SHA256, error) { return v.readBackup(ctx, m) }
	v.Backups = append(v.Backups, it)
	return nil
}

func (v *Review) readBackup(ctx context.Context, m *object.Manifest) (object.SHA256, error) {
	if err := rebuild.CheckObject(ctx, v.repo, m, nil); err != nil {
		return object.SHA256{}, err
	}
	return repo.ManifestSum(m)
}

func (v *Review) addSegment(s object.Segment, ids []age.Identity) {
	if s.Proof != "" {
		v.noteSigned(s.Modified)
		return
	}
	if v.repo.JudgeSegment(s).State != trust.Unsigned {
		return
	}
	v.Segments = append(v.Segments, ReviewItem{
		Key: s.Key, ID: s.ID, Timeline: s.Timeline, First: s.First, Last: s.Last, Bytes: s.Size,
		Arrived: s.Modified,
		readWhole: func(ctx context.Context) (object.SHA256, error) {
			sum, err := HashSegment(ctx, v.repo, s, io.Discard)
			if err == nil && (!s.Encrypted || len(ids) > 0) {
				_, err = CheckSegment(ctx, v.repo, s, ids)
			}
			return sum, err
		},
	})
}

// reviewReaders is how many objects are read at once; a decoder takes some 20 MiB.
const reviewReaders = 8

func (v *Review) readItems(ctx context.Context, items []ReviewItem, stage string, progress point.Progress,
) error {
	var total int64
	for _, it := range items {
		total += it.Bytes
	}
	var done atomic.Int64
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(reviewReaders)
	for i := range items {
		g.Go(func() error {
			it := &items[i]
			err := v.readItem(gctx, it)
			if problem, damaged := damage.Of(gctx, err); damaged {
				it.Result, it.Problem, err = reviewResultOf(err), problem, nil
			}
			progress.Report(stage, done.Add(it.Bytes), total)
			return err
		})
	}
	return g.Wait()
}

func (v *Review) readItem(ctx context.Context, it *ReviewItem) (err error) {
	if v.isLate(it.Arrived) {
		it.Result = ReviewLate
	}
	if it.Result != "" {
		return nil
	}
	if it.sum, err = it.readWhole(ctx); err != nil {
		return err
	}
	// The time must be that of the bytes that were hashed, which may have replaced the listed ones.
	info, err := v.repo.Store().Head(ctx, it.Key)
	if err != nil {
		return fmt.Errorf("stat %s: %w", it.Key, err)
	}
	if it.Result, it.Arrived = ReviewIntact, info.Modified; v.isLate(it.Arrived) {
		it.Result = ReviewLate
	}
	return nil
}

// CountReviewed returns how many of the items have a result.
func CountReviewed(r ReviewResult, items ...[]ReviewItem) int {
	return len(objectsWith(r, slices.Concat(items...)))
}

func objectsWith(r ReviewResult, items []ReviewItem) (out []repo.AdoptedObject) {
	for _, it := range items {
		if it.Result == r {
			out = append(out, repo.AdoptedObject{Key: it.Key, SHA256: it.sum})
		}
	}
	return out
}

// Adopt signs the hashes that the intact objects had when they were read. Segments come first: after an
// interruption, no snapshot must be restored without the changes that follow it.
func (v *Review) Adopt(ctx context.Context) error {
	docs := v.repo.Documents()
	err := repo.AdoptedSegments.Sign(ctx, docs, objectsWith(ReviewIntact, v.Segments), v.SigningBegan)
	if err == nil {
		err = repo.AdoptedSnapshots.Sign(ctx, docs, objectsWith(ReviewIntact, v.Backups), v.SigningBegan)
	}
	v.Adopted = err == nil
	return err
}
