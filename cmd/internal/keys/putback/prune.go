package putback

import (
	"bytes"
	"context"

	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/keys/past"
)

// noFate is the index of a deletion. What became of its key is evident from the cluster.
const noFate = -1

// prunes reports whether the job is to delete a key that the restore point lacks.
func (j *Job) prunes(live *revision.KeyValue) bool {
	return j.Prune && live.Lease == 0 && !past.IsOfSteward(live.Key)
}

// prune passes the deletions on. It reads the newest revision, so an interrupted run needs no note of its
// progress. It takes no key that was written after the compared one, whose value a safety backup may lack.
func (j *Job) prune(ctx context.Context, visit func(write) error) error {
	if !j.Prune {
		return nil
	}
	always := func(_, _ *revision.KeyValue) bool { return true }
	for d, err := range keys.Diff(j.Stored(ctx, j.Range), keys.Live(ctx, j.KV, j.Range, 0), always) {
		switch {
		case err != nil, d.After == nil, d.After.ModRevision > j.Compared:
		case isOfKubernetes(d.After):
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
