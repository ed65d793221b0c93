package timeline

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// keptManifestsMax bounds the memory for manifests, of which any writer can store many. Others are read each time.
const keptManifestsMax = 16 << 20

// A manifestStore reads each manifest once, since a manifest never changes. It passes everything else on.
type manifestStore struct {
	store.Store
	inventory *Inventory

	mu    sync.Mutex
	read  map[string][]byte
	bytes int
}

// Unwrap lets package store see what kind of store it is.
func (s *manifestStore) Unwrap() store.Store { return s.Store }

// Get implements store.Store.
func (s *manifestStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	name, _ := object.ParseSnapshotKey(key)
	if !name.Manifest || offset != 0 || length >= 0 {
		return s.Store.Get(ctx, key, offset, length)
	}
	s.mu.Lock()
	doc, known := s.read[key]
	s.mu.Unlock()
	if known {
		return io.NopCloser(bytes.NewReader(doc)), nil
	}
	body, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, err
	}
	doc, err = io.ReadAll(io.LimitReader(body, object.MaxDocument+1))
	if err := errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes+len(doc) <= keptManifestsMax {
		s.read[key], s.bytes = doc, s.bytes+len(doc)
	}
	return io.NopCloser(bytes.NewReader(doc)), nil
}
