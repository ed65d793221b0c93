package timeline

import (
	"context"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Inventory is one listing of a repository, with the order of its histories.
type Inventory struct {
	Repo    *repo.Repo
	Catalog *repo.Catalog
	// Omitted is how many segments Catalog lacks because their signers are ruled out.
	Omitted int
	// History is empty unless there are several timelines, so that a single one costs no request.
	History *History
	// Unattended takes the default where a person would have to choose a history, as a rehearsal does.
	Unattended bool
	// PassedOver are backups that a restore point uses only if it names them, or names a revision.
	PassedOver map[object.SnapshotID]bool

	taken time.Time
	pins  []trust.Pinned

	mu     sync.Mutex
	widest *repo.Catalog // the listing that has taken least from a summary
	users  map[object.Timeline][]UsersChange
}

// TakeInventory returns the inventory that r belongs to, or else lists the repository.
func TakeInventory(ctx context.Context, r *repo.Repo) (*Inventory, error) {
	if inv := carriedBy(r); inv != nil {
		return inv, nil
	}
	c, err := repo.RecentCatalog(ctx, r, object.RevisionMax)
	if err != nil {
		return nil, err
	}
	omitted := thinOut(r, c)
	inv, err := InventoryOf(ctx, r, c)
	if err == nil {
		inv.Omitted = omitted
	}
	return inv, err
}

// forgedKept is how many segments that are ruled out stay in a catalog, so that notes can name them.
const forgedKept = 100

// thinOut removes the further ones, and counts them. Any writer can store very many, and each search for a
// point would copy them again.
func thinOut(r *repo.Repo, c *repo.Catalog) (omitted int) {
	forged := 0
	c.Segments = slices.Clone(slices.DeleteFunc(c.Segments, func(s object.Segment) bool {
		if v := r.JudgeSegment(s); r.Trust().Uses(v) || r.Trust().Decides(v) {
			return false
		}
		forged++
		return forged > forgedKept
	}))
	return max(0, forged-forgedKept)
}

// UnattendedRepo returns the repository of an inventory that takes the default history without a question.
func UnattendedRepo(ctx context.Context, r *repo.Repo) (*repo.Repo, error) {
	inv, err := TakeInventory(ctx, r)
	if err != nil {
		return nil, err
	}
	inv.Unattended = true
	return inv.Repo, nil
}

// InventoryOfBackups lists a repository without checking the signatures of segments. It cannot locate a point.
func InventoryOfBackups(ctx context.Context, r *repo.Repo) (*Inventory, error) {
	c, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	return InventoryOf(ctx, r, c)
}

// InventoryOf returns the inventory of a listing that the caller has made. If r belongs to an inventory, the result
// shares its manifests and its history.
func InventoryOf(ctx context.Context, r *repo.Repo, c *repo.Catalog) (_ *Inventory, err error) {
	inv := &Inventory{
		Catalog: c, History: &History{}, taken: time.Now(), pins: r.Trust().Pins(),
		widest: c, users: map[object.Timeline][]UsersChange{},
	}
	if first := carriedBy(r); first != nil {
		inv.Repo, inv.History, inv.Unattended, inv.Omitted = r, first.History, first.Unattended, first.Omitted
		inv.PassedOver = first.PassedOver
		return inv, nil
	}
	inv.Repo = repo.Through(r, &manifestStore{Store: r.Store(), inventory: inv, read: map[string][]byte{}})
	if inv.Branched() {
		if inv.History, err = ReadHistory(ctx, inv.Repo, c); err != nil {
			return nil, err
		}
	}
	return inv, nil
}

func carriedBy(r *repo.Repo) *Inventory {
	if st, ok := r.Store().(*manifestStore); ok {
		return st.inventory
	}
	return nil
}

// Branched reports whether there are several timelines.
func (inv *Inventory) Branched() bool { return len(InCatalog(inv.Catalog)) > 1 }

// WholeHistory is History, which it also reads for a single timeline.
func (inv *Inventory) WholeHistory(ctx context.Context) (*History, error) {
	if inv.Branched() {
		return inv.History, nil
	}
	return ReadHistory(ctx, inv.Repo, inv.Catalog)
}

// UsersChanges is UsersChanges, which it reads once for all searches of a listing.
func (inv *Inventory) UsersChanges(ctx context.Context, t object.Timeline) ([]UsersChange, error) {
	first := carriedBy(inv.Repo)
	first.mu.Lock()
	defer first.mu.Unlock()
	all, isRead := first.users[t]
	if isRead {
		return all, nil
	}
	all, err := UsersChanges(ctx, inv.Repo, t)
	if err == nil {
		first.users[t] = all
	}
	return all, err
}

// ListedCatalog returns a catalog in which no segment with this revision, or a later one, comes from a summary. If r
// belongs to an inventory, it lists again only if that one has skipped such a segment.
func ListedCatalog(ctx context.Context, r *repo.Repo, from object.Revision) (*repo.Catalog, error) {
	inv := carriedBy(r)
	if inv == nil {
		return listCatalog(ctx, r, from)
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	skipped := func(t object.Timeline) bool { return inv.widest.Summarized(t) >= max(from, 1) }
	if slices.ContainsFunc(InCatalog(inv.widest), skipped) {
		c, err := listCatalog(ctx, r, from)
		if err != nil {
			return nil, err
		}
		thinOut(r, c)
		inv.widest = c
	}
	return inv.widest, nil
}

func listCatalog(ctx context.Context, r *repo.Repo, from object.Revision) (*repo.Catalog, error) {
	if from == 0 {
		return r.FoldedCatalog(ctx)
	}
	return repo.RecentCatalog(ctx, r, from)
}

// listingGoodFor is how long a listing is used again. A recorder may add changes while a person reads a question.
const listingGoodFor = time.Minute

// Describes reports whether the inventory can stand in for a new one of r: it is recent, of the same
// repository, and was judged by the same keys.
func (inv *Inventory) Describes(r *repo.Repo, now time.Time) bool {
	return now.Sub(inv.taken) < listingGoodFor && r.Store().String() == inv.Repo.Store().String() &&
		slices.Equal(inv.pins, r.Trust().Pins())
}
