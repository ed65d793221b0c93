package timeline

import (
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// unusedRestoresMax bounds the restores without a backup in [Clusters]. Every rehearsal leaves one.
const unusedRestoresMax = 32

// Clusters returns what the store has of each cluster. h can be nil.
func (h *History) Clusters() Clusters {
	if h == nil || h.main == nil {
		return nil
	}
	current := h.describe(h.main)
	current.Since, current.IsTrusted = h.main.began, h.isTrusted(h.main)
	all := Clusters{current}
	add := func(s StoredCluster) {
		if all.Of(s.ID).ID == "" {
			all = append(all, s)
		}
	}
	for _, l := range slices.Backward(h.lines) {
		if l.last != nil || l.standing != established {
			add(h.describe(l))
		}
	}
	for _, r := range h.restores { // the record of a restore outlives the backups of its source
		made := h.newestOf(r.Cluster)
		if r.from.Cut != 0 && made != nil && made.standing == established && made.last != nil {
			add(StoredCluster{ID: r.from.Cluster.String(), ClusterVerdict: h.replacedByMain()})
		}
	}
	for _, r := range h.unusedRestores() {
		id := r.Cluster.String()
		add(StoredCluster{ID: id})
		all[slices.IndexFunc(all, func(s StoredCluster) bool { return s.ID == id })].RestoredTo = int64(r.Revision)
	}
	return all
}

// describe takes a line for the last word on its cluster.
func (h *History) describe(l *line) StoredCluster {
	id := l.side.Timeline.Cluster
	s := StoredCluster{ID: id.String(), Revision: int64(l.side.Revision), ClusterVerdict: h.replacedByMain()}
	wasCurrent := func(earlier *line) bool {
		return earlier.side.Timeline.Cluster == id && earlier.standing == established && earlier.last != nil
	}
	switch {
	case l == h.main:
		s.ClusterVerdict = ClusterVerdict{Relation: RelationContinues, Successor: h.storedAfterBreak(l)}
	case l.standing != undecided:
	case slices.ContainsFunc(h.lines, wasCurrent): // a replaced cluster has returned, and has further writes
		s.Relation = RelationOther
	default:
		s.ClusterVerdict = ClusterVerdict{Relation: RelationOther, Successor: h.storedAfterBreak(l)}
	}
	return s
}

func (h *History) replacedByMain() ClusterVerdict {
	if !h.isTrusted(h.main) {
		return ClusterVerdict{Relation: RelationReplaced}
	}
	return ClusterVerdict{Relation: RelationReplaced, Successor: h.main.side.Timeline.Cluster.String()}
}

// storedAfterBreak returns a new cluster that was backed up behind a break, and later than a line; "" if
// there is none. A restore with another tool looks like that.
func (h *History) storedAfterBreak(l *line) string {
	for _, later := range slices.Backward(h.lines[slices.Index(h.lines, l)+1:]) {
		t := later.side.Timeline
		isNew := t.Cluster != l.side.Timeline.Cluster && t.Cut == 1
		if isNew && later.standing == undecided && h.isTrusted(later) && later.side.Time.After(l.side.Time) {
			return t.Cluster.String()
		}
	}
	return ""
}

func (h *History) isTrusted(l *line) bool {
	return l.last != nil && (h.repo.Trust() == nil || l.last.Signed.State == trust.Trusted)
}

// unusedRestores returns the newest restores that would explain a cluster's next backup, oldest first.
func (h *History) unusedRestores() []restoreNote {
	unused := slices.DeleteFunc(slices.Clone(h.restores), func(r restoreNote) bool {
		own := h.newestOf(r.Cluster)
		awaitsBackup := own != nil && own.last == nil && own.standing == established && own.restore != nil
		return r.Revision == 0 || !awaitsBackup && !h.expects(Cluster{ID: r.Cluster, Revision: r.Revision})
	})
	slices.SortFunc(unused, func(a, b restoreNote) int { return a.At.Compare(b.At) })
	return unused[max(0, len(unused)-unusedRestoresMax):]
}

// Judge is [Clusters.Judge] for a running cluster.
func (h *History) Judge(c Cluster) ClusterVerdict {
	return h.Clusters().Judge(ClusterData{
		Cluster: c.ID.String(), Revision: int64(c.Revision), Founded: h.unacceptedFounding(c),
	})
}

// Named describes the clusters of the established history: the names of their last members by client URL,
// and for each cluster's ID whether it was replaced. h can be nil.
func (h *History) Named() (names map[string]string, isReplaced map[uint64]bool) {
	if h == nil {
		return nil, nil
	}
	names, isReplaced = map[string]string{}, map[uint64]bool{}
	for _, l := range h.lines {
		if l.standing != established {
			continue
		}
		id := l.side.Timeline.Cluster
		isReplaced[uint64(id)] = h.isReplaced(id)
		for _, m := range l.lastMembers() {
			for _, url := range m.ClientURLs {
				names[url] = m.Name
			}
		}
	}
	return names, isReplaced
}

// isReplaced includes a cluster that has returned, until a person accepts it.
func (h *History) isReplaced(id object.ClusterID) bool {
	v := h.Judge(Cluster{ID: id})
	hasReturned := v.Relation == RelationOther && v.Successor == h.main.side.Timeline.Cluster.String()
	return v.Relation == RelationReplaced || hasReturned
}
