package timeline

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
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

// InventoryOfBackups lists a repository without checking the signatures of segments. It cannot locate a
// point.
func InventoryOfBackups(ctx context.Context, r *repo.Repo) (*Inventory, error) {
	c, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	return InventoryOf(ctx, r, c)
}

// InventoryOf returns the inventory of a listing that the caller has made. If r belongs to an inventory, the
// result shares its manifests and its history.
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

// UsersChanges is the function [UsersChanges], whose result it reads once for all searches of a listing.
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

// ListedCatalog returns a catalog in which no segment with this revision, or a later one, comes from a
// summary. If r belongs to an inventory, it lists again only if that one has skipped such a segment.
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

// listingGoodFor is how long a listing is used again. A recorder may add changes while a person reads a
// question.
const listingGoodFor = time.Minute

// Describes reports whether the inventory can stand in for a new one of r: it is recent, of the same
// repository, and was judged by the same keys.
func (inv *Inventory) Describes(r *repo.Repo, now time.Time) bool {
	return now.Sub(inv.taken) < listingGoodFor && r.Store().String() == inv.Repo.Store().String() &&
		slices.Equal(inv.pins, r.Trust().Pins())
}

// keptManifestsMax bounds the memory for manifests, of which any writer can store many. Others are read each
// time.
const keptManifestsMax = 16 << 20

// A manifestStore reads each manifest once, since a manifest never changes. It passes everything else on.
type manifestStore struct {
	store.Store
	inventory *Inventory

	mu    sync.Mutex
	read  map[string][]byte
	bytes int
}

// Unwrap lets package store see what kind of store it is.
func (s *manifestStore) Unwrap() store.Store { return s.Store }

// Get implements store.Store.
func (s *manifestStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	name, _ := object.ParseSnapshotKey(key)
	if !name.Manifest || offset != 0 || length >= 0 {
		return s.Store.Get(ctx, key, offset, length)
	}
	s.mu.Lock()
	doc, known := s.read[key]
	s.mu.Unlock()
	if known {
		return io.NopCloser(bytes.NewReader(doc)), nil
	}
	body, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, err
	}
	doc, err = io.ReadAll(io.LimitReader(body, object.MaxDocument+1))
	if err := errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes+len(doc) <= keptManifestsMax {
		s.read[key], s.bytes = doc, s.bytes+len(doc)
	}
	return io.NopCloser(bytes.NewReader(doc)), nil
}

const (
	// firstDigits are those with which the name of a timeline can begin.
	firstDigits = "0123456789abcdef"
	// hopsMax bounds the requests for one digit. Any writer can create more directories, and then a listing
	// is faster.
	hopsMax = 16
)

// errOutdated means that a catalog may lack a timeline, a snapshot or a recorder's mark.
var errOutdated = errors.New("the listing is out of date")

// CatchUpCatalog returns the catalog c of r's inventory, or a new one if c is old or the store has a further
// timeline, snapshot or recorder's mark. The inventory stays unchanged, and so does the point chosen from it.
//
// A recorder adds segments all the time, so those of a known timeline cause no listing. Its mark has their
// revisions.
func CatchUpCatalog(ctx context.Context, r *repo.Repo, c *repo.Catalog) (*repo.Catalog, error) {
	err := checkCurrent(ctx, r, c)
	if errors.Is(err, errOutdated) || errors.Is(err, store.Denied) {
		return listCatalog(ctx, r, object.RevisionMax)
	}
	return c, err
}

func checkCurrent(ctx context.Context, r *repo.Repo, c *repo.Catalog) error {
	inv := carriedBy(r)
	if inv == nil || time.Since(inv.taken) >= listingGoodFor {
		return errOutdated
	}
	ends := timelineEnds(c)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return checkMarks(ctx, r, c) })
	for _, digit := range firstDigits {
		g.Go(func() error { return checkTimelines(ctx, r.Store(), string(digit), ends) })
	}
	return g.Wait()
}

func checkMarks(ctx context.Context, r *repo.Repo, c *repo.Catalog) error {
	all, err := object.ListNamed(ctx, r.Documents(), coord.RecordedPrefix, coord.ParseRecordedKey)
	for _, mark := range all {
		if !slices.Contains(c.Recorded, mark.ID) {
			return errOutdated
		}
	}
	return err
}

// timelineEnds returns for each timeline the key after which a later snapshot sorts. Segments sort before it.
func timelineEnds(c *repo.Catalog) map[object.Timeline]string {
	ends, all := map[object.Timeline]string{}, InCatalog(c)
	for _, s := range c.Segments {
		all = append(all, s.Timeline)
	}
	for _, t := range slices.Compact(all) {
		ends[t] = t.String() + "/snapshots/"
	}
	for _, e := range WithArchive(c).Entries {
		ends[e.Timeline] = max(ends[e.Timeline], e.Data.Key, e.Manifest.Key)
	}
	return ends
}

// checkTimelines reads one key of each directory with a prefix, and skips the known rest of that directory.
func checkTimelines(ctx context.Context, st store.Store, prefix string, ends map[object.Timeline]string,
) error {
	after := ""
	for range hopsMax {
		key, err := firstKey(ctx, st, prefix, after)
		if key == "" {
			return err
		}
		dir, _, _ := strings.Cut(key, "/")
		t, err := object.ParseTimeline(dir)
		switch {
		case err != nil:
			after = dir + "0" // '0' follows '/'
		case key > ends[t]:
			return errOutdated
		default:
			after = ends[t]
		}
	}
	return errOutdated
}

// firstKey returns "" if there is none.
func firstKey(ctx context.Context, st store.Store, prefix, after string) (string, error) {
	for info, err := range st.List(store.ExpectListed(ctx, 1), prefix, after) {
		return info.Key, err
	}
	return "", nil
}
