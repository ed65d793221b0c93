package repo

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/wait"
)

// AdoptionPrefix has all adoptions. Every role can read below signers/, and the one that reads data can write
// there.
const AdoptionPrefix = "signers/adopted/"

const (
	// adoptionFormat makes adoptions a version of the kind "signers". Released programs copy any version of that kind
	// below signers/, and call every other kind damaged.
	adoptionFormat = 2
	// adoptedObjectsMax keeps a document at about half of object.MaxDocument.
	adoptedObjectsMax = 10_000
	// adoptionDocsMax bounds how many documents of an AdoptionPart are read, the oldest first.
	adoptionDocsMax = 100
)

// An AdoptionPart is a directory of adoptions. Snapshots outlive segments by months, and must not cost the
// reading of their much longer lists.
type AdoptionPart string

// The parts.
const (
	AdoptedSnapshots AdoptionPart = AdoptionPrefix + "manifests/"
	AdoptedSegments  AdoptionPart = AdoptionPrefix + "segments/"
)

func (p AdoptionPart) keyOf(id object.SnapshotID) string { return string(p) + string(id) + ".json" }

func (p AdoptionPart) parseKey(key string) (object.SnapshotID, error) {
	return object.ParseDocumentKey(key, string(p), object.ParseSnapshotID, p.keyOf)
}

// An AdoptedObject is a segment with the hash of its stored bytes, or a manifest with its ManifestSum.
type AdoptedObject struct {
	Key    string        `json:"key"`
	SHA256 object.SHA256 `json:"sha256"`
}

type adoptionDoc struct {
	// SigningBegan is kept for later adoptions, as the first signed objects are pruned one day.
	SigningBegan time.Time       `json:"signing_began,omitzero"`
	Objects      []AdoptedObject `json:"objects"`
}

// ManifestSum returns the hash of a manifest's document without the lock, which differs in a copy.
func ManifestSum(m *object.Manifest) (object.SHA256, error) {
	unlocked := *m
	unlocked.RetainUntil = time.Time{}
	doc, err := object.EncodeManifest(&unlocked)
	return sha256.Sum256(doc), err
}

// Sign adopts objects with this machine's key.
func (p AdoptionPart) Sign(ctx context.Context, docs *object.Documents, all []AdoptedObject,
	signingBegan time.Time,
) error {
	stored, err := object.ListNamed(ctx, docs, string(p), p.parseKey)
	if err != nil {
		return err
	}
	if free := max(0, adoptionDocsMax-len(stored)) * adoptedObjectsMax; len(all) > free {
		return fmt.Errorf("cannot adopt %d objects: %s has room for %d more", len(all), p, free)
	}
	for objects := range slices.Chunk(all, adoptedObjectsMax) {
		key := p.keyOf(object.NewSnapshotID(time.Now()))
		doc, err := docs.Seal(key, "signers", adoptionFormat, adoptionDoc{signingBegan.UTC(), objects})
		if err == nil {
			_, err = docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
		}
		if err != nil {
			return fmt.Errorf("store %s: %w", key, err)
		}
	}
	return nil
}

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

// Adoptions are read when the first unsigned object is met, so other repositories pay nothing for them.

// listWithAdoptions lists the repository. JudgeSegment knows who has adopted a segment once it is listed.
func (r *Repo) listWithAdoptions(ctx context.Context) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		r.expireAdoptions()
		for info, err := range r.docs.Store.List(ctx, "", "") {
			if err == nil {
				err = r.loadAdoptions(ctx, info.Key)
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

func (r *Repo) expireAdoptions() {
	r.adoptedSnapshots.Expire()
	r.adoptedSegments.Expire()
}

// loadAdoptions loads those of segments if the key is that of an unsigned one.
func (r *Repo) loadAdoptions(ctx context.Context, key string) error {
	if len(path.Base(key)) < object.ProofSize && object.IsSegmentKey(key) {
		err := r.adoptedSegments.Load(ctx)
		if r.docs.Trust != nil && (err == nil || object.IsRefusal(err)) { // a backup lists the segments too
			r.docs.Trust.Ring.SetNewer(r.Store().String()+"/"+AdoptionPrefix, err)
		}
		return object.ExceptRefusal(err)
	}
	return nil
}

// applyAdoption makes the host that has adopted an unsigned manifest its signer.
func (r *Repo) applyAdoption(ctx context.Context, key string, m *object.Manifest) error {
	if m.Signed.State != trust.Unsigned {
		return nil
	}
	if err := r.adoptedSnapshots.Load(ctx); err != nil {
		return err
	}
	by, want := r.adoptedSnapshots.Find(key)
	if by.State != trust.Trusted {
		return nil
	}
	got, err := ManifestSum(m)
	if m.Signed = by; got != want {
		m.Signed = trust.Verdict{State: trust.Forged}
	}
	return err
}
