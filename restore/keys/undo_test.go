package keys

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newJob returns one for stored keys, which compares with the cluster as it is now.
func newJob(t *testing.T, cli *clientv3.Client, prefix string, stored map[string]revision.KeyValue,
) *PutBackJob {
	j := &PutBackJob{KV: cli, Range: query.Prefix(prefix)}
	j.Stored = func(context.Context, query.Range) iter.Seq2[revision.KeyValue, error] {
		return func(yield func(revision.KeyValue, error) bool) {
			for _, key := range slices.Sorted(maps.Keys(stored)) {
				kv := stored[key]
				kv.Key = []byte(key)
				if !yield(kv, nil) {
					return
				}
			}
		}
	}
	var err error
	_, j.Compared, err = j.Now(t.Context())
	must(t, err)
	return j
}

// A round has random keys at a restore point and in the cluster, and knows what a job must make of them.
type round struct {
	t      *testing.T
	cli    *clientv3.Client
	rng    *rand.Rand
	prefix string
	stored map[string]revision.KeyValue
	live   map[string]string // when the work began
	want   map[string]string
}

func (r *round) key() string { return fmt.Sprintf("%s%c", r.prefix, r.rng.IntN(60)) }

func (r *round) value() string {
	return []string{"", "\x00\xff", "a", "b", strings.Repeat("c", 3000)}[r.rng.IntN(5)]
}

func (r *round) put(key, value string) {
	_, err := r.cli.Put(r.t.Context(), key, value)
	must(r.t, err)
	r.want[key] = value
}

// interfere is a client that writes or deletes after the work has begun.
func (r *round) interfere() {
	key := r.key()
	if r.rng.IntN(2) == 0 {
		r.put(key, "of a client")
		return
	}
	_, wasThere := r.live[key]
	if wasThere {
		_, err := r.cli.Delete(r.t.Context(), key)
		must(r.t, err)
		delete(r.want, key)
	}
}

// TestPutBackAnyKeys: with any keys, small limits, other clients and interruptions, the cluster ends with the
// stored keys that may be written, and with all that a client did meanwhile.
func TestPutBackAnyKeys(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{
		UnsafeNoFsync: true, ExtraArgs: []string{"--max-txn-ops=7", "--max-request-bytes=8000"},
	})
	cli, rng := c.Client(t), rand.New(rand.NewPCG(lab.Seed(t), 0))
	for i := range 40 {
		r := &round{
			t: t, cli: cli, rng: rng, prefix: fmt.Sprint("/", i, "/"), stored: map[string]revision.KeyValue{},
			want: map[string]string{},
		}
		for range 30 {
			r.stored[r.key()] = revision.KeyValue{Value: []byte(r.value()), Lease: int64(rng.IntN(10) / 9)}
			r.put(r.key(), r.value())
		}
		r.live = maps.Clone(r.want)
		j := newJob(t, cli, r.prefix, r.stored)
		j.Overwrite = i%2 == 0
		for key, kv := range r.stored {
			_, exists := r.live[key]
			if kv.Lease == 0 && (!exists || j.Overwrite) {
				r.want[key] = string(kv.Value)
			}
		}
		r.finish(j)
		now, err := cli.Get(t.Context(), r.prefix, clientv3.WithPrefix())
		must(t, err)
		got := map[string]string{}
		for _, kv := range now.Kvs {
			got[string(kv.Key)] = string(kv.Value)
		}
		if !maps.Equal(got, r.want) {
			t.Fatalf("round %d:\n got %.9q\nwant %.9q", i, got, r.want)
		}
	}
}

// finish runs a job until it ends. Of its interruptions, some lose the note of its progress.
func (r *round) finish(j *PutBackJob) {
	interrupted := errors.New("interrupted")
	for err := interrupted; err != nil; {
		r.interfere()
		after := j.After
		_, err = j.Run(r.t.Context(), func(last []byte) error {
			r.interfere()
			if r.rng.IntN(2) == 0 {
				after = last
			}
			return []error{nil, interrupted}[r.rng.IntN(2)]
		})
		if err != nil && !errors.Is(err, interrupted) {
			r.t.Fatal(err)
		}
		j.After = after
	}
}

// TestPutBackLimits: a key that no request can hold is named, and the others are written. A full database is
// an error.
func TestPutBackLimits(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, ExtraArgs: []string{"--quota-backend-bytes=1000000"}})
	cli, carryOn := c.Client(t), func([]byte) error { return nil }
	stored := map[string]revision.KeyValue{"a": {}, "b": {Value: make([]byte, 3<<20)}, "c": {}}
	o, err := newJob(t, cli, "", stored).Run(t.Context(), carryOn)
	if err != nil || o.Created.Count != 2 || o.TooLarge.Count != 1 {
		t.Errorf("got %+v, %v", o, err)
	}
	stored["b"] = revision.KeyValue{Value: make([]byte, 1<<20)}
	_, err = newJob(t, cli, "", stored).Run(t.Context(), carryOn)
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("beyond the quota: %v", err)
	}
}
