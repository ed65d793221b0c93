package keys

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
)

// An Editor replaces single values, also those of Kubernetes, if a safety backup has them.
type Editor struct {
	KV clientv3.KV
	// BackedUp is the revision of the safety backup; 0 until there is one.
	BackedUp int64
}

// Get returns zero for a key that does not exist.
func (e *Editor) Get(ctx context.Context, key string) (revision.KeyValue, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for kv, err := range query.Live(ctx, e.KV, query.Range{Key: []byte(key)}, 0) {
		return kv, err
	}
	return revision.KeyValue{}, nil
}

// Replace writes a value, on condition that its key is as Get has returned it, and as the backup has it.
func (e *Editor) Replace(ctx context.Context, old revision.KeyValue, value []byte) error {
	if old.ModRevision > 0 && old.ModRevision <= e.BackedUp && old.Lease == 0 {
		w := &writer{comparison: &comparison{PutBackJob: &PutBackJob{KV: e.KV}}}
		put := write{key: string(old.Key), value: string(value), replaces: old.ModRevision}
		if applied, err := w.send(ctx, []write{put}); applied || err != nil {
			return err
		}
	}
	return fmt.Errorf("%q has changed since the safety backup, or has a lease", old.Key)
}
