// Package memstore is the simulation's store: a bucket in memory, whose faults come from a seed.
//
// It fails as the S3 store does behind a storetest.Transport. Each attempt of a request can have one of
// storetest.AllFaults, and the caller sees an error once the attempts are used up. Only the simulation may
// use it; other tests use real stores.
package memstore

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
)

// Options are the properties of a bucket that never change.
type Options struct {
	// Name distinguishes the URLs of several buckets.
	Name string
	Seed uint64
	// Attempts is how often a client tries a request; at least once.
	Attempts int
	// IgnoreConditions makes every Put succeed, whatever its IfAbsent and IfMatch say.
	IgnoreConditions bool
	// Skew is how far the bucket's clock is ahead.
	Skew time.Duration
	// Written and Deleted, unless nil, are called after each change, before its client learns of it.
	Written func(key string, data []byte)
	Deleted func(key string)
}

// Trouble is what goes wrong with a bucket. The zero value is a healthy one.
type Trouble struct {
	// Chance of each fault per attempt, 0 to 1.
	Chance map[storetest.Fault]float64
	// ListLag is how long a new object is missing from listings.
	ListLag time.Duration
	// Full refuses every Put.
	Full bool
}

// Bucket holds the objects. It is safe for concurrent use.
type Bucket struct {
	o Options

	mu      sync.Mutex
	random  *rand.Rand
	trouble Trouble
	counts  map[storetest.Fault]int
	objects map[string]*object
}

type object struct {
	info    store.Info
	data    []byte
	created time.Time // of the key's first version
}

// New returns an empty, healthy bucket.
func New(o Options) *Bucket {
	return &Bucket{
		o: o, random: rand.New(rand.NewPCG(o.Seed, 0)), counts: map[storetest.Fault]int{},
		objects: map[string]*object{},
	}
}

// SetTrouble replaces what goes wrong.
func (b *Bucket) SetTrouble(t Trouble) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.trouble = t
}

// Counts returns how often each fault was injected.
func (b *Bucket) Counts() map[storetest.Fault]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.counts)
}

// Keys returns the keys of all objects, the oldest first.
func (b *Bucket) Keys() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Keys(b.objects), func(x, y string) int {
		return cmp.Or(b.objects[x].created.Compare(b.objects[y].created), strings.Compare(x, y))
	})
}

// Damage changes a byte of an object, but not its time.
func (b *Bucket) Damage(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if o := b.objects[key]; o != nil && len(o.data) > 0 {
		o.data = slices.Clone(o.data)
		o.data[len(o.data)*3/4]++
	}
}

// Swap exchanges all objects with a bucket that has no clients.
func (b *Bucket) Swap(other *Bucket) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects, other.objects = other.objects, b.objects
}

// drawFault returns the fault of an attempt, if any, and a number below 1 for the fault's own use.
func (b *Bucket) drawFault(r request) (storetest.Fault, float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.trouble.Chance) == 0 {
		return "", 0
	}
	for _, f := range storetest.AllFaults() {
		if b.random.Float64() < b.trouble.Chance[f] && r.canHave(f) {
			b.counts[f]++
			return f, b.random.Float64()
		}
	}
	return "", 0
}

func newObject(key string, data []byte) *object {
	sum := sha256.Sum256(data)
	return &object{data: data, info: store.Info{
		Key: key, Size: int64(len(data)), SHA256: sum, ETag: fmt.Sprintf(`"%x"`, sum[:16]),
	}}
}

// write stores an object, or returns why not. A conditional write recognises its own earlier attempt.
func (b *Bucket) write(o *object, opts store.PutOptions) (refusal store.Kind) {
	key := o.info.Key
	b.mu.Lock()
	old := b.objects[key]
	switch {
	case old == o:
		b.mu.Unlock()
		return ""
	case b.trouble.Full:
		refusal = store.NoSpace
	case b.o.IgnoreConditions:
	case opts.IfAbsent && old != nil:
		refusal = store.Exists
	case opts.IfMatch != "" && (old == nil || old.info.ETag != opts.IfMatch):
		refusal = store.Changed
	}
	if refusal == "" {
		o.created, o.info.Modified = time.Now(), time.Now().Add(b.o.Skew).UTC().Truncate(time.Second)
		if old != nil {
			o.created = old.created
		}
		b.objects[key] = o
	}
	b.mu.Unlock()
	if refusal == "" && b.o.Written != nil {
		b.o.Written(key, o.data)
	}
	return refusal
}

func (b *Bucket) read(key string) (info store.Info, data []byte, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, found := b.objects[key]
	if !found {
		return info, nil, false
	}
	return o.info, o.data, true
}

func (b *Bucket) remove(key string) {
	b.mu.Lock()
	_, found := b.objects[key]
	delete(b.objects, key)
	b.mu.Unlock()
	if found && b.o.Deleted != nil {
		b.o.Deleted(key)
	}
}

func (b *Bucket) list(prefix, after string) (all []store.Info) {
	b.mu.Lock()
	defer b.mu.Unlock()
	visible := time.Now().Add(-b.trouble.ListLag)
	for key, o := range b.objects {
		if strings.HasPrefix(key, prefix) && key > after && !o.created.After(visible) {
			all = append(all, o.info)
		}
	}
	slices.SortFunc(all, func(a, b store.Info) int { return strings.Compare(a.Key, b.Key) })
	return all
}
