package survivor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
)

// StoredPoint is the newest restore point of the store, which a person can prefer to a salvage.
type StoredPoint struct {
	Revision object.Revision `json:"revision"`
	// Time is zero if it is unknown.
	Time time.Time `json:"time,omitzero"`
}

// storedBackups stand in for a damaged database. The store is of use but not needed, so its errors are notes.
type storedBackups struct {
	*Case
	repo    *repo.Repo
	how     point.Options
	newest  *point.Located // nil without a backup
	catalog *repo.Catalog
	harmed  *Directory // the one that gets the notes
}

func (c *Case) openStore(ctx context.Context, all []*Directory) *storedBackups {
	s := &storedBackups{Case: c, harmed: all[slices.IndexFunc(all, (*Directory).isHarmed)]}
	if c.options.Store == nil {
		return s
	}
	var ids []age.Identity
	var err error
	s.repo, ids, err = c.options.Store(ctx)
	if err == nil {
		s.how = point.Options{Identities: ids}
		s.newest, s.catalog, err = point.LocateListed(ctx, s.repo, point.Point{}, s.how)
	}
	if err != nil {
		s.newest = nil
		s.note(err)
		return s
	}
	c.stored = &StoredPoint{Revision: s.newest.Revision, Time: s.newest.AsOf}
	return s
}

func (s *storedBackups) note(err error) {
	text := fmt.Sprintf("the store's backups were not used: %v", err)
	if !fail.AdviceOf(err).IsZero() {
		text += "; " + fail.AdviceOf(err).String()
	}
	if !errors.Is(err, point.ErrNone) && !slices.Contains(s.harmed.Unused, text) {
		s.harmed.Unused = append(s.harmed.Unused, text)
	}
}

// combine tries the logs on the newest snapshot that a member has sent. One that was made from the change log
// has no place in a member's log.
func (s *storedBackups) combine(ctx context.Context, all []*Directory) ([]*Directory, error) {
	if s.newest == nil || s.options.DatabaseOnly || s.harmed.wal == "" {
		return all, nil
	}
	base, err := s.newestStreamed(ctx)
	if err != nil {
		s.note(err)
	}
	if base == nil {
		return all, ctx.Err()
	}
	all, err = combine(ctx, s.options.Checker, append(all, base))
	return slices.DeleteFunc(all, func(d *Directory) bool { return d == base }), err
}

// newestStreamed returns nil if there is none that the log reaches.
func (s *storedBackups) newestStreamed(ctx context.Context) (*Directory, error) {
	log, _ := readLog(s.harmed.wal, 0, Position{}) // a damaged one is used as far as it goes
	for _, e := range slices.Backward(s.catalog.Backups()) {
		if e.Timeline != s.newest.Timeline {
			continue
		}
		m, err := repo.ReadManifest(ctx, s.repo, e)
		if err != nil || !log.continues(m.Source.RaftIndex) {
			return nil, err
		}
		if m.Source.Seconds == 0 {
			continue
		}
		found, err := point.Locate(ctx, s.repo, point.Point{ID: e.ID}, s.how)
		if err != nil {
			return nil, err
		}
		return s.fetch(ctx, found, "backup "+string(e.ID))
	}
	return nil, nil
}

// newestPoint returns nil if it cannot be had.
func (s *storedBackups) newestPoint(ctx context.Context) *Directory {
	if s.newest == nil {
		return nil
	}
	d, err := s.fetch(ctx, s.newest, fmt.Sprintf("the store's revision %d", s.newest.Revision))
	if err != nil {
		s.note(err)
	}
	return d
}

func (s *storedBackups) fetch(ctx context.Context, p *point.Located, name string) (*Directory, error) {
	growth, _ := p.Growth()
	path, err := s.newFile("stored", p.Snapshot.Database.Size+growth)
	if err != nil {
		return nil, err
	}
	_, err = p.Materialise(ctx, point.MaterialiseOptions{Path: path})
	if err != nil {
		return nil, err
	}
	d, err := read(ctx, s.options.Checker, name, files{db: path})
	if err == nil && d.isHarmed() {
		return nil, fmt.Errorf("%s is damaged: %s", name, d.Damage+d.Doubt)
	}
	return d, err
}
