package recorder

import (
	"time"

	"etcd-steward/backup/repo/object"
)

// method is a way to read missing revisions.
type method string

const (
	bySingleWatch method = "single watch"
	byStagger     method = "staggered watches"
	bySnapshot    method = "snapshot"
	byNothing     method = "none" // every method would harm the member, or has failed
)

// backlog describes the missing revisions, and what was tried so far.
type backlog struct {
	revisions object.Revision // to be read, including recorded ones that are compared
	limit     object.Revision // the most that watches may read
	bytes     int64           // of the revisions, estimated
	database  int64           // size of the member's database
	// staggered and extracted are the revisions that were missing when that method was last used; 0 if it was
	// not. noStagger and noSnapshot mean that it has failed.
	staggered, extracted  object.Revision
	noStagger, noSnapshot bool
}

const (
	// fewRevisions are always left to the live watch, which needs two passes for them.
	fewRevisions = 2 * StaggerPartSize
	// staggerBytes is the most that staggered watches are asked for: etcd holds it all in memory at once.
	staggerBytes = 256 << 20
	// usualRevision is the least size that is assumed of a revision.
	usualRevision = 1 << 10
)

// What the methods cost a member, measured with etcd 3.6 on two cores. Only the ratios matter.
const (
	passPerRevision = 2500 * time.Nanosecond
	passPerMB       = 1200 * time.Microsecond
	passPerMatch    = 40 * time.Nanosecond   // of a revision with a watch that begins before it
	passPause       = 100 * time.Millisecond // between passes
	sendPerMB       = 5 * time.Millisecond
	// blockedWeight is how much worse a pass is than other work of the same length, as it blocks all writes.
	blockedWeight = 2
	snapshotStart = 250 * time.Millisecond
	snapshotPerMB = 4500 * time.Microsecond
)

// cheapest returns the method that costs the member least.
func cheapest(b backlog) method {
	// A method is repeated only if it gains on the cluster's writes, so that a catch-up ends. Far behind,
	// staggered watches remain better than a single one; the limit ends that.
	canSnapshot := !b.noSnapshot && (b.extracted == 0 || b.revisions <= b.extracted/2)
	canStagger := !b.noStagger && b.bytes <= staggerBytes &&
		(b.staggered == 0 || b.revisions <= b.staggered*3/4 || b.revisions > liveMax)
	switch {
	case b.revisions > b.limit && canSnapshot:
		return bySnapshot
	case b.revisions > b.limit:
		return byNothing
	case b.revisions <= fewRevisions:
		return bySingleWatch
	}
	best := bySingleWatch
	if canStagger && b.cost(byStagger) < b.cost(best) {
		best = byStagger
	}
	if canSnapshot && b.cost(bySnapshot) < b.cost(best) {
		best = bySnapshot
	}
	return best
}

// cost estimates the time that a member spends on a method, in weighted seconds.
func (b backlog) cost(m method) float64 {
	revisions, mb := float64(b.revisions), float64(b.bytes)/1e6
	parts := revisions / StaggerPartSize
	pass := revisions*passPerRevision.Seconds() + mb*passPerMB.Seconds()
	switch m {
	case bySingleWatch: // a pass for each part, over what is still missing
		return blockedWeight * pass * (parts + 1) / 2
	case byStagger: // one pass, sometimes two to create the watches, and more until all parts are sent
		pass += revisions * parts / 2 * passPerMatch.Seconds()
		return blockedWeight * pass * (1.25 + mb*sendPerMB.Seconds()/(pass+passPause.Seconds()))
	default:
		return snapshotStart.Seconds() + float64(b.database)/1e6*snapshotPerMB.Seconds()
	}
}

// estimateBytes estimates the size of missing revisions from how much the database has grown in the revisions
// since the newest snapshot. Growth understates it where free pages were reused.
func estimateBytes(missing, since object.Revision, grown, database int64) int64 {
	each := max(usualRevision, float64(grown)/float64(max(since, 1)))
	return int64(min(each*float64(missing), float64(database)))
}
