package daemon

import (
	"slices"

	"etcd-steward/backup/changes/record"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// demandUnsigned is the reason for the first snapshot after an upgrade from a release without signatures.
const demandUnsigned record.SignalKind = "unsigned"

// demandSigned demands a snapshot if a plain restore of the newest point would be refused as unsigned. It
// does so only at the start: a master that is not upgraded yet writes unsigned segments all the time.
func (c *cluster) demandSigned(catalog *repo.Catalog, newest *manifest.Manifest) {
	if c.signedChecked {
		return
	}
	c.signedChecked = true
	if newest == nil || c.maxAge == 0 { // this daemon takes no snapshots
		return
	}
	// With pinned keys, the recorder itself replaces unsigned segments.
	unsignedLog := !c.repo.Trust().Decided() && slices.ContainsFunc(
		object.OnTimeline(catalog.Segments, newest.Timeline), func(s object.Segment) bool {
			return s.Last > newest.Database.Revision && c.repo.JudgeSegment(s).State == trust.Unsigned
		})
	if newest.Signed.State == trust.Unsigned || unsignedLog {
		c.state.demands.add(demand{kind: demandUnsigned, timeline: newest.Timeline, at: wallNow()})
	}
}
