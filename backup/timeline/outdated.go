package timeline

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/term"
)

// The record of a restore is outdated once another cluster has stored later writes, unless the restored
// cluster was backed up before. The person has accepted only the loss of what was there at the restore.

// outdatedRestore begins the cause in the origin of a timeline whose record was outdated at its first backup.
// Readers cannot work that out afterwards: release 0.7.0 has admitted such timelines, and they stay admitted.
const outdatedRestore = "its restore is outdated: "

// markSkew is how far a recorder's clock may be ahead of the clock of the master that has stopped its etcd.
const markSkew = 5 * time.Second

// findOutdated judges the restores whose clusters have no backup yet. It reports whether any is outdated.
func (h *History) findOutdated(ctx context.Context) (bool, error) {
	h.outdated = map[object.ClusterID]string{}
	for _, r := range h.restores {
		if own := h.newestOf(r.Cluster); own != nil && own.last != nil || h.outdated[r.Cluster] != "" {
			continue
		}
		at := h.RestoredAt(r.Cluster.String())
		for _, l := range h.lines {
			wasWritten, err := h.wasWrittenAfter(ctx, l, at)
			if err != nil {
				return false, err
			}
			if wasWritten {
				h.outdated[r.Cluster] = fmt.Sprintf("%scluster %s has stored writes since %s", outdatedRestore,
					l.side.Timeline.Cluster, term.Time(at))
			}
		}
	}
	return len(h.outdated) > 0, nil
}

// RestoredAt returns the time of a cluster's latest record; zero if it has none, or h is nil. A plan repeats
// its record once it has stopped the old cluster, which takes writes until then.
func (h *History) RestoredAt(cluster string) (at time.Time) {
	for _, r := range cmp.Or(h, new(History)).restores {
		if r.Cluster.String() == cluster {
			at = later(at, r.At)
		}
	}
	return at
}

// wasWrittenAfter reports whether a line's cluster had a quorum after a moment, and has stored more than it
// had by then. The time of a segment does not show that, since a recorder closes its last one after the end.
func (h *History) wasWrittenAfter(ctx context.Context, l *line, at time.Time) (bool, error) {
	wasAlive := l.confirmed != "" && l.confirmed.Time().After(at) || l.mark.Time.After(at.Add(markSkew))
	if !wasAlive || l.standing == dismissed || !h.isTrusted(l) {
		return false, nil
	}
	var had object.Revision
	var since object.SnapshotID
	if l.restore != nil {
		had = l.restore.Revision
	}
	for _, e := range l.backups {
		switch {
		case !e.Time().After(at):
			had, since = max(had, e.Revision), max(since, e.ID)
		case e.Revision < l.side.Revision:
			return true, nil
		}
	}
	if l.side.Revision <= had || l.mark.Time.IsZero() {
		return l.side.Revision > had, nil
	}
	for s, err := range h.segmentsSince(ctx, l.side.Timeline, had, since) {
		if err != nil || s.Time().After(at) {
			return l.side.Revision > had, err
		}
		had = max(had, s.Last)
	}
	return l.side.Revision > had, nil
}

// isOutdated reports whether no record of a restore may explain a line.
func (h *History) isOutdated(l *line) bool {
	if l.last == nil {
		return h.outdated[l.side.Timeline.Cluster] != ""
	}
	return l.origin != nil && strings.HasPrefix(l.origin.Cause, outdatedRestore)
}
