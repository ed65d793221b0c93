// Package terminating finds the namespaces and CRDs that are being deleted at a restore point. Their objects
// may all be there, but Kubernetes finishes the deletion as soon as it runs.
package terminating

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/vitals"
)

// A Deletion has begun, and not ended.
type Deletion struct {
	kube.Ref
	Key string
	// Began is by the API server's clock, in whole seconds.
	Began time.Time
	// Before is the last revision without it; 0 if the history that was read does not reach back so far.
	Before revision.Revision

	seen    int64 // the first revision that is known to have it
	version int64 // etcd's count of the key's changes up to seen
}

// A Finder follows changes in their order. Its memory grows with the number of namespaces and CRDs.
type Finder struct {
	// Keys may be nil.
	Keys kube.Decrypter
	// Encrypted is why some could not be read.
	Encrypted error

	byKey  map[string]Deletion // Began is zero for those that stay
	prefix string
	reader *kube.Reader
}

// prefixOf returns the API server's prefix, with a closing slash, for the key of a namespace or CRD.
func prefixOf(key []byte) ([]byte, bool) {
	dir := key[:bytes.LastIndexByte(key, '/')+1]
	if prefix, ok := bytes.CutSuffix(dir, []byte("namespaces/")); ok {
		return prefix, true
	}
	return bytes.CutSuffix(dir, []byte("apiextensions.k8s.io/customresourcedefinitions/"))
}

// ReadFile follows the changes in a db file, from a revision on.
func (f *Finder) ReadFile(ctx context.Context, db string, first revision.Revision) error {
	return dbfile.Read(db, func(file *dbfile.File) error {
		last, _, err := file.Revisions()
		if err != nil {
			return err
		}
		return file.Records(ctx, first, last, false, func(r revision.Record) (bool, error) {
			return true, f.follow(r)
		})
	})
}

func (f *Finder) follow(r revision.Record) error {
	key, err := r.Key()
	prefix, ok := prefixOf(key)
	if err != nil || !ok {
		return err
	}
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil || r.Tombstone {
		delete(f.byKey, string(key))
		return err
	}
	was, now := f.byKey[string(key)], f.decode(string(prefix), kv)
	switch {
	case !now.Began.IsZero() && now.Began.Equal(was.Began):
		now = was
	case was.version > 0 && was.version+1 == now.version:
		now.Before = r.Revision - 1
	}
	if f.byKey == nil {
		f.byKey = map[string]Deletion{}
	}
	f.byKey[now.Key] = now
	return nil
}

func (f *Finder) decode(prefix string, kv revision.KeyValue) Deletion {
	d := Deletion{Key: string(kv.Key), seen: kv.ModRevision, version: kv.Version}
	if bytes.HasPrefix(kv.Value, []byte("{")) && !bytes.Contains(kv.Value, []byte(`"deletionTimestamp"`)) {
		return d // the schemas of CRDs have megabytes
	}
	if f.reader == nil || prefix != f.prefix {
		f.prefix, f.reader = prefix, kube.NewReader(kube.Options{Prefix: prefix, Keys: f.Keys})
	}
	o, ok := f.reader.Object(kv)
	if !ok || vitals.IsCanary(o.Ref) {
		return d
	}
	if meta, err := o.Meta(); errors.Is(err, kube.ErrEncrypted) {
		f.Encrypted = err
	} else if err == nil && meta.DeletionTimestamp != nil {
		d.Ref, d.Began = o.Ref, meta.DeletionTimestamp.Time
	}
	return d
}

// Found returns the deletions that are under way after the last change, the newest first.
func (f *Finder) Found() (all []Deletion) {
	for _, d := range f.byKey {
		if !d.Began.IsZero() {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b Deletion) int {
		return cmp.Or(b.Began.Compare(a.Began), cmp.Compare(b.seen, a.seen), cmp.Compare(a.Key, b.Key))
	})
	return all
}
