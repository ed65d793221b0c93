package object

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Documents are the sealed documents of one repository. It signs what it writes, and judges who signed what
// it reads. It is safe for concurrent use once Trust is set.
type Documents struct {
	Store   store.Store // keys are relative to the repository
	Cluster string      // the repository's name, which signatures cover
	Trust   *trust.Policy

	mu       sync.Mutex
	ignored  []Ignored
	withheld map[string]error // by key; see Withheld
	refused  sync.Map         // errors by key; see Refused
	origin   *Documents       // keeps the ignored and the refused objects; see Through
}

// Through returns the same documents, read and written through a wrapper of their store.
func (d *Documents) Through(st store.Store) *Documents {
	return &Documents{Store: st, Cluster: d.Cluster, Trust: d.Trust, origin: cmp.Or(d.origin, d)}
}

// withheld is the error for a document that the store has and does not return. It matches ErrDamaged, because
// any writer can store such an object, and readers must pass over it in the same way. It may be intact, so
// code that reports or removes damage checks for store.Unreadable first.
type withheld struct{ error }

func (w withheld) Unwrap() []error { return []error{w.error, ErrDamaged} }

// Read returns a document's bytes, up to one more than MaxDocument. It also returns them with a Refusal.
func (d *Documents) Read(ctx context.Context, key string) ([]byte, error) {
	rc, err := d.Store.Get(ctx, key, 0, -1)
	if errors.Is(err, store.Unreadable) {
		return nil, withheld{err}
	}
	if err != nil {
		return nil, err
	}
	doc, err := io.ReadAll(io.LimitReader(rc, MaxDocument+1))
	if err = errors.Join(err, rc.Close()); err != nil {
		return doc, err
	}
	return doc, d.CheckVersion(ctx, key, doc, time.Time{})
}

// ReadVersion reads a document that is replaced by compare-and-swap; a missing one is nil. It reads the
// version first: if another host writes in between, the version is older than the document, and replacing it
// fails.
func (d *Documents) ReadVersion(ctx context.Context, key string) (doc []byte, info store.Info, err error) {
	info, err = d.Store.Head(ctx, key)
	if err == nil {
		doc, err = d.Read(ctx, key)
	}
	d.noteWithheld(key, err)
	switch {
	case errors.Is(err, store.NotFound):
		return nil, store.Info{}, nil
	case errors.Is(err, ErrDamaged): // an unreadable one can be replaced like an empty one
		return []byte{}, info, nil
	case IsRefusal(err):
		return doc, info, err
	case err != nil:
		return nil, store.Info{}, fmt.Errorf("read %s: %w", key, err)
	}
	return doc, info, nil
}

// Named is an object whose name has an ID.
type Named[T any] struct {
	ID T
	store.Info
}

// ListNamed returns the objects below a prefix whose keys parse accepts.
func ListNamed[T any](ctx context.Context, d *Documents, prefix string, parse func(key string) (T, error)) (
	[]Named[T], error,
) {
	var all []Named[T]
	for info, err := range d.Store.List(ctx, prefix, "") {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", prefix, err)
		}
		if id, err := parse(info.Key); err == nil {
			all = append(all, Named[T]{id, info})
		}
	}
	return all, nil
}

// Write stores a document with its hash. It does not replace one that a read has refused.
func (d *Documents) Write(ctx context.Context, key string, doc []byte, opts store.PutOptions) (store.Info,
	error,
) {
	if d.Refused(key) != nil {
		if _, err := d.Read(ctx, key); IsRefusal(err) { // it may be gone by now
			return store.Info{}, err
		}
	}
	return d.Store.Put(ctx, key, store.Source{
		Reader: bytes.NewReader(doc), Size: int64(len(doc)), SHA256: sha256.Sum256(doc),
	}, opts)
}

// updateTries bounds how often Update reads and writes a contended document.
const updateTries = 5

// Update replaces a document that several daemons write. It calls next, which returns the new document and
// the version that it replaces ("": none), until no other write interferes. On a store without conditional
// writes, the last writer wins.
func (d *Documents) Update(ctx context.Context, key string,
	next func() (doc []byte, etag string, err error),
) error {
	for range updateTries {
		doc, etag, err := next()
		if err != nil {
			return err
		}
		_, err = d.Write(ctx, key, doc, store.PutOptions{IfAbsent: etag == "", IfMatch: etag})
		if errors.Is(err, store.Unsupported) {
			_, err = d.Write(ctx, key, doc, store.PutOptions{})
		}
		switch {
		case err == nil:
			return nil
		case !Raced(err):
			return fmt.Errorf("write %s: %w", key, err)
		}
	}
	return fmt.Errorf("write %s: too much contention: gave up after %d attempts", key, updateTries)
}

// Raced reports whether a conditional write failed because of another one.
func Raced(err error) bool {
	return errors.Is(err, store.Exists) || errors.Is(err, store.Changed) || errors.Is(err, store.NotFound)
}

// Stat is the store's Head, also for roles that cannot read the object: they find it in a listing.
func (d *Documents) Stat(ctx context.Context, key string) (store.Info, error) {
	info, err := d.Store.Head(ctx, key)
	if !errors.Is(err, store.Denied) {
		return info, err
	}
	for info, err := range d.Store.List(ctx, key, "") {
		if err != nil || info.Key == key {
			return info, err
		}
		break
	}
	return store.Info{}, &store.Error{Op: "head", Key: key, Kind: store.NotFound, Err: err}
}

// Unusable reports whether an error is about a document itself, not about the store, and lets a
// reader pass over the document. A Refusal does not.
func Unusable(err error) bool {
	of := []error{ErrDamaged, ErrNewerFormat, store.NotFound, store.Damaged, store.Denied, store.Invalid}
	return !IsRefusal(err) && slices.ContainsFunc(of, func(kind error) bool { return errors.Is(err, kind) })
}

// ReadDated is ReadVersion for documents that are polled: on S3 it takes one request. now is the time of the
// store's answer; zero if it is unknown.
func (d *Documents) ReadDated(ctx context.Context, key string) (doc []byte, info store.Info, now time.Time,
	err error,
) {
	got, err := store.GetDated(ctx, d.Store, key)
	d.noteWithheld(key, err)
	switch {
	case errors.Is(err, store.NotFound):
		return nil, info, now, nil
	case err != nil && !errors.Is(err, store.Unreadable):
		return nil, info, now, fmt.Errorf("read %s: %w", key, err)
	case got != nil:
		doc, err = io.ReadAll(io.LimitReader(got, MaxDocument+1))
		if errors.Join(err, got.Close()) == nil {
			return doc, got.Info, got.Now, d.CheckVersion(ctx, key, doc, got.Modified)
		}
	}
	doc, info, err = d.ReadVersion(ctx, key)
	return doc, info, now, err
}

func (d *Documents) noteWithheld(key string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !errors.Is(ExceptRefusal(err), store.Unreadable):
		delete(d.withheld, key)
	case d.withheld == nil:
		d.withheld = map[string]error{key: err}
	default:
		d.withheld[key] = err
	}
}

// Withheld returns the store's refusal if the last ReadVersion of a key gave an empty document in its place.
func (d *Documents) Withheld(key string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.withheld[key]
}
