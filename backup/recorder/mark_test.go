package recorder

import (
	"reflect"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestNoMarkBeforeComparison: a recorder that has found the log's end, but has not compared its cluster with
// it yet, leaves the mark alone. The host in the mark is what tells a stray etcd from the real one.
func TestNoMarkBeforeComparison(t *testing.T) {
	for name, record := range map[string]func(r *rig, line object.Timeline){
		"segments": func(r *rig, line object.Timeline) {
			r.publish(line, r.put(1), 1)
			run := r.start(r.options())
			run.waitStored(r.put(5))
			_ = run.stop()
		},
		"segments pruned": func(r *rig, line object.Timeline) {
			through := object.Revision(r.put(5))
			r.publish(line, r.put(1), 1)
			mark := coord.Recorded{Timeline: line, From: 2, Through: through, Highest: through, Host: "test"}
			if err := r.repo.Marks().PutRecorded(r.t.Context(), mark); err != nil {
				r.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, ctx := newRig(t, lab.EtcdOptions{}), t.Context()
			line := object.Timeline{Cluster: r.clusterID(), Cut: 1}
			if err := r.repo.Admit(ctx, line.Cluster, time.Now()); err != nil {
				t.Fatal(err)
			}
			record(r, line)
			want, _, err := r.repo.Marks().Recorded(ctx, line)
			if err != nil {
				t.Fatal(err)
			}
			r.put(30)
			o := r.options()
			o.Host = "other"
			next, err := New(o)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = next.queue.close() }()
			m, err := next.reach(ctx)
			if err != nil {
				t.Fatal(err)
			}
			defer m.close()
			if err := (&follower{openLog: &next.openLog, m: m}).locate(ctx); err != nil {
				t.Fatal(err)
			}
			(&uploader{openLog: &next.openLog}).mergeMark(ctx)
			got, _, err := r.repo.Marks().Recorded(ctx, line)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("the mark is %+v (%v), want %+v", got, err, want)
			}
		})
	}
}
