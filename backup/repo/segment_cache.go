package repo

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync"

	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/platform"
)

const (
	// cacheDiskShare is the part of the free space that a cache may take. A restore needs the rest.
	cacheDiskShare = 32
	// cachedSegmentMax keeps a reader of a header from waiting for a large download.
	cachedSegmentMax = 16 << 20
)

// A SegmentCache is safe for concurrent use.
type SegmentCache struct {
	file          *os.File // nil if none could be created
	keepsListings bool

	mu       sync.Mutex
	offsets  map[CachedSegmentID]int64
	listings map[string]int64 // their sizes
	used     int64
	limit    int64
}

// A CachedSegmentID names the stored bytes of a segment. A copy of a repository may have other bytes under
// the same key.
type CachedSegmentID struct {
	Store, Key string
	Size       int64
}

type segmentCacheKey struct{}

// WithSegmentCache returns a context whose readers of segments share a new cache in dir. The caller closes
// the cache.
func WithSegmentCache(ctx context.Context, dir string) (context.Context, *SegmentCache) {
	c := &SegmentCache{offsets: map[CachedSegmentID]int64{}, listings: map[string]int64{}}
	if free, err := disk.FreeSpace(dir); err == nil {
		if c.file, err = platform.CreateNameless(dir); err == nil {
			c.limit = (free - disk.Reserve) / cacheDiskShare
		}
	}
	return context.WithValue(ctx, segmentCacheKey{}, c), c
}

// StopGrowing is called before the last reading, whose downloads nobody will need again.
func (c *SegmentCache) StopGrowing() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
}

// Close frees the space. Later readers use the store.
func (c *SegmentCache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
	clear(c.offsets)
	if c.file != nil {
		_ = c.file.Close() // nobody will read it
	}
}

// OpenCachedSegment returns the bytes of a segment from the cache of ctx, if it has one. Otherwise it calls
// download.
func OpenCachedSegment(ctx context.Context, id CachedSegmentID, download func() (io.ReadCloser, error),
) (io.ReadCloser, error) {
	c, found := ctx.Value(segmentCacheKey{}).(*SegmentCache)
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

func (c *SegmentCache) lookUp(id CachedSegmentID) (offset int64, held bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	offset, held = c.offsets[id]
	return offset, held
}

func (c *SegmentCache) reserve(size int64) (offset int64, hasRoom bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size <= 0 || size > cachedSegmentMax || c.used+size > c.limit {
		return 0, false
	}
	c.used += size
	return c.used - size, true
}

// fill reports whether body had exactly the listed size, and is now in the file.
func (c *SegmentCache) fill(id CachedSegmentID, offset int64, body io.ReadCloser) bool {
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

// KeepListings lets the cache also keep parts of listings. A removed segment is then noticed only when it is
// read. It must be called before the cache is used.
func (c *SegmentCache) KeepListings() { c.keepsListings = true }

// CacheListing keeps the bytes that encode returns, if the cache of ctx has room and keeps listings.
func CacheListing(ctx context.Context, name string, encode func() []byte) {
	c, found := ctx.Value(segmentCacheKey{}).(*SegmentCache)
	if !found || !c.keepsListings || c.sizeOfListing(name) > 0 {
		return
	}
	data := encode()
	id := CachedSegmentID{Key: name, Size: int64(len(data))}
	offset, hasRoom := c.reserve(id.Size)
	if hasRoom && c.fill(id, offset, io.NopCloser(bytes.NewReader(data))) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.listings[name] = id.Size
	}
}

// CachedListing returns what CacheListing has kept; nil if the store must be listed.
func CachedListing(ctx context.Context, name string) []byte {
	c, found := ctx.Value(segmentCacheKey{}).(*SegmentCache)
	if !found {
		return nil
	}
	id := CachedSegmentID{Key: name, Size: c.sizeOfListing(name)}
	offset, held := c.lookUp(id)
	if !held {
		return nil
	}
	data := make([]byte, id.Size)
	if _, err := c.file.ReadAt(data, offset); err != nil {
		return nil
	}
	return data
}

func (c *SegmentCache) sizeOfListing(name string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.listings[name]
}
