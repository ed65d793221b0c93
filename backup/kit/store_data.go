package kit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/version"
)

// ErrUnencrypted is returned if there are no recipients: a kit has private keys.
var ErrUnencrypted = errors.New("node kits are always encrypted, and no recipients are configured")

// Put stores a kit of this host, unless its newest version has the same content and recipients. stored
// reports whether it did.
func (ks Store) Put(ctx context.Context, host string, content []byte, to []age.Recipient, now time.Time) (
	k *Manifest, stored bool, err error,
) {
	if len(to) == 0 {
		return nil, false, fail.Refused(ErrUnencrypted,
			"set encryption.recipients in the configuration, or pass --recipient age1...")
	}
	listed, err := ks.versions(ctx, host)
	if err != nil {
		return nil, false, err
	}
	k = &Manifest{
		Cluster: ks.docs.Cluster, Host: host, Steward: version.Get().Version, Size: int64(len(content)),
		SHA256: sha256.Sum256(content),
	}
	last := ks.lastOwn(ctx, listed)
	if last != nil {
		same := last.SHA256 == k.SHA256 && slices.Equal(last.Object.Recipients, storedNames(to))
		if same && ks.exists(ctx, last) {
			return last, false, nil
		}
		// this clock may have been ahead
		now = latestVersion(now, last.Time().Add(time.Millisecond))
	}
	k.ID = object.NewSnapshotID(now)
	if err := ks.put(ctx, k, content, to); err != nil {
		return nil, false, fmt.Errorf("store the node kit of %s: %w", host, err)
	}
	return k, true, nil
}

func latestVersion(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// lastOwn returns the newest version that this host has signed, or nil.
func (ks Store) lastOwn(ctx context.Context, listed []object.Named[object.KitName]) *Manifest {
	for _, l := range listed[:min(len(listed), manifestsRead)] {
		k, err := ks.read(ctx, l)
		if err == nil && (ks.docs.Trust == nil || k.Signed.State == trust.Trusted) {
			return k
		}
	}
	return nil
}

func (ks Store) exists(ctx context.Context, k *Manifest) bool {
	info, err := ks.docs.Stat(ctx, k.Object.Key)
	return err == nil && info.Size == k.Object.Size
}

// storedNames returns the recipients as a manifest has them.
func storedNames(to []age.Recipient) (all []string) {
	for _, r := range to {
		all = append(all, fmt.Sprint(r))
	}
	return all
}

// put stores the data first: without its manifest it is no kit.
func (ks Store) put(ctx context.Context, k *Manifest, content []byte, to []age.Recipient) error {
	var sealedData bytes.Buffer
	w, err := envelope.NewWriter(&sealedData, envelope.Options{Recipients: to, Workers: 1})
	if err != nil {
		return err
	}
	if _, err := w.Write(content); err != nil {
		w.Abort()
		return err
	}
	made, err := w.Close()
	if err != nil {
		return err
	}
	k.Object = made.Object(object.KitName{Host: k.Host, ID: k.ID}.Key())
	if err := k.validate(); err != nil {
		return err
	}
	_, err = ks.docs.Store.Put(ctx, k.Object.Key, store.Source{
		Reader: bytes.NewReader(sealedData.Bytes()), Size: k.Object.Size, SHA256: k.Object.SHA256,
	}, store.PutOptions{IfAbsent: true, Retain: true})
	if err != nil {
		return err
	}
	doc, err := ks.docs.Seal(k.key(), "kit", manifestFormat, k)
	if err == nil {
		_, err = ks.docs.Write(ctx, k.key(), doc, store.PutOptions{IfAbsent: true, Retain: true})
	}
	return err
}

// Open decrypts the content of a kit that Find returned, and checks every byte.
func (ks Store) Open(ctx context.Context, k *Manifest, ids []age.Identity) ([]byte, error) {
	content := make(sharedBuffer, k.Size)
	err := envelope.Decode(ctx, k.Object, k.Size, ks.fetch(k), content,
		envelope.DecodeOptions{Identities: ids, WholeObject: true})
	if err == nil && sha256.Sum256(content) != k.SHA256 {
		err = fmt.Errorf("%w: its content has another SHA-256 than its manifest says", envelope.ErrDamaged)
	}
	if err != nil {
		return nil, fmt.Errorf("open node kit %s of %s: %w", k.ID, k.Host, err)
	}
	return content, nil
}

// sharedBuffer is memory that several goroutines write at different offsets.
type sharedBuffer []byte

func (b sharedBuffer) WriteAt(p []byte, off int64) (int, error) {
	if off < 0 || off+int64(len(p)) > int64(len(b)) {
		return 0, io.ErrShortWrite
	}
	return copy(b[off:], p), nil
}

// CheckData reads the data of a kit and compares their hash with the manifest. It needs no identity.
func (ks Store) CheckData(ctx context.Context, k *Manifest) error {
	if err := envelope.CheckBytes(ctx, k.Object, ks.fetch(k), nil); err != nil {
		return fmt.Errorf("node kit %s of %s: %w", k.ID, k.Host, err)
	}
	return nil
}

func (ks Store) fetch(k *Manifest) envelope.Fetch {
	return func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		return ks.docs.Store.Get(ctx, k.Object.Key, offset, length)
	}
}

