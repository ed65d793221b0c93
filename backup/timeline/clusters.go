package timeline

import (
	"cmp"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// A Relation is how the data of a cluster or a disk stands to the store.
type Relation string

// The relations. docs/develop/recovery.md defines them.
const (
	RelationUnknown   Relation = ""
	RelationContinues Relation = "continues"
	RelationReplaced  Relation = "replaced"
	RelationOther     Relation = "other"
)

// A ClusterVerdict is the result of [Clusters.Judge].
type ClusterVerdict struct {
	Relation Relation `json:"relation,omitempty"`
	// Successor is the cluster that a trusted key has backed up in the place of the data's; "" if there is
	// none. It can be set with any relation but RelationUnknown, and forbids a start without a person.
	Successor string `json:"successor,omitempty"`
}

// ClusterData describes a running cluster or a disk. A field that is not known is zero.
type ClusterData struct {
	// Cluster is the ID in hex.
	Cluster  string
	Revision int64
	// Founded is when the cluster began empty. Written is when etcd last wrote to the disk.
	Founded, Written time.Time
}

// A StoredCluster cluster is one that the store has a backup or a record of.
type StoredCluster struct {
	ID string `json:"cluster_id"`
	// Verdict holds for the data that the store has of the cluster.
	ClusterVerdict
	// Revision is the last one that is stored.
	Revision int64 `json:"revision,omitempty"`
	// Since is the time of the oldest backup, and IsTrusted describes the signer of the newest. Both are set
	// only for the current cluster.
	Since     time.Time `json:"since,omitzero"`
	IsTrusted bool      `json:"trusted,omitempty"`
	// RestoredTo is the first revision of a restore that has no backup yet. That may be a rehearsal.
	// Restored is the time of its latest record.
	RestoredTo int64     `json:"restored_to,omitempty"`
	Restored   time.Time `json:"restored,omitzero"`
}

// Clusters has all that a verdict depends on, as plain values that a master can send to another. The current
// cluster comes first. The list is empty if the store was not read, or has no backup of a running cluster.
type Clusters []StoredCluster

// Judge says how data stands to the store. The daemon, health, recover, healing and pods all ask it.
func (all Clusters) Judge(d ClusterData) ClusterVerdict {
	if len(all) == 0 || d.Cluster == "" {
		return ClusterVerdict{}
	}
	current, own := all[0], all.Of(d.Cluster)
	// etcd derives a cluster's ID from its settings, so a later cluster can have the ID of a stored one.
	isLater := d.Founded.After(current.Since)
	hasGoneOn := d.Written.After(current.Since) && d.Revision > own.Revision
	isPruned := own.ID == "" && !d.Written.IsZero() && d.Written.Before(current.Since)
	switch {
	case own.RestoredTo > 0 && d.Revision >= own.RestoredTo:
		return ClusterVerdict{Relation: RelationContinues}
	case isPruned && current.IsTrusted:
		return ClusterVerdict{Relation: RelationOther, Successor: current.ID}
	case isLater, own.Relation == RelationReplaced && hasGoneOn:
		return ClusterVerdict{Relation: RelationOther, Successor: own.Successor}
	}
	return ClusterVerdict{Relation: cmp.Or(own.Relation, RelationOther), Successor: own.Successor}
}

// Replaces reports whether the record of a restore has put one cluster in the place of some data. Unlike
// [RelationReplaced], that needs no backup yet, so the caller must know that the restored cluster runs.
func (all Clusters) Replaces(restored, d ClusterData) bool {
	record, own := all.Of(restored.Cluster), all.Of(d.Cluster)
	hasGoneOn := d.Written.After(record.Restored) && d.Revision > own.Revision
	isStored := own.RestoredTo == 0 && all.Judge(d).Relation == RelationContinues
	return record.RestoredTo > 0 && restored.Revision >= record.RestoredTo && isStored && !hasGoneOn
}

// Of returns the zero value for a cluster that the store knows nothing of.
func (all Clusters) Of(id string) StoredCluster {
	i := slices.IndexFunc(all, func(s StoredCluster) bool { return s.ID == id })
	if i < 0 {
		return StoredCluster{}
	}
	return all[i]
}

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
		i := slices.IndexFunc(all, func(s StoredCluster) bool { return s.ID == id })
		all[i].RestoredTo, all[i].Restored = int64(r.Revision), h.RestoredAt(id)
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
