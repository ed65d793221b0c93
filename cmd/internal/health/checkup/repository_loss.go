package checkup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/term"
)

// readLoss compares the repository with the memory of this machine's stewardd, which need not be running.
func (k *Checkup) readLoss(ctx context.Context, r reader) (err error) {
	known, location := k.Memory, k.location(r.Backup.Store)
	if known == nil {
		saved, _ := repo.LoadMemory(k.Cluster.MemoryFile()) // only root and the daemon can read it
		r.Backup.Lost = r.reportedLoss(saved.Store == location)
		if known = &saved; saved.Store != location {
			return nil
		}
	}
	if r.Memory, err = r.advanceMemory(ctx, *known, location); err != nil {
		return err
	}
	if lost := r.Memory.Lost; len(lost) > 0 {
		r.Backup.Lost = fmt.Sprintf("backup %s of %s was the newest in %s, and no prune explains its absence",
			lost[0], term.Time(lost[0].Time()), r.Backup.Store)
	}
	return nil
}

func (r reader) advanceMemory(ctx context.Context, m repo.Memory, location string) (repo.Memory, error) {
	now, err := r.readState(ctx, location)
	if err != nil {
		return m, err
	}
	next := m.Next(now)
	if !slices.Contains(next.Lost, m.Newest.ID) {
		return next, nil
	}
	// A listing can lag, or be older than the memory. A read of a range is never answered from the listing.
	body, err := r.repo.Store().Get(ctx, m.Newest.Manifest, 0, 1)
	switch {
	case err == nil:
		return m, body.Close()
	case errors.Is(err, store.NotFound), errors.Is(err, store.Denied):
		return next, nil
	case isUnusable(err):
		return m, nil
	}
	return m, err
}

// readState leaves out dates in the future, which nothing could supersede.
func (r reader) readState(ctx context.Context, location string) (repo.MemoryState, error) {
	s := repo.MemoryState{Store: location, Accepted: r.acceptedAt()}
	doc, err := r.repo.Documents().Read(ctx, "repository.json")
	if err == nil {
		s.Identity = sha256.Sum256(doc)
	} else if !isUnusable(err) {
		return s, err
	}
	for _, e := range r.catalog.Entries {
		if e.Manifest.Key != "" {
			s.Backups = append(s.Backups, e.ID)
		}
	}
	for _, row := range r.Listing.Backups {
		trusted := row.Compact != changelog.UnknownCompact && r.repo.Trust().Obeys(row.Signed)
		if trusted && row.ID > s.Newest.ID && !r.isAhead(row.ID.Time()) {
			s.Newest.ID, s.Newest.Manifest = row.ID, object.ManifestKey(row.Timeline, row.Revision, row.ID)
		}
	}
	return s, nil
}

func (r reader) acceptedAt() time.Time {
	if at := r.History.AcceptedAt(); !r.isAhead(at) {
		return at
	}
	return time.Time{}
}

// reportedLoss returns the loss that a daemon has published since the last acceptance; "" if there is none.
// If this host's memory is at hand, that is more recent than its report.
func (r reader) reportedLoss(remembered bool) string {
	here, _ := os.Hostname()
	isLoss := func(f coord.Finding) bool { return f.Kind == string(health.BackupLost) }
	for _, d := range r.Reports {
		outdated := remembered && d.Host == here || !d.At.After(r.acceptedAt())
		if !outdated && slices.ContainsFunc(d.Findings, isLoss) {
			return fmt.Sprintf("reported by stewardd on %s at %s", d.Host, term.Time(d.At))
		}
	}
	return ""
}
