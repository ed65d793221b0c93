package repo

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
	mirroredDocMax = 1 << 20
	mirrorTotalMax = 8 << 20
	// mirrorKeepFor bounds how long damage that a listing does not show stays unnoticed.
	mirrorKeepFor = 24 * time.Hour
	// mirrorPrefetchMax is how many documents are read ahead, all at once.
	mirrorPrefetchMax = 128
)

// Mirror is a repository as it was listed. After a write or Close, it passes every call on.
type Mirror struct {
	store.Store
	listed []store.Info
	closed atomic.Bool

	mu        sync.Mutex
	documents map[string]mirroredDoc
	bytes     int
}

type mirroredDoc struct {
	info    store.Info
	read    time.Time
	content []byte
}

// NewMirror returns a mirror of st. listed has all of its objects but the segments, by key; nil if they are
// unknown.
func NewMirror(st store.Store, listed []store.Info) *Mirror {
	m := &Mirror{Store: st, listed: listed, documents: map[string]mirroredDoc{}}
	m.closed.Store(listed == nil)
	return m
}

// Close ends the use of the listing.
func (m *Mirror) Close() { m.closed.Store(true) }

// Inherit takes over an earlier mirror's documents whose versions are still listed.
func (m *Mirror) Inherit(earlier *Mirror) {
	earlier.mu.Lock()
	defer earlier.mu.Unlock()
	for key, d := range earlier.documents {
		now := m.Find(key)
		if now.ETag != "" && SameVersion(now, d.info) && time.Since(d.read) < mirrorKeepFor {
			m.keepDocument(d)
		}
	}
}

// Forget makes the next reader of a document ask the store.
func (m *Mirror) Forget(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.documents, key)
}

// SameVersion reports whether an object is unchanged between two listings.
func SameVersion(a, b store.Info) bool {
	return a.ETag == b.ETag && a.Size == b.Size && a.Modified.Equal(b.Modified) && a.Archived == b.Archived
}

// Prefetch reads the first of these documents at the same time. Their readers will meet any error again.
func (m *Mirror) Prefetch(ctx context.Context, keys []string) {
	var wg sync.WaitGroup
	count, size := 0, int64(0)
	for _, key := range keys {
		if info := m.Find(key); m.covers(info.Key) && info.Size <= mirroredDocMax {
			if count, size = count+1, size+info.Size; count > mirrorPrefetchMax || size > mirrorTotalMax {
				break
			}
			wg.Go(func() { _, _ = m.readDocument(ctx, info) })
		}
	}
	wg.Wait()
}

// Find returns a listed object; the zero Info if there is none.
func (m *Mirror) Find(key string) store.Info {
	if i, ok := m.search(key); ok {
		return m.listed[i]
	}
	return store.Info{}
}

func (m *Mirror) search(key string) (int, bool) {
	return slices.BinarySearchFunc(m.listed, key,
		func(i store.Info, key string) int { return cmp.Compare(i.Key, key) })
}

func (m *Mirror) covers(key string) bool { return !m.closed.Load() && strings.HasSuffix(key, ".json") }

// List implements store.Store.
func (m *Mirror) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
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
func (m *Mirror) Head(ctx context.Context, key string) (store.Info, error) {
	if !m.covers(key) {
		return m.Store.Head(ctx, key)
	}
	if info := m.Find(key); info.Key != "" {
		return info, nil
	}
	return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.NotFound, Err: fs.ErrNotExist}
}

// Get implements store.Store.
func (m *Mirror) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	info := m.Find(key)
	switch {
	case !m.covers(key) || offset != 0 || length >= 0 || info.Size > mirroredDocMax:
		return m.Store.Get(ctx, key, offset, length)
	case info.Key == "":
		return nil, &store.Error{Op: "get", Key: key, Kind: store.NotFound, Err: fs.ErrNotExist}
	}
	content, err := m.readDocument(ctx, info)
	if err != nil {
		return nil, err
	}
	if len(content) > mirroredDocMax { // it has grown since the listing
		return m.Store.Get(ctx, key, offset, length)
	}
	return io.NopCloser(bytes.NewReader(content)), nil
}

func (m *Mirror) readDocument(ctx context.Context, info store.Info) ([]byte, error) {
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
	content, err := io.ReadAll(io.LimitReader(body, mirroredDocMax+1))
	if err = errors.Join(err, body.Close()); err == nil {
		m.keepDocument(mirroredDoc{info, time.Now(), content})
	}
	return content, err
}

func (m *Mirror) keepDocument(d mirroredDoc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes+len(d.content) <= mirrorTotalMax {
		m.documents[d.info.Key], m.bytes = d, m.bytes+len(d.content)
	}
}

// Put implements store.Store.
func (m *Mirror) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (store.Info,
	error,
) {
	m.Close()
	return m.Store.Put(ctx, key, src, o)
}

// Delete implements store.Store.
func (m *Mirror) Delete(ctx context.Context, key string) error {
	m.Close()
	return m.Store.Delete(ctx, key)
}
