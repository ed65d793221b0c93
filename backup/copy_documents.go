package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
)

const identityKey = "repository.json"

// copyDocuments copies the identity, the successors, the lists of allowed signers and the roster before any
// backup, so that the second store is a repository of this cluster from its first object on. Plans, leases
// and probes belong to a store and are not copied. A lost or damaged document is reported, and stops nothing.
func (c *copier) copyDocuments(ctx context.Context, out *Copied) error {
	keys := []string{identityKey}
	for _, prefix := range []string{"successors/", "signers/"} {
		for info, err := range c.o.From.Store().List(ctx, prefix, "") {
			if err != nil {
				return fmt.Errorf("list %s: %w", prefix, err)
			}
			if c.o.Recent && strings.HasPrefix(info.Key, repo.AdoptionPrefix) { // too large for every run
				if _, err := c.o.To.Store().Head(ctx, info.Key); err == nil {
					continue
				}
			}
			if !c.o.From.Trust().IsDismissed(info.Key) {
				keys = append(keys, info.Key)
			}
		}
	}
	for _, key := range keys {
		wrote, err := c.copyDocument(ctx, key)
		problem, err := copyProblem(ctx, err)
		switch {
		case err != nil:
			return err
		case wrote:
			out.Documents++
		// Garbage among the oldest versions cannot be removed, so it must not fail the recovery.
		case problem != "" && (key == identityKey || !store.ReadsOldest(c.o.From.Store())):
			out.DocumentProblems = append(out.DocumentProblems, verify.Damage{Key: key, Problem: problem})
		}
	}
	if err := timeline.CopyNotes(ctx, c.o.From, c.o.To); err != nil {
		return err
	}
	if err := coord.CopyRoster(ctx, c.o.From.Documents(), c.o.To.Documents()); !object.Unusable(err) {
		return object.ExceptRefusal(err)
	}
	return nil // the backups matter more
}

// copyResults copies the passed verifications of the backups that are now in both stores, as they apply to
// the same bytes. A failed one says nothing about the second store. An existing result stays: it has the time
// when that store was last read.
func (c *copier) copyResults(ctx context.Context, catalog *repo.Catalog, out *Copied) error {
	for _, b := range out.Backups {
		mark, ok := catalog.Verified[b.ID]
		if _, has := c.there.Verified[b.ID]; !ok || has || b.Action == copyFailed {
			continue
		}
		wrote := false
		v, _, err := allResults(c.o.From).Verification(ctx, b.ID)
		if err == nil && v.OK {
			wrote, err = c.copyDocument(ctx, mark.Key)
		}
		if _, err := copyProblem(ctx, err); err != nil { // a lost result only costs a verification
			return err
		}
		if wrote {
			out.Documents++
		}
	}
	return nil
}

// readSealed returns a document whose checksum matches.
func readSealed(ctx context.Context, r *repo.Repo, key string) ([]byte, error) {
	doc, err := verify.ReadDocument(ctx, r.Store(), key)
	if err != nil {
		return nil, fmt.Errorf("read from %s: %w", r.Store(), err)
	}
	if problem := verify.CheckSealed(key, doc); problem != "" {
		return nil, damage.Errorf("%s/%s: %s", r.Store(), key, problem)
	}
	return doc, nil
}

// copyDocument gives the second store an intact sealed document, byte for byte, and reads it back. It copies
// no damaged document, and replaces no other.
func (c *copier) copyDocument(ctx context.Context, key string) (wrote bool, err error) {
	doc, ours := readSealed(ctx, c.o.From, key)
	_, theirs := readSealed(ctx, c.o.To, key)
	problem, _ := damage.Of(ctx, ours)
	switch {
	case problem != "" && theirs == nil:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.onlyThere = append(c.onlyThere, verify.Damage{Key: key, Problem: problem})
		return false, nil
	case ours != nil, theirs == nil, errors.Is(theirs, store.Unreadable):
		return false, ours
	case errors.Is(theirs, store.NotFound):
		_, err = c.o.To.Documents().Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
	default:
		err = c.repair(ctx, theirs, key, int64(len(doc)), sha256.Sum256(doc))
	}
	if errors.Is(err, store.Exists) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("copy %s: %w", key, err)
	}
	back, err := verify.ReadDocument(ctx, c.o.To.Store(), key)
	if err == nil && !bytes.Equal(back, doc) {
		err = errors.New("the copy differs from the original")
	}
	if err != nil {
		return false, fmt.Errorf("check the copy of %s: %w", key, err)
	}
	return true, nil
}
