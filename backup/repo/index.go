package repo

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/wait"
)

// An AdoptionIndex has what trusted hosts have adopted in one AdoptionPart. It is safe for concurrent use.
type AdoptionIndex struct {
	docs    *object.Documents
	part    AdoptionPart
	loading wait.Mutex
	fresh   atomic.Bool
	current atomic.Pointer[loadedAdoptions]
}

type listedAdoption = object.Named[object.SnapshotID]

// loadedAdoptions is the content of some documents, as judged with some pins. It never changes.
type loadedAdoptions struct {
	documents []listedAdoption
	pins      []trust.Pinned
	objects   map[object.SHA256]adopted // by the hash of the key, which is a third of its length
	began     time.Time
}

type adopted struct {
	sum object.SHA256
	by  *trust.Verdict // nil if the adoption no longer counts
}

// NewAdoptionIndex returns an index that is empty until Load is called.
func NewAdoptionIndex(docs *object.Documents, p AdoptionPart) *AdoptionIndex {
	x := &AdoptionIndex{docs: docs, part: p}
	x.current.Store(&loadedAdoptions{})
	return x
}

// Expire makes the next Load check the store again.
func (x *AdoptionIndex) Expire() { x.fresh.Store(false) }

// Load reads the adoptions, unless they and the pinned keys are unchanged.
func (x *AdoptionIndex) Load(ctx context.Context) error {
	x.loading.Lock()
	defer x.loading.Unlock()
	if x.docs.Trust == nil || x.fresh.Swap(true) {
		return nil
	}
	err := x.readChanged(ctx)
	if err != nil {
		x.Expire()
	}
	return err
}

func (x *AdoptionIndex) readChanged(ctx context.Context) error {
	all, err := object.ListNamed(ctx, x.docs, string(x.part), x.part.parseKey)
	if err != nil && !errors.Is(err, store.Denied) {
		return err
	}
	slices.SortStableFunc(all, func(a, b listedAdoption) int { return a.Modified.Compare(b.Modified) })
	old, next := x.current.Load(), &loadedAdoptions{
		documents: all[:min(len(all), adoptionDocsMax)], pins: x.docs.Trust.Pins(),
		objects: map[object.SHA256]adopted{},
	}
	if slices.Equal(old.documents, next.documents) && slices.Equal(old.pins, next.pins) {
		return nil
	}
	// A segment that was judged before is still checked against its hash when it is read.
	for key, a := range old.objects {
		next.objects[key] = adopted{sum: a.sum}
	}
	for _, l := range next.documents {
		if err := x.readDocument(ctx, l, next); err != nil && !object.Unusable(err) {
			return fmt.Errorf("read %s: %w", l.Key, err)
		}
	}
	x.current.Store(next)
	return nil
}

func (x *AdoptionIndex) readDocument(ctx context.Context, l listedAdoption, into *loadedAdoptions) error {
	doc, err := x.docs.Read(ctx, l.Key)
	if err != nil {
		return err
	}
	by, _ := x.docs.BelievedBy(ctx, trust.Host, l.Key, doc, l.Modified)
	if by.State != trust.Trusted {
		return nil
	}
	var d adoptionDoc
	if err := object.Unseal("signers", adoptionFormat, doc, &d); err != nil {
		return err
	}
	into.began = EarlierTime(into.began, d.SigningBegan)
	for _, o := range d.Objects {
		if key := sha256.Sum256([]byte(o.Key)); into.objects[key].by == nil {
			into.objects[key] = adopted{o.SHA256, &by}
		}
	}
	return nil
}

// Find returns who has adopted an object, or the verdict Unsigned. The hash is zero if none is known.
func (x *AdoptionIndex) Find(key string) (trust.Verdict, object.SHA256) {
	a := x.current.Load().objects[sha256.Sum256([]byte(key))]
	if a.by == nil {
		return trust.Verdict{State: trust.Unsigned}, a.sum
	}
	return *a.by, a.sum
}

// SigningBegan returns the earliest time that was passed to Sign; zero if there is none.
func (x *AdoptionIndex) SigningBegan() time.Time { return x.current.Load().began }

// EarlierTime returns the earlier of two times. A zero time is unknown.
func EarlierTime(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
