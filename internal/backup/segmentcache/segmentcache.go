// Package segmentcache lets the steps of one command download each segment of the change log once.
//
// The cache has the stored bytes, so segments stay encrypted, and each reader checks them again. They are in
// a file without a name, whose space is free again however the process ends. The cache only saves requests:
// without room, or after a problem with the file, the store is read.
package segmentcache

import (
	"context"
	"io"
	"os"
	"sync"

	"etcd-steward/internal/platform"
	"etcd-steward/internal/space"
)

const (
	// diskShare is the part of the free space that a cache may take. A restore needs the rest.
	diskShare = 32
	// segmentMax keeps a reader of a header from waiting for a large download.
	segmentMax = 16 << 20
)

// A Cache is safe for concurrent use.
type Cache struct {
	file          *os.File // nil if none could be created
	keepsListings bool

	mu       sync.Mutex
	offsets  map[ID]int64
	listings map[string]int64 // their sizes
	used     int64
	limit    int64
}

// An ID names the stored bytes of a segment. A copy of a repository may have other bytes under the same key.
type ID struct {
	Store, Key string
	Size       int64
}

type contextKey struct{}

// With returns a context whose readers of segments share a new cache in dir. The caller closes the cache.
func With(ctx context.Context, dir string) (context.Context, *Cache) {
	c := &Cache{offsets: map[ID]int64{}, listings: map[string]int64{}}
	if free, err := space.Free(dir); err == nil {
		if c.file, err = platform.CreateNameless(dir); err == nil {
			c.limit = (free - space.Reserve) / diskShare
		}
	}
	return context.WithValue(ctx, contextKey{}, c), c
}

// StopGrowing is called before the last reading, whose downloads nobody will need again.
func (c *Cache) StopGrowing() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
}

// Close frees the space. Later readers use the store.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
	clear(c.offsets)
	if c.file != nil {
		_ = c.file.Close() // nobody will read it
	}
}

// Open returns the bytes of a segment from the cache of ctx, if it has one. Otherwise it calls download.
func Open(ctx context.Context, id ID, download func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	c, found := ctx.Value(contextKey{}).(*Cache)
	if !found {
		return download()
	}
	offset, held := c.lookUp(id)
	if !held {
		var hasRoom bool
		if offset, hasRoom = c.reserve(id.Size); !hasRoom {
			return download()
		}
		body, err := download()
		if err != nil {
			return nil, err
		}
		if !c.fill(id, offset, body) { // the reader must meet the problem itself, to report it as usual
			return download()
		}
	}
	return io.NopCloser(io.NewSectionReader(c.file, offset, id.Size)), ctx.Err()
}

func (c *Cache) lookUp(id ID) (offset int64, held bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	offset, held = c.offsets[id]
	return offset, held
}

func (c *Cache) reserve(size int64) (offset int64, hasRoom bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size <= 0 || size > segmentMax || c.used+size > c.limit {
		return 0, false
	}
	c.used += size
	return c.used - size, true
}

// fill reports whether body had exactly the listed size, and is now in the file.
func (c *Cache) fill(id ID, offset int64, body io.ReadCloser) bool {
	defer func() { _ = body.Close() }() // the bytes are checked by their readers
	if _, err := io.CopyN(io.NewOffsetWriter(c.file, offset), body, id.Size); err != nil {
		return false
	}
	if _, err := io.ReadFull(body, make([]byte, 1)); err != io.EOF { //nolint:errorlint // as io.ReadFull returns it
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offsets[id] = offset
	return true
}
