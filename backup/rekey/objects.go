package rekey

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// The new bytes need a new signature, which must not vouch for more than the old one did. So an object is
// signed only if a trusted host had signed it. One that --allow-unsigned lets through is written unsigned.

// rekeyBackup stores a snapshot's data, and then its manifest.
func (r *run) rekeyBackup(ctx context.Context, e repo.Entry) error {
	defer r.advance(e.Data.Size)
	o, err := r.putBackup(ctx, e)
	return r.record(ctx, &r.result.Backups, e.Manifest.Key, o, err)
}

func (r *run) putBackup(ctx context.Context, e repo.Entry) (outcome, error) {
	m, err := r.From.Manifest(ctx, e)
	if err != nil {
		return outcome{}, err
	}
	if twin, ok := r.there.Find(e.ID); ok && twin.Manifest.Key != "" {
		has, err := r.To.Manifest(ctx, twin)
		if err != nil || has.Database.SHA256 != m.Database.SHA256 {
			return outcome{}, r.occupied(ctx, err)
		}
		return outcome{}, nil
	}
	out := *m
	if out.Object, out.RetainUntil, err = r.putData(ctx, m.Object); err != nil {
		return outcome{}, err
	}
	out.Signed, out.Signature = trust.Verdict{}, trust.Signature{}
	if m.Signed.State != trust.Trusted {
		out.Signed.State = trust.Unsigned
	}
	return outcome{out.Object.Size, out.Object.Encrypted()}, r.To.PutManifest(ctx, &out)
}

// occupied returns the error for a name that something else has taken in To. A failure of the store stays
// one.
func (r *run) occupied(ctx context.Context, err error) error {
	if _, about := damage.Of(ctx, err); err != nil && !about {
		return err
	}
	return damage.Errorf("%s holds something else under this name", r.To.Store())
}

