package recorder

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestProofOfLargeDatabase checks that the hashes of compactions prove a rebuilt database, and that the
// member computes none.
func TestProofOfLargeDatabase(t *testing.T) {
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			r := newRig(t, lab.EtcdOptions{Version: version})
			r.c.FillLarge(t)
			o := r.options()
			o.ProofEvery = 300 * time.Millisecond
			run := r.start(o)
			run.has(SignalFirst)
			path, base := r.snapshot(run.timeline())
			for round := range uint64(2) {
				w := &changestest.Workload{Client: r.cli, Seed: lab.Seed(t) + round}
				_, err := w.Run(t.Context(), 50)
				_, err2 := r.cli.Put(t.Context(), "witness", "1")
				_, err3 := r.cli.Put(t.Context(), "deleted", "1")
				deleted, err4 := r.cli.Delete(t.Context(), "deleted")
				last, err5 := r.cli.Put(t.Context(), "witness", "2")
				if err := errors.Join(err, err2, err3, err4, err5); err != nil {
					t.Fatal(err)
				}
				run.waitStored(last.Header.Revision)
				at := deleted.Header.Revision // versions differ in whether they keep this tombstone
				if _, err := r.cli.Compact(t.Context(), at, clientv3.WithCompactPhysical()); err != nil {
					t.Fatal(err)
				}
				lab.Eventually(t, time.Minute, "a proof of the compaction", func() error {
					if got := run.Status().Proof; int64(got) != at {
						return fmt.Errorf("of revision %d, want %d", got, at)
					}
					return nil
				})
			}
			last := r.put(1)
			run.waitStored(last)
			_ = run.stop()
			c, err := r.repo.Catalog(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			plan, err := changelog.Cover([]changelog.Snapshot{base}, c.Segments, base.Timeline,
				object.Revision(last))
			if err != nil {
				t.Fatal(err)
			}
			res, err := rebuild.To(t.Context(), rebuild.Options{
				Path: path, Target: object.Revision(last),
				Segments: rebuild.FromRepo(r.repo, plan.Segments, r.ids),
			})
			err = errors.Join(err, rebuild.Prove(t.Context(), path, res.Proofs))
			if n := r.c.ComputedHashes(t); err != nil || len(res.Proofs) != 2 || n != 0 {
				t.Errorf("proofs %+v, %d hashes computed: %v", res.Proofs, n, err)
			}
		})
	}
}

// TestNoProofWithoutKeys checks that a compaction at which all keys may have been deleted is no proof.
func TestNoProofWithoutKeys(t *testing.T) {
	var keys keySpan
	for i, step := range []struct {
		created int64 // 0: a deletion
		usable  bool  // a compaction at the deletion
	}{{10, false}, {0, false}, {12, false}, {13, false}, {5, true}, {15, true}} {
		value, _ := proto.Marshal(&mvccpb.KeyValue{Key: []byte("k"), CreateRevision: step.created})
		ev := revision.Record{Revision: object.Revision(10 + i), Tombstone: step.created == 0, Value: value}
		keys.addEvent(ev)
		v := &probe.View{Answers: []probe.Answer{{ClusterID: 7, Hash: &probe.Hash{Revision: 11}}}}
		if _, err := keptProof(v, 7, keys); (err == nil) != step.usable {
			t.Errorf("after revision %d: %v", ev.Revision, err)
		}
	}
}
