package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// A variant is a snapshot of a member that does not speak for its cluster. It is stored as a file that was
// imported and set aside. So it is never restored by default or joined with the change log, and no other
// backup is pruned for it.

// A variantError means that the member of a snapshot does not speak for its cluster.
type variantError struct {
	member snapshot.Member
	why    string
}

func (e *variantError) Error() string { return e.why }

// variantID stands for the cluster ID in the timelines of a member's variants.
func variantID(cluster object.ClusterID, member uint64) object.ClusterID {
	sum := sha256.Sum256(fmt.Appendf(nil, "variant %s %016x", cluster, member))
	return object.ClusterID(max(1, binary.BigEndian.Uint64(sum[:])))
}

// setAside stores a variant in place of the backup that was asked for.
func (o *CreateOptions) setAside(ctx context.Context, e *variantError, past history,
) (m *object.Manifest, err error) {
	_, stored := past.Catalog.NewestOf(variantID(e.member.ClusterID, e.member.ID))
	if !stored || !o.Scheduled {
		m, err = o.storeVariant(ctx, e.member, past)
	}
	if err != nil {
		return nil, err
	}
	if o.Scheduled {
		return nil, fail.Hint(fmt.Errorf("the cluster is not backed up from here: %w", e), hint.F("{steward health}"))
	}
	o.warn("%s; this is no backup of the cluster, and only --id %s selects it", e.why, m.ID)
	return m, nil
}

func (o *CreateOptions) storeVariant(ctx context.Context, member snapshot.Member, past history,
) (*object.Manifest, error) {
	line := object.Timeline{Cluster: variantID(member.ClusterID, member.ID)}
	last, _ := past.Catalog.NewestOf(line.Cluster)
	line.Cut = 1 + last.Timeline.Cut
	id := object.NewSnapshotID(o.Now())
	s, err := snapshot.Stream(ctx, o.Cluster, member, o.spoolOptions())
	if err != nil {
		return nil, err
	}
	defer func() { _ = s.Close() }() // the next snapshot cleans the spool
	m := o.draft(s, member, line, id)
	m.Source, m.Confirmation = timeline.AsImport(m.Source), object.Unconfirmed
	err = o.upload(ctx, s, m, nil)
	if err != nil {
		return nil, err
	}
	// Without this note, a higher revision could make it the default.
	err = past.lineage.NoteImport(ctx, timeline.Import{
		ID: id, Timeline: line, FileTime: id.Time(), Rank: timeline.RankSetAside,
	})
	if err != nil {
		return nil, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}
