package keys

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
)

// A putBackFate is what a job does about one key of the restore point.
type putBackFate byte

const (
	unchanged putBackFate = iota
	written
	different
	leased
	preempted // by a client, or by an earlier run of the same job
	oversized
)

// A write puts a value, or deletes one, if its key still has a revision, which is 0 for an absent key.
type write struct {
	key, value string
	replaces   int64
	index      int // of its fate, or noFate
}

// A comparison is one pass of a job over its keys.
type comparison struct {
	*PutBackJob
	outcome *PutBackOutcome
	// fates are in the order of the restore point's keys, which is the same at each reading. So a key needs
	// one byte of memory.
	fates []putBackFate
}

// Plan writes nothing.
func (j *PutBackJob) Plan(ctx context.Context) (*PutBackOutcome, error) {
	c := &comparison{PutBackJob: j, outcome: &PutBackOutcome{Measured: j.Compared}}
	count := func(w write) error {
		c.outcome.count(w)
		return nil
	}
	err := c.compare(ctx, count)
	if err == nil {
		err = c.prune(ctx, count)
	}
	if err != nil {
		return nil, err
	}
	_, now, err := j.Now(ctx)
	if err == nil && now != j.Compared {
		err = c.measure(ctx)
		c.outcome.ChangedSince = KeyList{} // the planned writes are still missing
	}
	return c.outcome, err
}

func (o *PutBackOutcome) count(w write) {
	if w.index == noFate {
		o.Deleted.add([]byte(w.key))
		return
	}
	o.Bytes += int64(len(w.key) + len(w.value))
	if w.replaces == 0 {
		o.Created.add([]byte(w.key))
	} else {
		o.Overwritten.add([]byte(w.key))
	}
}

func (o *PutBackOutcome) countUnwritten(key []byte, f putBackFate) {
	switch f {
	case unchanged:
		o.Unchanged++
	case different:
		o.Different.add(key)
	case leased:
		o.Leased.add(key)
	case preempted:
		o.Concurrent.add(key)
	case oversized:
		o.TooLarge.add(key)
	}
}

// compare passes the writes on, and counts all other keys. It reads the cluster at the compared revision, so
// that a key which a client has deleted since stays deleted.
func (c *comparison) compare(ctx context.Context, visit func(write) error) error {
	return c.eachKey(ctx, c.Compared, func(stored, live *revision.KeyValue) error {
		if belongsToKubernetes(stored) {
			return &KubernetesError{bytes.Clone(stored.Key)}
		}
		f := c.decideFate(stored, live)
		c.fates = append(c.fates, f)
		if f != written {
			c.outcome.countUnwritten(stored.Key, f)
			return nil
		}
		w := write{key: string(stored.Key), value: string(stored.Value), index: len(c.fates) - 1}
		if live != nil {
			w.replaces = live.ModRevision
		}
		return visit(w)
	})
}

func (j *PutBackJob) decideFate(stored, live *revision.KeyValue) putBackFate {
	switch {
	case isRight(stored, live):
		return unchanged
	case hasLease(stored, live):
		return leased
	case live != nil && !j.Overwrite:
		return different
	case live != nil && live.ModRevision > j.Compared, bytes.Compare(stored.Key, j.After) <= 0:
		return preempted
	}
	return written
}

func isRight(stored, live *revision.KeyValue) bool {
	return live != nil && query.SameValue(stored, live)
}

func hasLease(stored, live *revision.KeyValue) bool {
	return stored.Lease != 0 || live != nil && live.Lease != 0
}

// measure replaces all of the outcome but its writes with what the cluster has now. The fates only explain
// why a key differs.
func (c *comparison) measure(ctx context.Context) error {
	_, now, err := c.Now(ctx)
	if err != nil {
		return err
	}
	o := c.outcome
	*o = PutBackOutcome{Created: o.Created, Overwritten: o.Overwritten, Deleted: o.Deleted, Bytes: o.Bytes}
	o.Measured = now
	rest := c.fates
	return c.eachKey(ctx, now, func(stored, live *revision.KeyValue) error {
		if len(rest) == 0 {
			return errors.New("the restore point has more keys than at its first reading")
		}
		f := rest[0]
		rest = rest[1:]
		switch {
		case f != written:
			o.countUnwritten(stored.Key, reviseFate(f, stored, live))
		case !isRight(stored, live):
			o.ChangedSince.add(stored.Key)
		}
		return nil
	})
}

// reviseFate returns the present state of a key that was not written.
func reviseFate(f putBackFate, stored, live *revision.KeyValue) putBackFate {
	switch {
	case isRight(stored, live):
		return unchanged
	case f == oversized, f == preempted, f == different && live != nil:
		return f
	case hasLease(stored, live):
		return leased
	}
	return preempted
}

// eachKey visits the selected keys of the restore point, each with the cluster's at a revision, or with nil.
// It counts those that only the cluster has.
func (c *comparison) eachKey(ctx context.Context, at int64, visit func(stored, live *revision.KeyValue) error,
) error {
	never := func(_, _ *revision.KeyValue) bool { return false }
	for d, err := range query.Diff(c.Stored(ctx, c.Range), c.live(ctx, at), never) {
		switch {
		case err != nil, c.Selects != nil && !c.Selects(d.Key):
		case d.Before == nil:
			c.countExtra(d.After)
		default:
			err = visit(d.Before, d.After)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// live reads the keys at a revision. If that was compacted, only the newest one is left.
func (j *PutBackJob) live(ctx context.Context, at int64) iter.Seq2[revision.KeyValue, error] {
	_, err := j.KV.Get(ctx, string(j.anyKey()), clientv3.WithRev(at), clientv3.WithKeysOnly())
	if errors.Is(err, rpctypes.ErrCompacted) {
		at = 0
	}
	return query.Live(ctx, j.KV, j.Range, at)
}
