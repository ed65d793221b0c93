package rekey

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
)

const (
	intentKey    = object.CoordinationPrefix + "rekey.json"
	intentFormat = 1
)

// intent is the first object of a rekeyed repository. An age header does not name its recipients, so this is
// how a later run knows for whom the objects of an earlier one were written.
type intent struct {
	From       repo.Identity `json:"from"`
	Recipients []string      `json:"recipients"` // sorted
	// Created becomes that of the new repository. It differs from the source's, so that a copy refuses to mix
	// the objects of the two.
	Created time.Time `json:"created"`
}

const emptyHint = "rekey to an empty location: another prefix, or a new directory"

// claimTarget makes To the repository of this rekey, or checks that it is.
func (r *run) claimTarget(ctx context.Context) error {
	from, _ := r.From.Identity()
	want := intent{From: from, Recipients: slices.Sorted(slices.Values(r.result.Recipients))}
	docs := r.To.Documents()
	doc, err := docs.Read(ctx, intentKey)
	if errors.Is(err, store.NotFound) {
		doc, err = r.writeIntent(ctx, want)
	}
	if err != nil {
		return err
	}
	var has intent
	if err := object.Unseal("rekey", intentFormat, doc, &has); err != nil {
		return fail.Refused(fmt.Errorf("%s/%s: %w", docs.Store, intentKey, err), emptyHint)
	}
	signed, _ := docs.Judge(ctx, trust.Host, intentKey, doc, time.Time{})
	switch {
	case signed.State != trust.Trusted:
		return fail.Refused(fmt.Errorf("the rekey in %s was begun by a machine that is not trusted here (%s)",
			docs.Store, signed), "continue on that machine, or "+emptyHint)
	case has.From.ClusterID != from.ClusterID || !has.From.Created.Equal(from.Created):
		return fail.Refused(fmt.Errorf("%s was rekeyed from another repository", docs.Store), emptyHint)
	case !slices.Equal(has.Recipients, want.Recipients):
		return fail.Refused(fmt.Errorf("%s was rekeyed for other recipients: %s", docs.Store,
			strings.Join(has.Recipients, ", ")), "pass these with --recipient, or "+emptyHint)
	}
	if err := r.To.Admit(ctx, from.ClusterID, has.Created); err != nil {
		return err
	}
	if now, _ := r.To.Identity(); !now.Created.Equal(has.Created) {
		return fail.Refused(fmt.Errorf("%s holds another repository", docs.Store), emptyHint)
	}
	return nil
}

// writeIntent stores the intent in an empty location, and returns its document.
func (r *run) writeIntent(ctx context.Context, in intent) ([]byte, error) {
	docs := r.To.Documents()
	for info, err := range docs.Store.List(ctx, "", "") {
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(info.Key, object.CoordinationPrefix) {
			return nil, fail.Refused(fmt.Errorf("%s is not empty, and not the result of a rekey", docs.Store),
				emptyHint)
		}
	}
	in.Created = time.Now().UTC()
	doc, err := docs.Seal(intentKey, "rekey", intentFormat, in)
	if err == nil {
		_, err = docs.Write(ctx, intentKey, doc, store.PutOptions{IfAbsent: true})
	}
	return doc, err
}

// copyDocuments copies the successors and the lists of allowed signers, with their signatures.
func (r *run) copyDocuments(ctx context.Context) error {
	for _, prefix := range []string{"successors/", "signers/"} {
		for info, err := range r.From.Store().List(ctx, prefix, "") {
			// Adopted objects get new bytes, and signatures of their own.
			isAdoption := strings.HasPrefix(info.Key, string(repo.AdoptedSnapshots)) ||
				strings.HasPrefix(info.Key, string(repo.AdoptedSegments))
			if err == nil && !isAdoption && !r.From.Trust().IsDismissed(info.Key) {
				err = r.copyDocument(ctx, info.Key)
			}
			if err != nil {
				return fmt.Errorf("copy %s: %w", prefix, err)
			}
		}
	}
	if err := timeline.CopyNotes(ctx, r.From, r.To); err != nil {
		return err
	}
	for _, err := range r.From.Store().List(ctx, object.CAPrefix, "") {
		r.result.Authority = true
		return err
	}
	return nil
}

func (r *run) copyDocument(ctx context.Context, key string) error {
	doc, err := r.From.Documents().Read(ctx, key)
	if err != nil {
		return err
	}
	problem := verify.CheckSealed(key, doc)
	if problem == "" {
		_, err = r.To.Documents().Write(ctx, key, doc, store.PutOptions{IfAbsent: true})
	}
	if errors.Is(err, store.Exists) {
		var there []byte
		if there, err = r.To.Documents().Read(ctx, key); err == nil && !bytes.Equal(there, doc) {
			problem = r.result.To + " holds another document of this name"
		}
	}
	if problem != "" {
		r.result.Problems = append(r.result.Problems, verify.Damage{Key: key, Problem: problem})
	}
	return err
}

// copyMarks copies the recorders' marks, reduced to the segments that were listed. Verifications are not
// copied: they are about other bytes.
func (r *run) copyMarks(ctx context.Context, from *repo.Catalog) error {
	for _, t := range from.Recorded {
		rec, ok, err := r.From.Marks().Recorded(ctx, t)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if segs := from.SegmentsOf(t); len(segs) > 0 {
			newest := slices.MaxFunc(segs,
				func(a, b object.Segment) int { return cmp.Compare(a.Last, b.Last) })
			if rec.Through > newest.Last {
				rec.Through, rec.Time = newest.Last, newest.ID.Time()
			}
		}
		if err := r.To.Marks().PutRecorded(ctx, rec); err != nil {
			return err
		}
	}
	return nil
}
