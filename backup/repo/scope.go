package repo

import (
	"context"
	"io"
	"iter"
	"strings"

	"etcd-steward/backup/store"
)

// scoped is one directory of a store, with keys relative to it. Errors have the whole key.
type scoped struct {
	st     store.Store
	prefix string // ends with a slash
}

var _ store.Store = scoped{}

func (s scoped) strip(i store.Info) store.Info {
	i.Key = strings.TrimPrefix(i.Key, s.prefix)
	return i
}

func (s scoped) Put(ctx context.Context, key string, src store.Source, opts store.PutOptions) (store.Info,
	error,
) {
	if opts.IfAbsent && !opts.Retain { // objects that are retained have unique names
		if err := store.CheckAbsent(ctx, s.st, s.prefix+key); err != nil {
			return store.Info{}, err
		}
	}
	i, err := s.st.Put(ctx, s.prefix+key, src, opts)
	return s.strip(i), err
}

func (s scoped) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return s.st.Get(ctx, s.prefix+key, offset, length)
}

func (s scoped) Head(ctx context.Context, key string) (store.Info, error) {
	i, err := s.st.Head(ctx, s.prefix+key)
	return s.strip(i), err
}

func (s scoped) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	if after != "" {
		after = s.prefix + after
	}
	return func(yield func(store.Info, error) bool) {
		for i, err := range s.st.List(ctx, s.prefix+prefix, after) {
			if !yield(s.strip(i), err) {
				return
			}
		}
	}
}

func (s scoped) Delete(ctx context.Context, key string) error { return s.st.Delete(ctx, s.prefix+key) }

// Unwrap returns the whole store.
func (s scoped) Unwrap() store.Store { return s.st }

// InnerKey returns the key in the whole store.
func (s scoped) InnerKey(key string) string { return s.prefix + key }

// String returns the directory's URL.
func (s scoped) String() string { return s.st.String() + "/" + strings.TrimSuffix(s.prefix, "/") }
