package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
)

// A history has what a repository knows about former clusters and revisions.
type history struct {
	// lived has the clusters that took writes, and how that is known.
	lived map[object.ClusterID]string
	// highest is the highest revision in any backup, segment or recorder's mark, of any timeline.
	highest revision.Revision
	// restored has the clusters that were restored from here; whether they ever started is not known. No
	// trusted host has signed those in claimed.
	restored, claimed []repo.Successor
	// recorded has how far the change log of each timeline has come.
	recorded map[object.Timeline]coord.Recorded
	notes    []string
}

// readHistory reads the history from a listing and the successor records. The listing may be as old as the
// choice of the point, so it is brought up to date. Notes say which records these credentials cannot read.
func readHistory(ctx context.Context, r *repo.Repo, c *repo.Catalog) (history, error) {
	h := history{lived: map[object.ClusterID]string{}, recorded: map[object.Timeline]coord.Recorded{}}
	if id, ok := r.Identity(); ok {
		h.lived[id.ClusterID] = "the first cluster of the repository"
	}
	c, err := timeline.CatchUpCatalog(ctx, r, c)
	if err == nil {
		c, err = repo.WithoutForged(ctx, r, c)
	}
	if err != nil {
		return h, err
	}
	for _, e := range c.Entries {
		h.lived[e.Timeline.Cluster] = fmt.Sprintf("a cluster that was backed up on %s",
			e.ID.Time().Format(time.DateOnly))
		h.highest = max(h.highest, e.Revision)
	}
	for _, s := range c.Segments {
		h.lived[s.Timeline.Cluster] = "a cluster whose changes were recorded"
		h.highest = max(h.highest, s.Last)
	}
	if err := h.readRecorded(ctx, r, c); err != nil {
		return h, err
	}
	all, claimed, bad, err := r.Successors(ctx)
	if errors.Is(err, store.Denied) {
		h.notes = append(h.notes,
			"permission denied: cannot read which clusters were restored; a bump or a token may repeat")
		return h, nil
	}
	if err != nil {
		return h, err
	}
	for _, why := range bad {
		h.notes = append(h.notes, fmt.Sprintf(
			"ignored: %v; if a cluster was restored from here before, "+
				"set --initial-cluster-token and --bump-revision", why))
	}
	h.claimed = claimed
	for _, s := range all {
		if s.From == "" {
			h.lived[s.ClusterID] = "a cluster that was adopted on " + s.Restored.Format(time.DateOnly)
			continue
		}
		h.restored = append(h.restored, s)
	}
	return h, nil
}

// readRecorded adds the highest revisions that recorders have seen, stored or not.
func (h *history) readRecorded(ctx context.Context, r *repo.Repo, c *repo.Catalog) error {
	for _, t := range c.Recorded {
		rec, _, err := r.Marks().Recorded(ctx, t)
		if errors.Is(err, store.Denied) {
			h.notes = append(h.notes,
				"permission denied: cannot read the highest revision ever seen; without --bump-revision, "+
					"the backups determine it")
			return nil
		}
		if err != nil {
			return err
		}
		h.highest = max(h.highest, rec.Highest)
		h.recorded[t] = rec
	}
	return nil
}

// highestKnown returns the highest revision that a cluster of this repository is known to have served.
func (h history) highestKnown() revision.Revision {
	top := h.highest
	for _, s := range h.restored {
		top = max(top, s.NewRevision)
	}
	return top
}

// joinWindow is how long after the first host another one, without a token or a bump, counts as part of the
// same restore. Later it gets values of its own, and the first one's members refuse its cluster ID: then only
// the commands that the first host printed work.
const joinWindow = 2 * time.Hour

// joinable returns the recent restores of the same snapshot, newest first: this may be the next host of one
// of them. The caller uses one only if it leads to the cluster ID in its record, so a forged record has no
// effect.
func (h history) joinable(id object.SnapshotID, at revision.Revision, now time.Time) (bumps []int64,
	clusters []object.ClusterID,
) {
	for _, s := range slices.Backward(slices.Concat(h.claimed, h.restored)) {
		if s.From == id && s.Revision == at && s.NewRevision >= at && now.Sub(s.Restored) < joinWindow {
			bumps, clusters = append(bumps, int64(s.NewRevision-at)), append(clusters, s.ClusterID)
		}
	}
	return bumps, clusters
}

// refuseSeen refuses a cluster ID that existed before. Surviving members of that cluster would join the
// restored one with another history under the same revisions, and no alarm would say so. If this restore
// continues an earlier one, it returns a note; after joinWindow only a token that a person has set counts as
// that.
func (h history) refuseSeen(next repo.Successor, tokenGiven bool) (note string, err error) {
	const hint = "set an --initial-cluster-token that was never used, the same on every host; " +
		"--allow-same-cluster-id only if no old member of that cluster can ever start again, or if this is " +
		"another member of it that has never run"
	id := next.ClusterID
	if how, ok := h.lived[id]; ok {
		return "", fail.Refused(fmt.Errorf("the restored cluster would have the ID %s of %s", id, how), hint)
	}
	for _, s := range h.restored {
		if s.ClusterID != id {
			continue
		}
		when := s.Restored.Format(time.RFC3339)
		switch {
		case s.From != next.From || s.Revision != next.Revision || s.NewRevision != next.NewRevision:
			return "",
				fail.Refused(
					fmt.Errorf(
						"cluster %s was restored from backup %s to revision %d, but this would be backup "+
							"%s to revision %d: its members would differ",
						id, s.From, s.NewRevision, next.From, next.NewRevision),
					"use the first host's backup, token and bump on every host, or a new token on every host")
		case !tokenGiven && next.Restored.Sub(s.Restored) >= joinWindow:
			return "",
				fail.Refused(fmt.Errorf("cluster %s was restored on %s by host %s and may have run since",
					id, when, s.Host), hint)
		}
		return fmt.Sprintf("cluster %s was restored on %s by host %s: this is another member of it", id,
			when, s.Host), nil
	}
	return "", nil
}
