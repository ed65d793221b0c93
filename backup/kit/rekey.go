package kit

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// A rekeyed kit has two signatures. Whoever rekeyed it signs the new object. The host's own manifest is kept
// inside, and still vouches for the content: Open compares the SHA-256 of the tar file.

// checkOriginal returns an error unless the host's manifest describes the same kit.
func (k *Manifest) checkOriginal() error {
	if k.Original == nil {
		return nil
	}
	var o Manifest
	if err := object.Unseal("kit", manifestFormat, k.Original, &o); err != nil {
		return fmt.Errorf("its original: %w", err)
	}
	if o.ID != k.ID || o.Cluster != k.Cluster || o.Host != k.Host || o.Size != k.Size ||
		o.SHA256 != k.SHA256 || o.Original != nil {
		return errors.New("its original describes another kit")
	}
	return nil
}

// judgeKit returns who signed a manifest. Of two signatures, one that does not count decides.
func (ks Store) judgeKit(ctx context.Context, l object.Named[object.KitName], k *Manifest,
	doc []byte,
) trust.Verdict {
	v, _ := ks.docs.Judge(ctx, trust.Host, l.Key, doc, l.Modified)
	if k.Original != nil && v.State == trust.Trusted {
		v, _ = ks.docs.Judge(ctx, trust.Host, l.Key, k.Original, l.Modified)
	}
	if v.State == trust.Trusted && v.Host != k.Host {
		v.State = trust.Forged // no host speaks for another one
	}
	return v
}

// Inspect reads the manifest of a listed version, whoever signed it.
func (ks Store) Inspect(ctx context.Context, l object.Named[object.KitName]) (*Manifest, error) {
	return ks.read(ctx, l)
}

// PutRekeyed stores the manifest of a kit of another repository, whose data were stored here as data.
func (ks Store) PutRekeyed(ctx context.Context, from Store, k *Manifest, data object.DataObject) (err error) {
	out := *k
	out.Object = data
	if out.Original == nil {
		if out.Original, err = from.docs.Read(ctx, k.key()); err != nil {
			return err
		}
	}
	if err := out.validate(); err != nil {
		return fmt.Errorf("%w: %w", object.ErrDamaged, err)
	}
	doc, err := ks.docs.Seal(k.key(), "kit", rekeyedFormat, &out)
	if err == nil {
		_, err = ks.docs.Write(ctx, k.key(), doc, store.PutOptions{IfAbsent: true, Retain: true})
	}
	return err
}
