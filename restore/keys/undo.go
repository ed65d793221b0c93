package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
)

// A PutBackJob is the keys of a range at a restore point, and the cluster that gets them.
type PutBackJob struct {
	KV clientv3.KV
	// Stored returns the keys of the restore point in order.
	Stored kube.Source
	Range  query.Range
	// Selects narrows the range. It may be nil.
	Selects   func(key []byte) bool
	Overwrite bool
	// Prune also deletes the keys that the restore point lacks, in the whole Range.
	Prune bool
	// Compared is the cluster's revision when the work began. What a client has done to a key since then
	// stays.
	Compared int64
	// After is the last key that an earlier run has dealt with, or nil.
	After []byte
}

// KeyList counts keys, and has the first of them.
type KeyList struct {
	Count int      `json:"count"`
	First [][]byte `json:"first,omitempty"`
}

const mostNamed = 1000

func (k *KeyList) add(key []byte) {
	k.Count++
	if len(k.First) < mostNamed {
		k.First = append(k.First, bytes.Clone(key))
	}
}

// A PutBackOutcome says what becomes, or became, of each key of the restore point.
type PutBackOutcome struct {
	Created     KeyList `json:"created"`
	Overwritten KeyList `json:"overwritten"`
	Deleted     KeyList `json:"deleted"`
	Unchanged   int     `json:"unchanged"`
	// Different keys have another value now, and stay as they are.
	Different KeyList `json:"different"`
	// Leased keys had a lease or have one. They belong to a client that renews it.
	Leased KeyList `json:"leased"`
	// Concurrent keys were changed by a client since the work began, and are not as at the restore point.
	Concurrent KeyList `json:"concurrent"`
	// TooLarge keys exceed the cluster's limit for one request.
	TooLarge KeyList `json:"too_large"`
	// ChangedSince are those of the created and overwritten keys that a client has changed afterwards.
	ChangedSince KeyList `json:"changed_since"`
	// Extra keys are in the range, and not in the restore point. They stay.
	Extra KeyList `json:"extra"`
	// Bytes is the size of the keys and values to write.
	Bytes int64 `json:"bytes"`
	// Measured is the cluster's revision that the outcome describes.
	Measured int64 `json:"measured_revision"`
	// Unanswered is set if a request has failed that may have been applied nevertheless.
	Unanswered bool `json:"-"`
}

// Writes counts the keys that are created, overwritten or deleted.
func (o *PutBackOutcome) Writes() int { return o.Created.Count + o.Overwritten.Count + o.Deleted.Count }

// Total counts all keys but the extra ones.
func (o *PutBackOutcome) Total() int {
	return o.Writes() + o.Unchanged + o.Different.Count + o.Leased.Count +
		o.Concurrent.Count + o.TooLarge.Count
}

// A KubernetesError names a key that only an API server should write.
type KubernetesError struct{ Key []byte }

func (e *KubernetesError) Error() string { return fmt.Sprintf("%q is an object of Kubernetes", e.Key) }

// belongsToKubernetes leaves other programs' JSON alone, unless it lies below Kubernetes' default prefix.
func belongsToKubernetes(kv *revision.KeyValue) bool {
	return bytes.HasPrefix(kv.Value, []byte("k8s\x00")) || bytes.HasPrefix(kv.Value, []byte("k8s:enc:")) ||
		bytes.HasPrefix(kv.Key, []byte(kube.DefaultPrefix+"/")) && kube.ResemblesObject(kv.Value)
}

// anyKey returns one of the range, since a user may not be allowed to read others.
func (j *PutBackJob) anyKey() []byte {
	if len(j.Range.Key) == 0 {
		return []byte{0}
	}
	return j.Range.Key
}

// Now returns the cluster's ID and revision.
func (j *PutBackJob) Now(ctx context.Context) (cluster uint64, revision int64, err error) {
	r, err := j.KV.Get(ctx, string(j.anyKey()), clientv3.WithKeysOnly())
	if err != nil {
		return 0, 0, err
	}
	return r.Header.ClusterId, r.Header.Revision, nil
}

// etcd accepts 128 operations and 1.5 MiB in a request by default.
const (
	batchKeys  = 128
	batchBytes = 1 << 20
)

// requestTimeout ends the wait for a cluster that has lost its quorum.
const requestTimeout = time.Minute

// Run writes the keys, and only then deletes any. After each batch it calls done with the last key that was
// put, from which another run can go on. After an error, only the outcome's writes are reliable.
func (j *PutBackJob) Run(ctx context.Context, done func(last []byte) error) (*PutBackOutcome, error) {
	w := &writer{comparison: &comparison{PutBackJob: j, outcome: &PutBackOutcome{}}, most: batchKeys}
	var batch []write
	size, last := 0, j.After
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := w.write(ctx, batch)
		if err != nil {
			return err
		}
		if end := batch[len(batch)-1]; end.index != noFate {
			last = []byte(end.key)
		}
		batch, size = batch[:0], 0
		return done(last)
	}
	add := func(next write) (err error) {
		added := 2*len(next.key) + len(next.value) // the condition has the key too
		if len(batch) >= w.most || size+added > batchBytes {
			err = flush()
		}
		batch, size = append(batch, next), size+added
		return err
	}
	for _, pass := range []func(context.Context, func(write) error) error{w.compare, w.prune} {
		err := pass(ctx, add)
		if err == nil {
			err = flush()
		}
		if err != nil {
			return w.outcome, err
		}
	}
	return w.outcome, w.measure(ctx)
}

type writer struct {
	*comparison
	most int // keys in a request that the cluster accepts
}

// write halves a batch until it is accepted, or the key that is in the way stands alone.
func (w *writer) write(ctx context.Context, batch []write) error {
	applied, err := w.send(ctx, batch)
	tooMany := errors.Is(err, rpctypes.ErrTooManyOps)
	tooLarge := errors.Is(err, rpctypes.ErrRequestTooLarge) ||
		status.Code(err) == codes.ResourceExhausted // gRPC's own limit; etcd's errors have no such status
	switch {
	case applied:
		for _, written := range batch {
			w.outcome.count(written)
		}
		return nil
	case err != nil && !tooLarge && (!tooMany || len(batch) == 1):
		w.outcome.Unanswered = !errors.Is(err, rpctypes.ErrPermissionDenied)
		return err
	case len(batch) == 1 && batch[0].index == noFate:
		return err
	case len(batch) == 1 && tooLarge:
		w.fates[batch[0].index] = oversized
		return nil
	case len(batch) == 1:
		w.fates[batch[0].index] = preempted
		return nil
	}
	half := len(batch) / 2
	if tooMany {
		w.most = min(w.most, half)
	}
	err = w.write(ctx, batch[:half])
	if err != nil {
		return err
	}
	return w.write(ctx, batch[half:])
}

func (w *writer) send(ctx context.Context, batch []write) (applied bool, _ error) {
	var conditions []clientv3.Cmp
	var ops []clientv3.Op
	for _, next := range batch {
		conditions = append(conditions, clientv3.Compare(clientv3.ModRevision(next.key), "=", next.replaces))
		op := clientv3.OpPut(next.key, next.value)
		if next.index == noFate {
			op = clientv3.OpDelete(next.key)
		}
		ops = append(ops, op)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := w.KV.Txn(ctx).If(conditions...).Then(ops...).Commit()
	return err == nil && r.Succeeded, err
}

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
