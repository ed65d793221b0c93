package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Signer is a key that is trusted in a repository, or that has signed backups in it.
type Signer struct {
	trust.Pin
	// Backups and Verifications are what the key is trusted to sign.
	Backups       bool      `json:"backups"`
	Verifications bool      `json:"verifications"`
	Revoked       time.Time `json:"revoked,omitzero"`
	// Unverified is the earliest time since which a list that cannot be verified revokes the key.
	Unverified time.Time `json:"revoked_unverified,omitzero"`
	// Newest is the newest backup signed by the key, among those that Signers reads.
	Newest object.SnapshotID `json:"newest_backup,omitempty"`
	// Claimed is set if the key is not pinned: Host is only the backups' own claim.
	Claimed bool `json:"claimed,omitempty"`
}

// IsRevokedBy reports whether a verified revocation has ended the trust in the key by a time.
func (s Signer) IsRevokedBy(t time.Time) bool { return !s.Revoked.IsZero() && !s.Revoked.After(t) }

// signersRead is how many of the newest backups Signers reads.
const signersRead = 50

// Signers returns the pinned keys, and the unknown ones that have signed one of the newest backups, sorted by
// host.
func Signers(ctx context.Context, r *repo.Repo) ([]Signer, error) {
	byKey := map[trust.Key]*Signer{}
	for _, p := range r.Trust().Pins() {
		if p.Roles&(trust.Host|trust.Verifier) == 0 {
			continue
		}
		byKey[p.Key] = &Signer{
			Pin: p.Pin, Backups: p.Roles&trust.Host != 0, Verifications: p.Roles&trust.Verifier != 0,
			Revoked: p.Revoked,
		}
	}
	for _, u := range r.Trust().Unverified() {
		if s := byKey[u.Pin.Key]; s != nil && (s.Unverified.IsZero() || u.Since.Before(s.Unverified)) {
			s.Unverified = u.Since
		}
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	backups := catalog.Backups()
	backups = backups[max(0, len(backups)-signersRead):]
	manifests := make([]*object.Manifest, len(backups))
	err = point.Each(ctx, backups, func(ctx context.Context, i int, e repo.Entry) error {
		m, err := r.Inspect(ctx, e)
		if _, about := damage.Of(ctx, err); err != nil && !about {
			return err
		}
		manifests[i] = m
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, m := range manifests {
		if m == nil || m.Signed.State == trust.Unsigned || m.Signed.State == trust.Forged {
			continue
		}
		s := byKey[m.Signed.Key]
		if s == nil {
			s = &Signer{Pin: trust.Pin{Host: m.Source.Host, Key: m.Signed.Key}, Claimed: true}
			byKey[m.Signed.Key] = s
		}
		s.Newest = m.ID
	}
	var all []Signer
	for _, s := range byKey {
		all = append(all, *s)
	}
	slices.SortFunc(all, func(a, b Signer) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Key.String(), b.Key.String()))
	})
	return all, nil
}
