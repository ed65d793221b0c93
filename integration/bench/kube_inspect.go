package main

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/kubetest"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

const inspectedObjects, inspectedRevisions = 100_000, 1_000_000

// kubeInspect reads a snapshot of 100,000 objects, and a change log that changes each of them ten times.
func (b *bench) kubeInspect() {
	r := &rig{
		dir: b.TempDir(), cluster: "kube", s3: lab.StartS3(b, lab.S3Options{}),
		etcd: lab.StartEtcd(b, lab.EtcdOptions{Version: "3.6", UnsafeNoFsync: true}),
	}
	r.newIdentity(b)
	b.putObjects(r.etcd.Client(b))
	b.took(r.backUp())
	r.etcd.Kill(0)
	next, stop := iter.Pull2(laterEditions)
	defer stop()
	changes := eventLog{keys: inspectedObjects, valueSize: 1500, recipient: r.recipient, next: next}
	base := b.recorded(r, changes, inspectedRevisions) - inspectedRevisions

	// Each command must print a text as often as its input demands.
	measure := func(exit fail.Code, text string, times int, format string, a ...any) (seconds, mb []float64) {
		args := strings.Fields(fmt.Sprintf(format, a...))
		for range b.rounds {
			var out strings.Builder
			cmd := r.steward(append(args, "--identity", r.identity, "--spool-dir", r.dir)...)
			cmd.Stdout = &out
			s, anon := b.tookExiting(exit, cmd)
			if got := strings.Count(out.String(), text); got != times {
				b.Fatalf("%s printed %q %d times, want %d", args, text, got, times)
			}
			seconds, mb = append(seconds, s), append(mb, anon)
		}
		return seconds, mb
	}
	const tenth = inspectedObjects / 10
	seconds, _ := measure(fail.OK, "team-", inspectedObjects, "kube get -A --to-revision %d", base+tenth)
	b.limit("`kube get -A` of 100,000 objects, 10,000 revisions after a snapshot, from S3", 5, "s", seconds)
	for _, changed := range []int{tenth, inspectedObjects} {
		seconds, mb := measure(fail.Wanting, "\nchanged ", changed, "kube diff %d %d --events", base,
			base+int64(changed))
		b.limit(fmt.Sprintf("`kube diff` of two restore points with 100,000 objects, %d%% of them changed",
			100*changed/inspectedObjects), 10, "s", seconds)
		b.limit("the same, anonymous memory", 300, "MB", mb)
	}
	seconds, _ = measure(fail.OK, " changed ", inspectedRevisions/inspectedObjects,
		"kube history deploy/web-00099997 -n team-00099")
	b.limit("`kube history` of one object over 1,000,000 revisions of 1.5 kB", 10, "s", seconds)
	listing, mb := measure(fail.OK, "undo: ", listedDeletions, "kube history --deleted --since 2h")
	b.ratio("`kube history --deleted` over the same, with 50,000 routine deletions and 300 others, against that",
		2, "deletions", listing, "one object", seconds)
	b.limit("the same, anonymous memory", 300, "MB", mb)
}

// programSize reports the size of steward as `make build` builds it.
func (b *bench) programSize() {
	program, err := os.Stat(filepath.Join(lab.Root(), "bin", "steward"))
	if err != nil {
		b.Fatalf("%v", err)
	}
	b.limit("size of `steward`", 65, "MB", []float64{float64(program.Size()) / 1e6})
}

// putObjects writes the first edition of the objects.
func (b *bench) putObjects(cli *clientv3.Client) {
	var ops []clientv3.Op
	commit := func() {
		if _, err := cli.Txn(b.Context()).Then(ops...).Commit(); err != nil {
			b.Fatalf("put objects: %v", err)
		}
		ops = nil
	}
	for key, value := range kubetest.Many(inspectedObjects, 0) {
		if len(ops) == 128 { // etcd's --max-txn-ops
			commit()
		}
		ops = append(ops, clientv3.OpPut(key, string(value)))
	}
	commit()
}

// listedDeletions are the objects of one namespace that are neither pods nor events.
const listedDeletions = 300

// laterEditions changes one object after the other, without an end. The fifth round deletes all pods, and
// all objects of one namespace.
func laterEditions(yield func(string, []byte) bool) {
	for edition := 1; ; edition++ {
		for key, value := range kubetest.Many(inspectedObjects, edition) {
			if edition == 5 && (strings.Contains(key, "/pods/") || strings.Contains(key, "/team-00001/")) {
				value = nil
			}
			if !strings.HasSuffix(key, "/kube-system") && !yield(key, value) {
				return
			}
		}
	}
}