// CopyTo stores the kits that count in another repository, byte for byte and with their signatures. It skips
// those that are there, and returns the number of the others. It passes damaged kits to report, and continues
// with the next one.
func (ks Store) CopyTo(ctx context.Context, to Store, report func(key string, damage error)) (n int,
	err error,
) {
	listed, err := object.ListNamed(ctx, ks.docs, object.KitsPrefix, object.ParseKitKey)
	if err != nil {
		return 0, err
	}
	for _, l := range listed {
		if !l.ID.Manifest {
			continue
		}
		k, err := ks.read(ctx, l)
		if err != nil && object.Unusable(err) || err == nil && !ks.docs.Trust.Believes(k.Signed) {
			continue // `steward backup verify` reports it
		}
		if object.IsRefusal(err) {
			report(l.Key, err)
			continue
		}
		if err == nil {
			_, err = to.docs.Stat(ctx, l.Key)
			if err == nil {
				continue
			}
		}
		if errors.Is(err, store.NotFound) {
			if err = ks.CheckData(ctx, k); isDamage(err) {
				report(l.Key, err)
				continue
			}
			if err == nil {
				err = ks.copyOne(ctx, to, k)
			}
		}
		if err != nil {
			return n, fmt.Errorf("copy node kit %s of %s: %w", l.ID.ID, l.ID.Host, err)
		}
		n++
	}
	return n, nil
}

// isDamage reports whether an error is about the data of one kit, not about the store.
func isDamage(err error) bool {
	return errors.Is(err, envelope.ErrDamaged) || errors.Is(err, store.Unreadable) || object.Unusable(err)
}

// copyOne copies the data first. The store refuses them if their hash is not that in the manifest.
func (ks Store) copyOne(ctx context.Context, to Store, k *Manifest) error {
	doc, err := ks.docs.Read(ctx, k.key())
	if err != nil {
		return err
	}
	data, err := ks.docs.Store.Get(ctx, k.Object.Key, 0, -1)
	if err != nil {
		return err
	}
	defer func() { _ = data.Close() }()
	_, err = to.docs.Store.Put(ctx, k.Object.Key, store.Source{
		Reader: data, Size: k.Object.Size, SHA256: k.Object.SHA256,
	}, store.PutOptions{IfAbsent: true, Retain: true})
	if err != nil && !errors.Is(err, store.Exists) { // from an interrupted copy
		return err
	}
	_, err = to.docs.Write(ctx, k.key(), doc, store.PutOptions{IfAbsent: true, Retain: true})
	return err
}
