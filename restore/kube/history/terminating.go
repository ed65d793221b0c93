package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/vitals"
)

// A OngoingDeletion has begun, and not ended.
type OngoingDeletion struct {
	kube.Ref
	Key string
	// Began is by the API server's clock, in whole seconds.
	Began time.Time
	// Before is the last revision without it; 0 if the history that was read does not reach back so far.
	Before revision.Revision

	seen    int64 // the first revision that is known to have it
	version int64 // etcd's count of the key's changes up to seen
	binding converge.Binding
	// goneClaim is the last state of the claim that a volume was bound to.
	goneClaim            *OngoingDeletion
	isBound, isEphemeral bool
}

// A TerminatingFinder follows changes in their order. Its memory grows with the number of the objects that it follows.
type TerminatingFinder struct {
	// Keys may be nil.
	Keys kube.Decrypter
	// Encrypted is why some could not be read.
	Encrypted error
	// SawKubernetes reports that a change was of a key under the API server's default prefix.
	SawKubernetes bool

	byKey map[string]OngoingDeletion // Began is zero for those that stay
	// isPartial is set if only the latest changes were read.
	isPartial bool
	prefix    string
	reader    *kube.Reader
	// lease is the last record of controllersLease.
	lease []byte
	// decoding is the time spent on objects.
	decoding time.Duration
}

// decodePatience bounds the decoding of objects, which may be an attacker's.
const decodePatience = 30 * time.Second

// HasObjects reports whether any namespace, CRD, claim or volume was found.
func (f *TerminatingFinder) HasObjects() bool { return len(f.byKey) > 0 }

// prefixOf returns the API server's prefix, with a closing slash, for the key of a followed object.
func prefixOf(key []byte) ([]byte, bool) {
	dir := key[:bytes.LastIndexByte(key, '/')+1]
	above := dir[:bytes.LastIndexByte(bytes.TrimSuffix(dir, []byte("/")), '/')+1]
	if prefix, ok := bytes.CutSuffix(above, []byte("persistentvolumeclaims/")); ok {
		return prefix, true
	}
	for _, name := range []string{"namespaces/", "persistentvolumes/"} {
		if prefix, ok := bytes.CutSuffix(dir, []byte(name)); ok {
			return prefix, true
		}
	}
	return bytes.CutSuffix(dir, []byte("apiextensions.k8s.io/customresourcedefinitions/"))
}

// ReadFile follows the changes in a db file, from a revision on.
func (f *TerminatingFinder) ReadFile(ctx context.Context, db string, first revision.Revision) error {
	f.isPartial = first > 0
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

func (f *TerminatingFinder) follow(r revision.Record) error {
	key, err := r.Key()
	f.SawKubernetes = f.SawKubernetes || bytes.HasPrefix(key, []byte(kube.DefaultPrefix+"/"))
	if bytes.HasSuffix(key, []byte(controllersLease)) && !r.Tombstone {
		f.lease = append(f.lease[:0], r.Value...)
	}
	prefix, ok := prefixOf(key)
	if err != nil || !ok {
		return err
	}
	kv, err := revision.ParseKeyValue(r.Value)
	if err != nil || r.Tombstone {
		f.forget(string(key))
		return err
	}
	began := time.Now()
	was, now := f.byKey[string(key)], f.decode(string(prefix), kv)
	if f.decoding += time.Since(began); f.decoding > decodePatience {
		return fmt.Errorf("decoding the objects takes more than %v", decodePatience)
	}
	switch {
	case !now.Began.IsZero() && now.Began.Equal(was.Began):
		now.Before, now.seen, now.version = was.Before, was.seen, was.version
	case was.version > 0 && was.version+1 == now.version:
		now.Before = r.Revision - 1
	}
	if now.binding.Claim == was.binding.Claim {
		now.goneClaim = was.goneClaim
	}
	if f.byKey == nil {
		f.byKey = map[string]OngoingDeletion{}
	}
	f.byKey[now.Key] = now
	return nil
}

func (f *TerminatingFinder) decode(prefix string, kv revision.KeyValue) OngoingDeletion {
	d := OngoingDeletion{Key: string(kv.Key), seen: kv.ModRevision, version: kv.Version}
	isDefinition := bytes.Contains(kv.Key, []byte("/customresourcedefinitions/"))
	if isDefinition && bytes.HasPrefix(kv.Value, []byte("{")) && !bytes.Contains(kv.Value, []byte(`"deletionTimestamp"`)) {
		return d // the schemas of CRDs have megabytes
	}
	if f.reader == nil || prefix != f.prefix {
		f.prefix, f.reader = prefix, kube.NewReader(kube.Options{Prefix: prefix, Keys: f.Keys})
	}
	o, ok := f.reader.Object(kv)
	if !ok || vitals.IsCanary(o.Ref) {
		return d
	}
	d.readBinding(o)
	if meta, err := o.Meta(); errors.Is(err, kube.ErrEncrypted) {
		f.Encrypted = err
	} else if err == nil && meta.DeletionTimestamp != nil {
		d.Ref, d.Began = o.Ref, meta.DeletionTimestamp.Time
	}
	return d
}

// Found returns the deletions that are under way after the last change, the newest first. A namespace
// stands for its claims.
func (f *TerminatingFinder) Found() (all []OngoingDeletion) {
	for _, d := range f.byKey {
		if !d.Began.IsZero() && f.beside(d, kube.Ref{Resource: "namespaces", Name: d.Namespace}).Began.IsZero() {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b OngoingDeletion) int { return byAge(b, a) })
	return all
}

// beside returns what is known of a namespace, claim or volume in the same cluster as another object.
func (f *TerminatingFinder) beside(d OngoingDeletion, ref kube.Ref) OngoingDeletion {
	prefix, _ := prefixOf([]byte(d.Key))
	return f.byKey[path.Join(string(prefix), ref.Resource, ref.Namespace, ref.Name)]
}
