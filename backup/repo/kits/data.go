package kits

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

	"etcd-steward/backup/repo/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/version"
)

// ErrUnencrypted is returned if there are no recipients: a kit has private keys.
var ErrUnencrypted = errors.New("node kits are always encrypted, and no recipients are configured")

// Put stores a kit of this host, unless its newest version has the same content and recipients. stored
// reports whether it did.
func (ks Kits) Put(ctx context.Context, host string, content []byte, to []age.Recipient, now time.Time) (
	k *Kit, stored bool, err error,
) {
	if len(to) == 0 {
		return nil, false, fail.Refused(ErrUnencrypted,
			"set encryption.recipients in the configuration, or pass --recipient age1...")
	}
	listed, err := ks.versions(ctx, host)
	if err != nil {
		return nil, false, err
	}
	k = &Kit{
		Cluster: ks.docs.Cluster, Host: host, Steward: version.Get().Version, Size: int64(len(content)),
		SHA256: sha256.Sum256(content),
	}
	last := ks.lastOwn(ctx, listed)
	if last != nil {
		same := last.SHA256 == k.SHA256 && slices.Equal(last.Object.Recipients, names(to))
		if same && ks.exists(ctx, last) {
			return last, false, nil
		}
		// this clock may have been ahead
		now = latest(now, last.Time().Add(time.Millisecond))
	}
	k.ID = object.NewSnapshotID(now)
	if err := ks.put(ctx, k, content, to); err != nil {
		return nil, false, fmt.Errorf("store the node kit of %s: %w", host, err)
	}
	return k, true, nil
}

func latest(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// lastOwn returns the newest version that this host has signed, or nil.
func (ks Kits) lastOwn(ctx context.Context, listed []sealed.Named[object.KitName]) *Kit {
	for _, l := range listed[:min(len(listed), manifestsRead)] {
		k, err := ks.read(ctx, l)
		if err == nil && (ks.docs.Trust == nil || k.Signed.State == trust.Trusted) {
			return k
		}
	}
	return nil
}

func (ks Kits) exists(ctx context.Context, k *Kit) bool {
	info, err := ks.docs.Stat(ctx, k.Object.Key)
	return err == nil && info.Size == k.Object.Size
}

// names returns the recipients as a manifest has them.
func names(to []age.Recipient) (all []string) {
	for _, r := range to {
		all = append(all, fmt.Sprint(r))
	}
	return all
}

// put stores the data first: without its manifest it is no kit.
func (ks Kits) put(ctx context.Context, k *Kit, content []byte, to []age.Recipient) error {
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
	doc, err := ks.docs.Seal(k.key(), "kit", format, k)
	if err == nil {
		_, err = ks.docs.Write(ctx, k.key(), doc, store.PutOptions{IfAbsent: true, Retain: true})
	}
	return err
}

// Open decrypts the content of a kit that Find returned, and checks every byte.
func (ks Kits) Open(ctx context.Context, k *Kit, ids []age.Identity) ([]byte, error) {
	content := make(buffer, k.Size)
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

// buffer is memory that several goroutines write at different offsets.
type buffer []byte

func (b buffer) WriteAt(p []byte, off int64) (int, error) {
	if off < 0 || off+int64(len(p)) > int64(len(b)) {
		return 0, io.ErrShortWrite
	}
	return copy(b[off:], p), nil
}

// CheckData reads the data of a kit and compares their hash with the manifest. It needs no identity.
func (ks Kits) CheckData(ctx context.Context, k *Kit) error {
	if err := envelope.CheckBytes(ctx, k.Object, ks.fetch(k), nil); err != nil {
		return fmt.Errorf("node kit %s of %s: %w", k.ID, k.Host, err)
	}
	return nil
}

func (ks Kits) fetch(k *Kit) envelope.Fetch {
	return func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		return ks.docs.Store.Get(ctx, k.Object.Key, offset, length)
	}
}

// CopyTo stores the kits that count in another repository, byte for byte and with their signatures. It skips
// those that are there, and returns the number of the others. It passes damaged kits to report, and continues
// with the next one.
func (ks Kits) CopyTo(ctx context.Context, to Kits, report func(key string, damage error)) (n int,
	err error,
) {
	listed, err := sealed.List(ctx, ks.docs, object.KitsPrefix, object.ParseKitKey)
	if err != nil {
		return 0, err
	}
	for _, l := range listed {
		if !l.ID.Manifest {
			continue
		}
		k, err := ks.read(ctx, l)
		if err != nil && sealed.Unusable(err) || err == nil && !ks.docs.Trust.Believes(k.Signed) {
			continue // `steward backup verify` reports it
		}
		if sealed.IsRefusal(err) {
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
	return errors.Is(err, envelope.ErrDamaged) || errors.Is(err, store.Unreadable) || sealed.Unusable(err)
}

// copyOne copies the data first. The store refuses them if their hash is not that in the manifest.
func (ks Kits) copyOne(ctx context.Context, to Kits, k *Kit) error {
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
