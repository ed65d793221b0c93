package keys

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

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
