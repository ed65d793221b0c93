package storetest

import (
	"context"
	"io"
	"iter"

	"etcd-steward/backup/store"
)

// Hooks are called around the operations of a wrapped store, unless nil. op is put, get, head, list or
// delete. They may be called from several goroutines at once.
type Hooks struct {
	// Before runs before an operation.
	// If it returns an error, such as DeadError, the operation does not happen.
	Before func(ctx context.Context, op, key string) error
	// After runs after a successful operation other than list. Its error replaces the result: the response
	// was lost.
	After func(ctx context.Context, op, key string) error
}

// HookedStore is a store with hooks.
type HookedStore struct {
	store.Store
	hooks Hooks
}

// WithHooks puts hooks around a store.
func WithHooks(inner store.Store, hooks Hooks) *HookedStore { return &HookedStore{inner, hooks} }

// DeadError returns the error of an unreachable store.
func DeadError(op, key string) error {
	return &store.Error{Op: op, Key: key, Kind: store.Unreachable, Err: io.EOF}
}

// Unwrap returns the wrapped store.
func (s *HookedStore) Unwrap() store.Store { return s.Store }

func (s *HookedStore) before(ctx context.Context, op, key string) error {
	if s.hooks.Before == nil {
		return nil
	}
	return s.hooks.Before(ctx, op, key)
}

func hooked[T any](ctx context.Context, s *HookedStore, op, key string, run func() (T, error)) (T, error) {
	var none T
	if err := s.before(ctx, op, key); err != nil {
		return none, err
	}
	out, err := run()
	if err == nil && s.hooks.After != nil {
		err = s.hooks.After(ctx, op, key)
	}
	return out, err
}

// Put implements store.Store.
func (s *HookedStore) Put(ctx context.Context, key string, src store.Source, opts store.PutOptions,
) (store.Info, error) {
	return hooked(ctx, s, "put", key, func() (store.Info, error) { return s.Store.Put(ctx, key, src, opts) })
}

// Get implements store.Store.
func (s *HookedStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	body, err := hooked(ctx, s, "get", key, func() (io.ReadCloser, error) {
		return s.Store.Get(ctx, key, offset, length)
	})
	if err != nil && body != nil {
		_ = body.Close()
		body = nil
	}
	return body, err
}

// Head implements store.Store.
func (s *HookedStore) Head(ctx context.Context, key string) (store.Info, error) {
	return hooked(ctx, s, "head", key, func() (store.Info, error) { return s.Store.Head(ctx, key) })
}

// List implements store.Store.
func (s *HookedStore) List(ctx context.Context, prefix, after string) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		if err := s.before(ctx, "list", prefix); err != nil {
			yield(store.Info{}, err)
			return
		}
		s.Store.List(ctx, prefix, after)(yield)
	}
}

// Delete implements store.Store.
func (s *HookedStore) Delete(ctx context.Context, key string) error {
	_, err := hooked(ctx, s, "delete", key, func() (any, error) { return nil, s.Store.Delete(ctx, key) })
	return err
}
