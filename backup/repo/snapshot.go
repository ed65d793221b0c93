package repo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

// ErrNoData means that a manifest has no data object: the backup is lost.
var ErrNoData = errors.New("the data object is missing")

// Manifest is Inspect for using the backup: it refuses one that is not trusted (trust.ErrUntrusted,
// fail.Unsafe).
func (r *Repo) Manifest(ctx context.Context, e Entry) (*object.Manifest, error) {
	m, err := r.Inspect(ctx, e)
	if err != nil {
		return nil, err
	}
	signer := m.Source.Host
	if m.MadeFrom != nil {
		signer = m.MadeFrom.Host
	}
	if err := r.docs.Trust.Accept("backup "+string(m.ID), m.Signed, signer); err != nil {
		return nil, err
	}
	return m, nil
}

// Inspect reads and checks the manifest of one entry, whoever signed it. The data object must exist with the
// size in the manifest (ErrNoData, ErrDamaged). Inspect requests the size if the listing did not have it.
func (r *Repo) Inspect(ctx context.Context, e Entry) (*object.Manifest, error) {
	m, err := ReadManifest(ctx, r, e)
	if err != nil {
		return nil, err
	}
	data := e.Data
	if data.Key != m.Object.Key || data.Size != m.Object.Size {
		data, err = r.docs.Stat(ctx, m.Object.Key)
	}
	switch {
	case errors.Is(err, store.NotFound):
		return nil, fmt.Errorf("backup %s: %w: %s", e.ID, ErrNoData, m.Object.Key)
	case err != nil:
		return nil, fmt.Errorf("backup %s: %w", e.ID, err)
	case data.Size != m.Object.Size:
		return nil, fmt.Errorf("backup %s: %w: %s has %d bytes, its manifest says %d", e.ID,
			object.ErrDamaged, m.Object.Key, data.Size, m.Object.Size)
	}
	return m, nil
}

// ReadManifest reads and checks the manifest of an entry, whoever signed it, but not its data.
func ReadManifest(ctx context.Context, r *Repo, e Entry) (*object.Manifest, error) {
	key := object.ManifestKey(e.Timeline, e.Revision, e.ID)
	doc, err := r.docs.Read(ctx, key)
	if err != nil && !errors.Is(err, object.ErrDamaged) {
		return nil, fmt.Errorf("backup %s: %w", e.ID, err)
	}
	var m *object.Manifest
	if err == nil {
		m, err = object.DecodeManifest(doc)
	}
	if err != nil {
		return nil, explainUnsigned(ctx, r.docs, e, doc, fmt.Errorf("backup %s: %s: %w", e.ID, key, err))
	}
	if m.Cluster != r.docs.Cluster || object.ManifestKey(m.Timeline, m.Database.Revision, m.ID) != key {
		return nil, fmt.Errorf("backup %s: %s: %w: it describes backup %s of cluster %q at revision %d of %s",
			e.ID, key, object.ErrDamaged, m.ID, m.Cluster, m.Database.Revision, m.Timeline)
	}
	if r.docs.Trust != nil {
		m.Signed, m.Signature = r.docs.Judge(ctx, trust.Host, key, doc, e.Manifest.Modified)
	}
	if err := r.applyAdoption(ctx, key, m); err != nil {
		return nil, fmt.Errorf("backup %s: %w", e.ID, err)
	}
	return m, nil
}

// explainUnsigned adds to the error of a manifest that no trusted host has signed it. If only pinned keys
// count, it is then ignored. Otherwise, an attacker could block a restore with an unreadable newest backup.
func explainUnsigned(ctx context.Context, docs *object.Documents, e Entry, doc []byte, wrong error) error {
	if !docs.Trust.Decided() && !errors.Is(wrong, object.ErrNewerFormat) {
		return wrong
	}
	v, _ := docs.Judge(ctx, trust.Host, e.key(), doc, e.Manifest.Modified)
	if errors.Is(wrong, store.Unreadable) {
		v.State = trust.Unread
	}
	refusal := docs.Trust.Accept("it", v, "")
	if refusal == nil {
		return wrong
	}
	err := fmt.Errorf("%w; %w", wrong, refusal)
	if v.State == trust.Unread { // no override helps
		return fail.New(fail.Wanting, err, store.HintFor(wrong))
	}
	return err
}

// encodeManifest signs a manifest, unless it is a copy, which keeps the signature of the original.
func encodeManifest(docs *object.Documents, key string, m *object.Manifest) ([]byte, error) {
	if m.Signed.State == "" {
		if err := m.Validate(); err != nil {
			return nil, err
		}
		return docs.Seal(key, "snapshot", object.ManifestFormat, m)
	}
	doc, err := object.EncodeManifest(m)
	if err != nil || m.Signature == (trust.Signature{}) {
		return doc, err
	}
	return object.WithSignature(doc, m.Signature)
}

// PutData stores a snapshot's data: exclusively, with the hash in the manifest and the store's lock, whose
// end it sets in m. It needs only the ID, timeline, revision and object of m, so the database can still be
// read at the same time.
func (r *Repo) PutData(ctx context.Context, m *object.Manifest, src store.Source) error {
	o := m.Object
	switch {
	case o.Key != object.DataKey(m.Timeline, m.Database.Revision, m.ID, o.Encrypted()):
		return fmt.Errorf("put the data of backup %s: unexpected name %q", m.ID, o.Key)
	case src.Size != o.Size || src.SHA256 != o.SHA256 || o.SHA256 == object.SHA256{}:
		return fmt.Errorf(
			"put %s: the source has %d bytes with SHA-256 %x, the manifest says %d bytes with %s", o.Key,
			src.Size, src.SHA256, o.Size, o.SHA256)
	}
	info, err := r.docs.Store.Put(ctx, o.Key, src, store.PutOptions{IfAbsent: true, Retain: true})
	if err != nil {
		return fmt.Errorf("put the data of backup %s: %w", m.ID, err)
	}
	if info.Size != o.Size {
		return fmt.Errorf("put %s: %d bytes were stored, not %d", o.Key, info.Size, o.Size)
	}
	m.RetainUntil = info.RetainUntil.UTC()
	return nil
}

// PutManifest completes a backup after PutData. A manifest never changes.
func (r *Repo) PutManifest(ctx context.Context, m *object.Manifest) error {
	if m.Cluster != r.docs.Cluster {
		return fmt.Errorf("put the manifest of backup %s: it is of cluster %q, this is the repository of %q",
			m.ID, m.Cluster, r.docs.Cluster)
	}
	key := object.ManifestKey(m.Timeline, m.Database.Revision, m.ID)
	doc, err := encodeManifest(r.docs, key, m)
	if err != nil {
		return fmt.Errorf("put the manifest of backup %s: %w", m.ID, err)
	}
	_, err = r.docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true, Retain: true})
	if errors.Is(err, store.Exists) {
		if there, err2 := r.docs.Read(ctx, key); err2 == nil && bytes.Equal(there, doc) {
			return nil // a resumed copy
		}
	}
	if err != nil {
		return fmt.Errorf("put the manifest of backup %s: %w", m.ID, err)
	}
	return nil
}

// Data reads length bytes of a backup's object from offset; a negative length means to the end.
func (r *Repo) Data(ctx context.Context, m *object.Manifest, offset, length int64) (io.ReadCloser, error) {
	return r.docs.Store.Get(ctx, m.Object.Key, offset, length)
}
