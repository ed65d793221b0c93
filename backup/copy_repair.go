package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
)

// allResults returns a repository's verification results, whoever signed them. To a copy, a failed one is
// only a reason to read the object, or to leave the result behind.
func allResults(r *repo.Repo) coord.Marks {
	return coord.MarksOf(&object.Documents{Store: r.Store(), Cluster: r.Cluster()})
}

// repair replaces an object of the second store by the first one's, which must have a size and a hash, if
// reading it there has found damage. Any other result of that reading is returned. The damaged bytes are kept
// below damaged/, so a copy still removes nothing.
func (c *copier) repair(ctx context.Context, found error, key string, size int64, sum object.SHA256) error {
	if _, damaged := damage.Of(ctx, found); !damaged || errors.Is(found, store.Unreadable) {
		return found
	}
	to := c.o.To.Store()
	old, err := to.Head(ctx, key)
	missing := errors.Is(err, store.NotFound)
	if err == nil {
		aside := fmt.Sprintf("damaged/%d/%s", old.Modified.Unix(), key)
		err = c.putFrom(ctx, to, store.Info{Key: key, Size: old.Size}, aside,
			store.PutOptions{IfAbsent: true})
	}
	if err == nil || missing || errors.Is(err, store.Exists) {
		err = c.putFrom(ctx, c.o.From.Store(), store.Info{Key: key, Size: size, SHA256: sum}, key,
			store.PutOptions{IfAbsent: missing, Retain: !strings.HasPrefix(key, object.CoordinationPrefix)})
	}
	switch {
	case errors.Is(err, store.Denied), errors.Is(err, store.Locked):
		return damage.Errorf("%s is damaged in %s, which forbids replacing it; move it away with other keys, "+
			"and copy again: %w", key, to, err)
	case err != nil:
		return fmt.Errorf("%s is damaged in %s, and was not repaired: %w", key, to, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repaired = append(c.repaired, key)
	return nil
}

// putFrom writes an object of either store to a key of the second one.
func (c *copier) putFrom(ctx context.Context, from store.Store, what store.Info, key string,
	opts store.PutOptions,
) error {
	src := &ranged{
		ctx: ctx, size: what.Size, advance: func(int64) {},
		open: func(at int64) (io.ReadCloser, error) { return from.Get(ctx, what.Key, at, what.Size-at) },
	}
	defer src.close()
	_, err := c.o.To.Store().Put(ctx, key,
		store.Source{Reader: src, Size: what.Size, SHA256: what.SHA256}, opts)
	return err
}

// repairSegments compares the segments that have failed a verification in the second store.
func (c *copier) repairSegments(ctx context.Context, from *repo.Catalog, out *CopiedChanges) error {
	for _, t := range c.there.VerifiedChanges {
		results, err := allResults(c.o.To).VerifiedRanges(ctx, t)
		if err != nil {
			return err
		}
		passed := func(s object.Segment) bool {
			return !slices.ContainsFunc(results,
				func(v coord.VerifiedRange) bool { return !v.OK && v.First <= s.Last && s.First <= v.Last })
		}
		suspects := slices.DeleteFunc(from.SegmentsOf(t),
			func(s object.Segment) bool { return !s.Copied || passed(s) })
		for batch, err := range repo.RemainingInBatches(ctx, c.o.From, suspects) {
			if err != nil {
				return err
			}
			for _, s := range slices.DeleteFunc(batch, passed) {
				sum, err := verify.HashSegment(ctx, c.o.From, s, io.Discard)
				if err == nil {
					err = c.compareSegment(ctx, s, sum)
				}
				problem, err := copyProblem(ctx, err)
				if err != nil {
					return err
				}
				if problem != "" {
					out.Skipped, out.Failed = out.Skipped-1, out.Failed+1
					out.Problems = append(out.Problems, verify.Damage{Key: s.Key, Problem: problem})
				}
			}
		}
	}
	return nil
}

// compareSegment reads a segment in the second store. Only the hash in a signed name shows which of two
// different ones is right.
func (c *copier) compareSegment(ctx context.Context, s object.Segment, sum object.SHA256) error {
	there, err := verify.HashSegment(ctx, c.o.To, s, io.Discard)
	_, damaged := damage.Of(ctx, err)
	switch {
	case s.Proof != "":
		return c.repair(ctx, err, s.Key, s.Size, sum)
	case damaged && !errors.Is(err, store.Unreadable), err == nil && there != sum:
		return damage.Errorf("segment %s is unsigned, and %s holds different data under its name; move the "+
			"damaged one away, and copy again", s.Key, c.o.To.Store())
	}
	return err
}

// repairKits reads the node kits that were in both stores. They are small, and have no stored results.
func (c *copier) repairKits(ctx context.Context, from *repo.Catalog, out *Copied) error {
	theirs := kit.StoreOf(c.o.To.Documents())
	for _, l := range c.there.Kits {
		same := func(o object.Named[object.KitName]) bool { return o.Key == l.Key }
		if !l.ID.Manifest || !slices.ContainsFunc(from.Kits, same) {
			continue
		}
		var k *kit.Manifest
		_, err := c.copyDocument(ctx, l.Key)
		if err == nil {
			k, err = theirs.Inspect(ctx, l)
		}
		if err == nil {
			err = c.repair(ctx, theirs.CheckData(ctx, k), k.Object.Key, k.Object.Size, k.Object.SHA256)
		}
		if errors.Is(err, store.Unreadable) { // archived
			continue
		}
		problem, err := copyProblem(ctx, err)
		if err != nil {
			return err
		}
		if problem != "" {
			out.KitProblems = append(out.KitProblems, verify.Damage{Key: l.Key, Problem: problem})
		}
	}
	return nil
}
