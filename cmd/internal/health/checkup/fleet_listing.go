package checkup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// Bounds of what is read of one cluster.
const (
	maxListingObjects = 500_000
	maxListingReads   = 500
	maxListingBytes   = 64 << 20
)

// fleetListing is a read-only view of one repository. It answers List and Head from a single listing, and
// reads each document once, so the usual readers of a repository cost few requests. Only a long change log is
// listed in the store itself.
type fleetListing struct {
	st      store.Store
	parent  string       // directory of the repository, with a slash; keys are relative to it
	objects []store.Info // sorted by key
	loaded  bool
	// unlisted are the directories of long change logs.
	unlisted []string

	mu        sync.Mutex
	documents map[string]fetchedDocument
	bytes     int
}

// fetchedDocument is the result of a Get.
type fetchedDocument struct {
	content []byte
	err     error
}

var errReadOnly = &store.Error{Op: "write", Kind: store.Unsupported, Err: errors.New("the view is read-only")}

// load lists the repository of a cluster, from a key on.
func (l *fleetListing) load(ctx context.Context, cluster, after string) error {
	segments, longLog := 0, ""
	for info, err := range l.listStore(ctx, cluster+"/", after) {
		if err != nil {
			return err
		}
		l.objects = append(l.objects, info)
		key := strings.TrimPrefix(info.Key, cluster+"/")
		if !object.IsSegmentKey(key) {
			continue
		}
		if segments++; segments > repo.LongLog {
			timeline, _, _ := strings.Cut(key, "/")
			longLog = cluster + "/" + timeline + "/changes"
			break
		}
	}
	if l.loaded = longLog == ""; l.loaded {
		return nil
	}
	l.unlisted = append(l.unlisted, longLog+"/")
	return l.load(ctx, cluster, longLog+"0") // the byte after the slash
}

func (l *fleetListing) listStore(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		n, from := len(l.objects), ""
		if after != "" {
			from = l.parent + after
		}
		for info, err := range l.st.List(ctx, l.parent+prefix, from) {
			if n++; err == nil && n > maxListingObjects {
				err = fmt.Errorf("over %d objects", maxListingObjects)
			}
			if info.Key = strings.TrimPrefix(info.Key, l.parent); !yield(info, err) || err != nil {
				return
			}
		}
	}
}

func (l *fleetListing) search(key string) (int, bool) {
	return slices.BinarySearchFunc(l.objects, key,
		func(i store.Info, key string) int { return strings.Compare(i.Key, key) })
}

// List implements store.Store.
func (l *fleetListing) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	overlaps := func(dir string) bool {
		return strings.HasPrefix(dir, prefix) || strings.HasPrefix(prefix, dir)
	}
	if slices.ContainsFunc(l.unlisted, overlaps) {
		return l.listStore(ctx, prefix, after)
	}
	return func(yield func(store.Info, error) bool) {
		from, _ := l.search(prefix)
		for _, info := range l.objects[from:] {
			if !strings.HasPrefix(info.Key, prefix) || info.Key > after && !yield(info, nil) {
				return
			}
		}
	}
}

// Head implements store.Store.
func (l *fleetListing) Head(_ context.Context, key string) (store.Info, error) {
	if i, ok := l.search(key); ok {
		return l.objects[i], nil
	}
	return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.NotFound, Err: fs.ErrNotExist}
}

// Get implements store.Store for whole documents.
func (l *fleetListing) Get(ctx context.Context, key string, _, _ int64) (io.ReadCloser, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	doc, known := l.documents[key]
	if !known {
		if _, err := l.Head(ctx, key); err != nil && l.loaded {
			return nil, err
		}
		if len(l.documents) >= maxListingReads || l.bytes > maxListingBytes {
			return nil, fmt.Errorf("over %d documents or %d MiB to read", maxListingReads, maxListingBytes>>20)
		}
		doc.content, doc.err = (&object.Documents{Store: l.st}).Read(ctx, l.parent+key)
		l.documents[key], l.bytes = doc, l.bytes+len(doc.content)
	}
	if doc.err != nil {
		return nil, doc.err
	}
	return io.NopCloser(bytes.NewReader(doc.content)), nil
}

// readSoFar returns the results of all Gets, sorted by key.
func (l *fleetListing) readSoFar() iter.Seq2[string, fetchedDocument] {
	return func(yield func(string, fetchedDocument) bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, key := range slices.Sorted(maps.Keys(l.documents)) {
			if !yield(key, l.documents[key]) {
				return
			}
		}
	}
}

// Put implements store.Store, and fails.
func (l *fleetListing) Put(context.Context, string, store.Source, store.PutOptions) (store.Info, error) {
	return store.Info{}, errReadOnly
}

// Delete implements store.Store, and fails.
func (l *fleetListing) Delete(context.Context, string) error { return errReadOnly }

// String returns the URL with which other commands open the repository.
func (l *fleetListing) String() string { return strings.TrimSuffix(l.st.String()+"/"+l.parent, "/") }
