package repo

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// A storedObject counts its downloads.
type storedObject struct {
	text      string
	failure   error // after the text
	downloads int
}

func (o *storedObject) read(ctx context.Context, id CachedSegmentID) (string, error) {
	body, err := OpenCachedSegment(ctx, id, func() (io.ReadCloser, error) {
		o.downloads++
		end := iotest.ErrReader(cmp.Or(o.failure, io.EOF))
		return io.NopCloser(io.MultiReader(strings.NewReader(o.text), end)), nil
	})
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(body)
	return string(text), errors.Join(err, body.Close())
}

// TestCacheSameAsStore: whatever the cache can keep, each reader gets the store's bytes and errors.
func TestCacheSameAsStore(t *testing.T) {
	cut := errors.New("connection reset")
	for _, c := range []struct {
		name      string
		object    storedObject
		listed    int64
		dir       string
		prepare   func(*SegmentCache)
		downloads int
	}{
		{name: "kept", object: storedObject{text: "abc"}, listed: 3, downloads: 1},
		{name: "longer than listed", object: storedObject{text: "abcd"}, listed: 3, downloads: 4},
		{name: "shorter than listed", object: storedObject{text: "ab"}, listed: 3, downloads: 4},
		{name: "interrupted", object: storedObject{text: "abc", failure: cut}, listed: 3, downloads: 4},
		{name: "too large", object: storedObject{text: "abc"}, listed: cachedSegmentMax + 1, downloads: 2},
		{name: "no directory", object: storedObject{text: "abc"}, listed: 3, dir: "/missing", downloads: 2},
		{
			name: "last reading", object: storedObject{text: "abc"}, listed: 3,
			prepare: (*SegmentCache).StopGrowing, downloads: 2,
		},
		{name: "closed", object: storedObject{text: "abc"}, listed: 3, prepare: (*SegmentCache).Close, downloads: 2},
	} {
		ctx, cache := WithSegmentCache(t.Context(), t.TempDir()+c.dir)
		if c.prepare != nil {
			c.prepare(cache)
		}
		for range 2 {
			got, err := c.object.read(ctx, CachedSegmentID{Store: "first", Key: "k", Size: c.listed})
			if got != c.object.text || !errors.Is(err, c.object.failure) {
				t.Errorf("%s: got %q, %v; want %q, %v", c.name, got, err, c.object.text, c.object.failure)
			}
		}
		other := storedObject{text: "xyz"}
		if got, _ := other.read(ctx, CachedSegmentID{Store: "copy", Key: "k", Size: 3}); got != "xyz" {
			t.Errorf("%s: another store has %q", c.name, got)
		}
		if cache.Close(); c.object.downloads != c.downloads {
			t.Errorf("%s: %d downloads, want %d", c.name, c.object.downloads, c.downloads)
		}
	}
}
