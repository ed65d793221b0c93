package backup

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
)

// Description is everything known about one backup.
type Description struct {
	Manifest *object.Manifest `json:"manifest"`
	// Verified is the last verification; nil if there was none.
	Verified *coord.Verification `json:"verified,omitempty"`
	Data     Stored              `json:"data"`
	// Signed is the signer of the manifest.
	Signed trust.Verdict `json:"signed"`
	// Imported says what is known of the age of an imported file; "" for any other backup.
	Imported string `json:"imported,omitempty"`
	// Unreadable is why the store does not return the data; "" if no reason is known.
	Unreadable string `json:"unreadable,omitempty"`
	// Log is the part of the change log after it; nil if there is none.
	Log *Follows `json:"change_log,omitempty"`
}

// Follows is the part of the change log that continues a backup: every revision up to To can be restored.
type Follows struct {
	To       object.Revision `json:"to"`
	Segments int             `json:"segments"`
	Bytes    int64           `json:"bytes"`
	// Reach is how far it was verified.
	Reach []verify.Reach `json:"verified_reach,omitempty"`
}

// Stored is an object's place in the store.
type Stored struct {
	Store string `json:"store"`
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
	// LockedUntil is when the store's lock ends; zero if there is none or if it is unknown.
	LockedUntil time.Time `json:"locked_until,omitzero"`
}

// Show reads one backup's manifest and the result of its last verification, and asks the store about its
// data. It does not read the data.
func Show(ctx context.Context, r *repo.Repo, id object.SnapshotID) (*Description, error) {
	inv, err := timeline.TakeInventory(ctx, r)
	if err != nil {
		return nil, err
	}
	if id == point.Newest || id == "" {
		newest, err := inv.Default(ctx)
		if err != nil {
			return nil, err
		}
		id = newest.Entry.ID
	}
	return describeBackup(ctx, inv, id)
}

func describeBackup(ctx context.Context, inv *timeline.Inventory, id object.SnapshotID,
) (*Description, error) {
	r, c := inv.Repo, inv.Catalog
	h, err := inv.WholeHistory(ctx)
	if err != nil {
		return nil, err
	}
	entries, err := point.Find(r, c, []object.SnapshotID{id})
	if err != nil {
		return nil, err
	}
	m, err := r.Inspect(ctx, entries[0])
	if err != nil {
		return nil, damage.Wanting(ctx, err)
	}
	m.Confirmation = h.Confirmation(m.ID)
	d := &Description{
		Manifest: m, Signed: m.Signed,
		Data: Stored{Store: r.Store().String(), Key: m.Object.Key, Bytes: m.Object.Size},
	}
	a, err := timeline.ReadArchive(ctx, r, c)
	if err != nil {
		return nil, err
	}
	for _, file := range append(h.Imports(), a.Imports()...) {
		if file.ID == m.ID {
			d.Imported = file.String()
		}
	}
	row, err := verify.Inspect(ctx, r, c, entries[0])
	if err != nil {
		return nil, err
	}
	if d.Verified = row.Verified; row.Unreadable {
		d.Unreadable = row.Problem
	}
	if d.Log, err = logAfter(ctx, r, c, entries[0]); err != nil {
		return nil, err
	}
	info, err := r.Store().Head(ctx, m.Object.Key)
	switch {
	case store.KindOf(err) == store.Denied: // a role without permission for this
	case err != nil:
		return nil, damage.Wanting(ctx, err)
	default:
		d.Data.LockedUntil = info.RetainUntil
	}
	return d, nil
}

// logAfter returns the segments that continue a backup, by their names.
func logAfter(ctx context.Context, r *repo.Repo, c *repo.Catalog, e repo.Entry) (*Follows, error) {
	segs, err := repo.TryUnfold(ctx, r, c.SegmentsOf(e.Timeline),
		func(s object.Segment) bool { return s.Holds(e.Revision) })
	if err != nil {
		return nil, err
	}
	segs = slices.DeleteFunc(segs, func(s object.Segment) bool { return s.Last <= e.Revision })
	w := changelog.Windows([]changelog.Snapshot{{Entry: e, Compact: changelog.UnknownCompact}}, segs)[0]
	if w.To == e.Revision {
		return nil, nil //nolint:nilnil // nothing follows
	}
	segs = slices.DeleteFunc(segs, func(s object.Segment) bool { return s.First > w.To })
	f := &Follows{To: w.To, Segments: repo.CountSegments(segs...)}
	for _, s := range segs {
		f.Bytes += s.Size
	}
	marks, err := r.Marks().VerifiedRanges(ctx, e.Timeline)
	if object.ExceptRefusal(err) != nil && store.KindOf(err) != store.Denied {
		return nil, err
	}
	_, f.Reach = verify.RunsOf(segs).Verified(marks, e.Revision+1, w.To)
	return f, nil
}
