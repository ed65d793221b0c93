package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/backup/adoption"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// copyDocuments copies the identity, the successors, the lists of allowed signers and the roster before any
// backup, so that the second store is a repository of this cluster from its first object on. Plans, leases
// and probes belong to a store and are not copied.
func (o *CopyOptions) copyDocuments(ctx context.Context) (int, error) {
	n := 0
	for _, prefix := range []string{"repository.json", "successors/", "signers/"} {
		for info, err := range o.From.Store().List(ctx, prefix, "") {
			if err != nil {
				return n, fmt.Errorf("list %s: %w", prefix, err)
			}
			wrote, err := o.copyDocument(ctx, info.Key)
			if err != nil {
				return n, err
			}
			if wrote {
				n++
			}
		}
	}
	if err := lineage.CopyNotes(ctx, o.From, o.To); err != nil {
		return n, err
	}
	if err := roster.CopyTo(ctx, o.From.Documents(), o.To.Documents()); !errors.Is(err, store.Denied) {
		return n, err
	}
	return n, nil // the backups matter more
}

// copyResults copies the verification results of the backups that are now in both stores, as they apply to
// the same bytes. An existing result stays: it has the time when that store was last read.
func (o *CopyOptions) copyResults(ctx context.Context, catalog *repo.Catalog, out *Copied) error {
	for _, b := range out.Backups {
		mark, ok := catalog.Verified[b.ID]
		if !ok || b.Action == copyFailed {
			continue
		}
		wrote, err := o.copyDocument(ctx, mark.Key)
		if err != nil {
			return err
		}
		if wrote {
			out.Documents++
		}
	}
	return nil
}

// copyDocument copies one sealed document, byte for byte, and reads it back. It copies no damaged document
// and replaces none.
func (o *CopyOptions) copyDocument(ctx context.Context, key string) (wrote bool, err error) {
	if strings.HasPrefix(key, adoption.Prefix) { // too large to transfer in every run
		if _, err := o.To.Store().Head(ctx, key); err == nil {
			return false, nil
		}
	}
	doc, err := verify.ReadDocument(ctx, o.From.Store(), key)
	if err != nil {
		return false, fmt.Errorf("copy %s: %w", key, err)
	}
	if problem := verify.CheckSealed(key, doc); problem != "" {
		if strings.HasPrefix(key, "coordination/") {
			return false, nil // not essential
		}
		// Garbage among the oldest versions cannot be removed, so it must not block the recovery.
		if key != "repository.json" && store.ReadsOldest(o.From.Store()) {
			return false, nil
		}
		return false, fail.New(fail.Wanting, fmt.Errorf("copy %s: %s", key, problem),
			hint.F("{steward backup verify --all}"))
	}
	_, err = o.To.Store().Put(ctx, key, store.Source{
		Reader: bytes.NewReader(doc), Size: int64(len(doc)),
		SHA256: sha256.Sum256(doc),
	}, store.PutOptions{IfAbsent: true})
	if errors.Is(err, store.Exists) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("copy %s: %w", key, err)
	}
	back, err := verify.ReadDocument(ctx, o.To.Store(), key)
	if err == nil && !bytes.Equal(back, doc) {
		err = errors.New("the copy differs from the original")
	}
	if err != nil {
		return false, fmt.Errorf("check the copy of %s: %w", key, err)
	}
	return true, nil
}
