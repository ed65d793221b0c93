package restore

import (
	"fmt"

	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

const (
	// bumpUnit is what etcd's documentation proposes for a week of writes. Hosts whose knowledge differs a
	// little come to the same multiple of it.
	bumpUnit = 1_000_000_000
	// bumpMargin covers writes that are in no backup: more than three days at 1,500 a second.
	bumpMargin = bumpUnit / 2
	// maxUnknown bounds how far a member is believed to be ahead of the repository. Its file may be damaged.
	maxUnknown = 10_000 * bumpUnit
)

// quantisedBump returns the smallest positive multiple of bumpUnit that puts a snapshot's revision bumpMargin
// beyond the highest known revision.
func quantisedBump(snapshot, highest revision.Revision) (int64, error) {
	if highest > datadir.MaxRevision {
		return 0, fmt.Errorf("no bump leads past the highest known revision %d (limit %d)", highest,
			datadir.MaxRevision)
	}
	need := int64(highest) - int64(snapshot) + bumpMargin
	units := max(1, (need+bumpUnit-1)/bumpUnit)
	bump := units * bumpUnit
	return bump, checkBump(snapshot, bump)
}

// checkBump refuses a bump that would use up etcd's revisions.
func checkBump(snapshot revision.Revision, bump int64) error {
	if bump < 0 || bump > int64(datadir.MaxRevision-snapshot) {
		return fmt.Errorf("a bump of %d from revision %d exceeds the limit %d", bump, snapshot,
			datadir.MaxRevision)
	}
	return nil
}
