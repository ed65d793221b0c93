// Package mirror answers questions about a repository's documents from a listing that was just made, and
// reads each document once. It serves reports. Nothing that restores or removes data uses it.
package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

const (
	// Larger documents, and those beyond the total, are read from the store each time.
	documentMax = 1 << 20
	totalMax    = 8 << 20
	// keepFor bounds how long damage that a listing does not show stays unnoticed.
	keepFor = 24 * time.Hour
	// prefetchMax is how many documents are read ahead, all at once.
	prefetchMax = 128
)

// Store is a repository as it was listed. After a write or Close, it passes every call on.
type Store struct {
	store.Store
	listed []store.Info
	closed atomic.Bool

	mu        sync.Mutex
	documents map[string]document
	bytes     int
}

type document struct {
	info    store.Info
	read    time.Time
	content []byte
}

// New returns a mirror of st. listed has all of its objects but the segments, by key; nil if they are
// unknown.
func New(st store.Store, listed []store.Info) *Store {
	m := &Store{Store: st, listed: listed, documents: map[string]document{}}
	m.closed.Store(listed == nil)
	return m
}

// Close ends the use of the listing.
func (m *Store) Close() { m.closed.Store(true) }

// Inherit takes over an earlier mirror's documents whose versions are still listed.
func (m *Store) Inherit(earlier *Store) {
	earlier.mu.Lock()
	defer earlier.mu.Unlock()
	for key, d := range earlier.documents {
		now := m.Find(key)
		if now.ETag != "" && SameVersion(now, d.info) && time.Since(d.read) < keepFor {
			m.keepDocument(d)
		}
	}
}

// Forget makes the next reader of a document ask the store.
func (m *Store) Forget(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.documents, key)
}

// SameVersion reports whether an object is unchanged between two listings.
func SameVersion(a, b store.Info) bool {
	return a.ETag == b.ETag && a.Size == b.Size && a.Modified.Equal(b.Modified) && a.Archived == b.Archived
}

// Prefetch reads the first of these documents at the same time. Their readers will meet any error again.
func (m *Store) Prefetch(ctx context.Context, keys []string) {
	var wg sync.WaitGroup
	count, size := 0, int64(0)
	for _, key := range keys {
		if info := m.Find(key); m.covers(info.Key) && info.Size <= documentMax {
			if count, size = count+1, size+info.Size; count > prefetchMax || size > totalMax {
				break
			}
			wg.Go(func() { _, _ = m.readDocument(ctx, info) })
		}
	}
	wg.Wait()
}

// Find returns a listed object; the zero Info if there is none.
func (m *Store) Find(key string) store.Info {
	if i, ok := m.search(key); ok {
		return m.listed[i]
	}
	return store.Info{}
}

func (m *Store) search(key string) (int, bool) {
	return slices.BinarySearchFunc(m.listed, key,
		func(i store.Info, key string) int { return cmp.Compare(i.Key, key) })
}

func (m *Store) covers(key string) bool { return !m.closed.Load() && strings.HasSuffix(key, ".json") }

// List implements store.Store.
func (m *Store) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	top, _, below := strings.Cut(prefix, "/")
	if _, err := object.ParseTimeline(top); err == nil || !below || m.closed.Load() {
		return m.Store.List(ctx, prefix, after) // it may have segments
	}
	return func(yield func(store.Info, error) bool) {
		from, _ := m.search(prefix)
		for _, info := range m.listed[from:] {
			if !strings.HasPrefix(info.Key, prefix) || info.Key > after && !yield(info, nil) {
				return
			}
		}
	}
}

// Head implements store.Store.
func (m *Store) Head(ctx context.Context, key string) (store.Info, error) {
	if !m.covers(key) {
		return m.Store.Head(ctx, key)
	}
	if info := m.Find(key); info.Key != "" {
		return info, nil
	}
	return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.NotFound, Err: fs.ErrNotExist}
}

// Get implements store.Store.
func (m *Store) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	info := m.Find(key)
	switch {
	case !m.covers(key) || offset != 0 || length >= 0 || info.Size > documentMax:
		return m.Store.Get(ctx, key, offset, length)
	case info.Key == "":
		return nil, &store.Error{Op: "get", Key: key, Kind: store.NotFound, Err: fs.ErrNotExist}
	}
	content, err := m.readDocument(ctx, info)
	if err != nil {
		return nil, err
	}
	if len(content) > documentMax { // it has grown since the listing
		return m.Store.Get(ctx, key, offset, length)
	}
	return io.NopCloser(bytes.NewReader(content)), nil
}

func (m *Store) readDocument(ctx context.Context, info store.Info) ([]byte, error) {
	m.mu.Lock()
	d, known := m.documents[info.Key]
	m.mu.Unlock()
	if known {
		return d.content, nil
	}
	body, err := m.Store.Get(ctx, info.Key, 0, -1)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(body, documentMax+1))
	if err = errors.Join(err, body.Close()); err == nil {
		m.keepDocument(document{info, time.Now(), content})
	}
	return content, err
}

func (m *Store) keepDocument(d document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes+len(d.content) <= totalMax {
		m.documents[d.info.Key], m.bytes = d, m.bytes+len(d.content)
	}
}

// Put implements store.Store.
func (m *Store) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (store.Info,
	error,
) {
	m.Close()
	return m.Store.Put(ctx, key, src, o)
}

// Delete implements store.Store.
func (m *Store) Delete(ctx context.Context, key string) error {
	m.Close()
	return m.Store.Delete(ctx, key)
}
