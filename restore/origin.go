package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// An Origin says from which restore point a cluster was created.
type Origin struct {
	ClusterID object.ClusterID  `json:"cluster_id"`
	Snapshot  object.SnapshotID `json:"snapshot"`
	Revision  object.Revision   `json:"revision"`
	// First is the cluster's first revision: Revision plus the bump.
	First object.Revision `json:"first_revision"`
}

// Flags returns the origin as flags of `steward restore verify`.
func (o Origin) Flags() []string {
	return []string{
		"--cluster-id", o.ClusterID.String(), "--id", string(o.Snapshot),
		"--to-revision", fmt.Sprint(o.Revision), "--first-revision", fmt.Sprint(o.First),
	}
}

// FindOrigin returns a cluster's origin from the record of its restore. If several restores have used the
// ID, that is the first one's. A record that no trusted host has signed is refused (fail.Unsafe): with an
// earlier revision in it, a member that lacks the later ones would pass.
func FindOrigin(ctx context.Context, r *repo.Repo, id object.ClusterID) (Origin, error) {
	signed, claimed, bad, err := r.Successors(ctx)
	if err != nil {
		return Origin{}, err
	}
	for i, s := range slices.Concat(signed, claimed) {
		from, err := object.ParseSnapshotID(string(s.From))
		if s.ClusterID != id || err != nil || s.Revision < 1 || s.NewRevision < s.Revision {
			continue
		}
		o := Origin{id, from, s.Revision, s.NewRevision}
		if i < len(signed) {
			return o, nil
		}
		return Origin{}, fail.Refused(fmt.Errorf("no trusted host has signed the restore of cluster %s", id),
			"if you have restored this point, add "+strings.Join(o.Flags(), " "))
	}
	if err = fmt.Errorf("no record of a restore to cluster %s found", id); len(bad) > 0 {
		err = fmt.Errorf("%w, but an unreadable one: %w", err, bad[0])
	}
	return Origin{}, fail.Hint(err,
		hint.F("pass the restored members with --endpoints, or name the restore: {steward restore verify --help}"))
}
