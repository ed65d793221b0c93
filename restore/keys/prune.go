package keys

import (
	"bytes"
	"context"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
)

// noFate is the index of a deletion. What became of its key is evident from the cluster.
const noFate = -1

// prunes reports whether the job is to delete a key that the restore point lacks.
func (j *PutBackJob) prunes(live *revision.KeyValue) bool {
	return j.Prune && live.Lease == 0 && !IsOfSteward(live.Key)
}

// prune passes the deletions on. It reads the newest revision, so an interrupted run needs no note of its
// progress. It takes no key that was written after the compared one, whose value a safety backup may lack.
func (j *PutBackJob) prune(ctx context.Context, visit func(write) error) error {
	if !j.Prune {
		return nil
	}
	always := func(_, _ *revision.KeyValue) bool { return true }
	for d, err := range query.Diff(j.Stored(ctx, j.Range), query.Live(ctx, j.KV, j.Range, 0), always) {
		switch {
		case err != nil, d.After == nil, d.After.ModRevision > j.Compared:
		case belongsToKubernetes(d.After):
			err = &KubernetesError{bytes.Clone(d.Key)}
		case j.prunes(d.After):
			err = visit(write{key: string(d.Key), replaces: d.After.ModRevision, index: noFate})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// countExtra counts a key that the restore point lacks, unless the job deletes it.
func (c *comparison) countExtra(live *revision.KeyValue) {
	switch {
	case !c.prunes(live):
		c.outcome.Extra.add(live.Key)
	case live.ModRevision > c.Compared:
		c.outcome.Concurrent.add(live.Key)
	}
}