// rekeyInBatches rekeys sorted segments and the members of folds. Members that were removed since the listing
// are a problem, as a single segment is.
func (r *run) rekeyInBatches(ctx context.Context, sorted []object.Segment) error {
	for group := range repo.GroupSegments(sorted, repo.FoldBatchSize) {
		batch, err := repo.UnfoldRemaining(ctx, r.From, group, repo.EveryFold)
		if err == nil {
			err = r.rekeySegments(ctx, batch, segmentWorkers)
		}
		for _, s := range group {
			if err == nil && s.Fold != nil {
				err = r.recordRemoved(ctx, s, batch)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordRemoved records a problem if the batch lacks a member of the fold f.
func (r *run) recordRemoved(ctx context.Context, f object.Segment, batch []object.Segment) error {
	if repo.IsFoldComplete(f, repo.FoldMembersIn(f, batch)) {
		return nil
	}
	return r.record(ctx, &r.result.Segments, f.Key, outcome{},
		damage.Errorf("segments between revisions %d and %d were removed during the rekey", f.First, f.Last))
}

// rekeySegments rekeys single segments in their order.
func (r *run) rekeySegments(ctx context.Context, segs []object.Segment, workers int) error {
	there, err := r.findRekeyed(ctx, segs)
	if err != nil {
		return err
	}
	return each(ctx, segs, workers, func(ctx context.Context, s object.Segment) (err error) {
		defer r.advance(s.Size)
		var o outcome
		if plain, _ := object.SplitProof(s.Key); !there[plain] {
			o, err = r.putSegment(ctx, s)
		}
		return r.record(ctx, &r.result.Segments, s.Key, o, err)
	})
}

// findRekeyed returns which of the segments an earlier run has written. The hash in a name changes, so they
// are recognized by the rest of it.
func (r *run) findRekeyed(ctx context.Context, segs []object.Segment) (map[string]bool, error) {
	there, firsts := map[string]bool{}, map[object.Timeline][]object.Revision{}
	for _, s := range segs {
		plain, _ := object.SplitProof(s.Key)
		there[plain], firsts[s.Timeline] = false, append(firsts[s.Timeline], s.First)
	}
	for _, revs := range firsts {
		slices.Sort(revs)
	}
	var near []object.Segment
	for _, s := range r.there.Segments {
		revs := firsts[s.Timeline]
		if i, _ := slices.BinarySearch(revs, s.First); i < len(revs) && revs[i] <= s.Last {
			near = append(near, s)
		}
	}
	for batch, err := range repo.RemainingInBatches(ctx, r.To, near) {
		if err != nil {
			return nil, err
		}
		for _, s := range batch {
			plain, _ := object.SplitProof(s.Key)
			if _, wanted := there[plain]; wanted && r.To.Trust().Uses(r.To.JudgeSegment(s)) {
				there[plain] = true
			}
		}
	}
	return there, nil
}

func (r *run) putSegment(ctx context.Context, s object.Segment) (outcome, error) {
	signed := r.From.JudgeSegment(s)
	if err := r.From.Trust().Accept("the segment", signed, ""); err != nil {
		return outcome{}, err
	}
	body, err := r.From.SegmentData(ctx, s) // it checks the signed hash
	if err != nil {
		return outcome{}, err
	}
	f, err := r.rewrap(body, s.Size, s.Encrypted)
	if err != nil {
		return outcome{}, err
	}
	defer f.close()
	s.Key, _ = object.SplitProof(s.Key)
	s.Proof = ""
	put := r.To.PutSegment
	if signed.State != trust.Trusted {
		put = r.To.PutSegmentCopy
	}
	return outcome{f.size, s.Encrypted}, put(ctx, s, f.source())
}

// splitOverlaps returns the segments that share no revision with another one, and the others in the order in
// which the store received them. That order decides contradictions, so it must be kept.
func splitOverlaps(sorted []object.Segment) (apart, overlapping []object.Segment) {
	var top object.Segment // reaches furthest so far
	for i, s := range sorted {
		before := top.Timeline == s.Timeline && top.Last >= s.First
		after := i+1 < len(sorted) && sorted[i+1].Timeline == s.Timeline && sorted[i+1].First <= s.Last
		if before || after {
			overlapping = append(overlapping, s)
		} else {
			apart = append(apart, s)
		}
		if top.Timeline != s.Timeline || s.Last > top.Last {
			top = s
		}
	}
	slices.SortFunc(overlapping, changelog.ByAge)
	return apart, overlapping
}

type listedKit = object.Named[object.KitName]

func kitManifests(c *repo.Catalog) []listedKit {
	return slices.DeleteFunc(slices.Clone(c.Kits), func(l listedKit) bool { return !l.ID.Manifest })
}

// rekeyKit stores a node kit's data, and then a manifest that contains the host's own.
func (r *run) rekeyKit(ctx context.Context, l listedKit) error {
	o, err := r.putKit(ctx, l)
	return r.record(ctx, &r.result.Kits, l.Key, o, err)
}

func (r *run) putKit(ctx context.Context, l listedKit) (outcome, error) {
	from, to := kit.StoreOf(r.From.Documents()), kit.StoreOf(r.To.Documents())
	k, err := from.Inspect(ctx, l)
	if err == nil {
		err = r.From.Trust().Accept(fmt.Sprintf("node kit %s of %s", k.ID, k.Host), k.Signed, k.Host)
	}
	if err != nil {
		return outcome{}, err
	}
	switch has, err := to.Inspect(ctx, l); {
	case err == nil && has.SHA256 == k.SHA256 &&
		(r.To.Trust().Uses(has.Signed) || has.Signed.State == trust.Revoked):
		return outcome{}, nil
	case !errors.Is(err, store.NotFound):
		return outcome{}, r.occupied(ctx, err)
	}
	data, _, err := r.putData(ctx, k.Object)
	if err != nil {
		return outcome{}, err
	}
	return outcome{data.Size, true}, to.PutRekeyed(ctx, from, k, data)
}
