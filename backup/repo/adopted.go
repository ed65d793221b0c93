package repo

import (
	"context"
	"iter"
	"path"

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/backup/adoption"
)

// Adoptions are read when the first unsigned object is met, so other repositories pay nothing for them.

// listWithAdoptions lists the repository. JudgeSegment knows who has adopted a segment once it is listed.
func (r *Repo) listWithAdoptions(ctx context.Context) iter.Seq2[store.Info, error] {
	return func(yield func(store.Info, error) bool) {
		r.adoptedSnapshots.Expire()
		r.adoptedSegments.Expire()
		for info, err := range r.docs.Store.List(ctx, "", "") {
			tooShortForProof := len(path.Base(info.Key)) < object.ProofSize
			if err == nil && tooShortForProof && object.IsSegmentKey(info.Key) {
				err = r.adoptedSegments.Load(ctx)
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

// applyAdoption makes the host that has adopted an unsigned manifest its signer.
func (r *Repo) applyAdoption(ctx context.Context, key string, m *manifest.Manifest) error {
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
	got, err := adoption.ManifestSum(m)
	if m.Signed = by; got != want {
		m.Signed = trust.Verdict{State: trust.Forged}
	}
	return err
}
