package timeline

import (
	"cmp"
	"slices"
	"time"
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
	RestoredTo int64 `json:"restored_to,omitempty"`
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

// Of returns the zero value for a cluster that the store knows nothing of.
func (all Clusters) Of(id string) StoredCluster {
	i := slices.IndexFunc(all, func(s StoredCluster) bool { return s.ID == id })
	if i < 0 {
		return StoredCluster{}
	}
	return all[i]
}
