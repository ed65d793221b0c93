package repo

import (
	"bytes"
	"context"
	"io"
)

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
