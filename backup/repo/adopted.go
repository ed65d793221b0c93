package repo

import (
	"context"
	"iter"
	"path"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// Adoptions are read when the first unsigned object is met, so other repositories pay nothing for them.

// listWithAdoptions lists the repository. JudgeSegment knows who has adopted a segment once it is listed.
func (r *Repo) listWithAdoptions(ctx context.Context) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		r.expireAdoptions()
		for info, err := range r.docs.Store.List(ctx, "", "") {
			if err == nil {
				err = r.loadAdoptions(ctx, info.Key)
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

func (r *Repo) expireAdoptions() {
	r.adoptedSnapshots.Expire()
	r.adoptedSegments.Expire()
}

// loadAdoptions loads those of segments if the key is that of an unsigned one.
func (r *Repo) loadAdoptions(ctx context.Context, key string) error {
	if len(path.Base(key)) < object.ProofSize && object.IsSegmentKey(key) {
		err := r.adoptedSegments.Load(ctx)
		if r.docs.Trust != nil && (err == nil || object.IsRefusal(err)) { // a backup lists the segments too
			r.docs.Trust.Ring.SetNewer(r.Store().String()+"/"+AdoptionPrefix, err)
		}
		return object.ExceptRefusal(err)
	}
	return nil
}

// applyAdoption makes the host that has adopted an unsigned manifest its signer.
func (r *Repo) applyAdoption(ctx context.Context, key string, m *object.Manifest) error {
	if m.Signed.State != trust.Unsigned {
		return nil
	}
	if err := r.adoptedSnapshots.Load(ctx); err != nil {
		return err
	}
	by, want := r.adoptedSnapshots.Find(key)
	if by.State != trust.Trusted {
		return nil
	}
	got, err := ManifestSum(m)
	if m.Signed = by; got != want {
		m.Signed = trust.Verdict{State: trust.Forged}
	}
	return err
}
