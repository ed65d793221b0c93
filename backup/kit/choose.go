package kit

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Choose is Find for a restore. As with a restore point, a person must choose if a revocation excludes the
// version that was asked for, or may do so.
func (ks Store) Choose(ctx context.Context, host string, id object.SnapshotID) (*Manifest, error) {
	k, err := ks.Find(ctx, host, id)
	if err = cmp.Or(ks.docs.Trust.Newer(), err); err != nil {
		return nil, err
	}
	listed, err := ks.versions(ctx, host)
	at := slices.IndexFunc(listed, func(l object.Named[object.KitName]) bool { return l.ID.ID == k.ID })
	if err != nil || at < 0 {
		return k, err
	}
	restore := func(id object.SnapshotID) hint.Text {
		return hint.F("the earlier one: {steward restore kit --host %s --id %s}", host, id)
	}
	for i := 0; i < at && id == ""; i++ {
		if newer, _ := ks.read(ctx, listed[i]); newer != nil && newer.Signed.State == trust.Revoked {
			return nil, fail.Refused(fmt.Errorf("node kit %s was signed by %s after its key was revoked", newer.ID,
				newer.Signed.Host), restore(k.ID))
		}
	}
	for _, u := range ks.docs.Trust.Unverified() {
		isSpared := func(l object.Named[object.KitName]) bool { return !u.Covers(k.Signed.Key, l.Modified) }
		if isSpared(listed[at]) {
			continue
		}
		advice := hint.F("if that is false, add --ignore-unverified; see {steward backup trust list}")
		if i := slices.IndexFunc(listed[at:], isSpared); i >= 0 {
			advice = hint.F("%s; otherwise %s", advice, restore(listed[at+i].ID.ID))
		}
		return nil, fail.Refused(fmt.Errorf("node kit %s of %s may be revoked: %s", k.ID, host, u), advice)
	}
	return k, nil
}
