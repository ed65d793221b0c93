package verify

import (
	"context"
	"fmt"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
)

// listIndexes returns the indexes that this verification compares with their segments.
func (l *logCheck) listIndexes(ctx context.Context) ([]object.Segment, error) {
	if l.o.Boot == nil {
		return nil, nil
	}
	return changelog.ListIndexes(ctx, l.o.Repo, l.timeline)
}

// checkIndexes compares indexes with segments that were read. A search passes over an index that it cannot
// read, so only one with wrong content is damage. Neither refutes a restore point.
func (l *logCheck) checkIndexes(ctx context.Context, indexes, segs []object.Segment, reads []segmentRead) {
	digests := map[string]uint64{}
	for i, r := range reads {
		if r.problem == "" && !r.removed && !r.blind {
			digests[segs[i].Key] = r.digest
		}
	}
	if len(digests) == 0 {
		return
	}
	for _, p := range changelog.CheckIndexes(ctx, l.o.Repo, indexes, segs, l.o.Identities, digests) {
		x := p.Index
		wasNamed := l.bad[x.Key] // an index can have segments in two batches
		switch l.bad[x.Key] = true; {
		case wasNamed:
		case p.Unread != nil:
			l.notef("the index of revisions %d to %d cannot be read, so searches there are slower: %v",
				x.First, x.Last, p.Unread)
		default:
			l.o.falseIndexes = append(l.o.falseIndexes, Damage{x.Key, fmt.Sprintf(
				"the index differs from revisions %d to %d, so searches can miss changes",
				p.Differs.First, p.Differs.Last)})
		}
	}
}
