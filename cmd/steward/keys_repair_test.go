package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// A repairing is a store with a good backup, and a cluster whose keys were ruined since.
type repairing struct {
	*undoing
	apply []string
}

func startRepairing(t *testing.T, keys int) repairing {
	u := startUndoing(t, rand.New(rand.NewPCG(lab.Seed(t), 0)))
	t.Setenv("STEWARD_RECIPIENTS", u.id.Recipient().String())
	t.Setenv("STEWARD_IDENTITY", filepath.Join(u.dir, "id"))
	r := repairing{u, []string{
		"keys", "apply", "/k/", "--prefix", "--overwrite", "--yes", "--state-dir", filepath.Join(u.dir, "state"),
		"--to-revision", fmt.Sprint(keys + 1),
	}}
	for _, value := range []string{"good", "ruined"} {
		for i := range keys {
			_, err := u.cli.Put(t.Context(), fmt.Sprint("/k/", i), value)
			u.check(err)
		}
		if value == "good" {
			r.want(fail.OK, "backup", "create")
		}
	}
	return r
}

func (r repairing) want(want fail.Code, args ...string) string {
	r.t.Helper()
	code, answer, said := r.steward(r.t.Context(), func() {}, args...)
	if code != want {
		r.t.Fatalf("%s: exit code %d, want %d\n%s", args, code, want, said)
	}
	return answer
}

// wantStored checks that the default restore point has as many repaired keys as the cluster, and some.
func (r repairing) wantStored() {
	r.t.Helper()
	live := strings.Count(fmt.Sprint(r.keysAt("/k/", 0)), "good")
	stored := strings.Count(r.want(fail.OK, "keys", "get", "/k/", "--prefix"), "good")
	if live == 0 || stored != live {
		r.t.Fatalf("the default point has %d repaired keys, the cluster %d", stored, live)
	}
}

func TestRepairIsStoredAfterInterruption(t *testing.T) {
	r := startRepairing(t, 200)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	writes := r.cli.Watch(ctx, "/k/", clientv3.WithPrefix(), clientv3.WithRev(402))
	go func() {
		<-writes
		interrupt()
	}()
	if code, _, said := r.steward(ctx, func() {}, r.apply...); code != fail.Interrupted {
		t.Fatalf("exit code %d\n%s", code, said)
	}
	r.wantStored()
	r.want(fail.OK, r.apply...)
	r.wantStored()
}

func TestRepairIsStoredByRecorder(t *testing.T) {
	r := startRepairing(t, 3)
	rec := r.startRecorder()
	defer func() { r.check(rec.Stop()) }()
	r.want(fail.OK, r.apply...)
	r.wantStored()
	snapshots, err := filepath.Glob(filepath.Join(r.dir, "store/main/*/snapshots/*/*.age"))
	if err != nil || len(snapshots) != 2 {
		t.Errorf("got %v, %v; want the first backup and the safety backup", snapshots, err)
	}
}

// TestRepairWithoutStoreFails removes the store after the safety backup.
func TestRepairWithoutStoreFails(t *testing.T) {
	r := startRepairing(t, 3)
	store := filepath.Join(r.dir, "store")
	notes := &cue{line: "backup 0", act: func() { r.check(os.Rename(store, store+".away")) }}
	o := confined()
	o.Stdin, o.Stdout, o.Stderr = strings.NewReader(""), new(strings.Builder), notes
	code := app.Tree(o).Run(t.Context(), r.apply...)
	repeat := printedRepeat.FindStringSubmatch(notes.said.String())
	if code != fail.Failed || repeat == nil {
		t.Fatalf("exit code %d\n%s", code, &notes.said)
	}
	r.check(os.Rename(store+".away", store))
	r.want(fail.OK, strings.Fields(repeat[1])...)
	r.wantStored()
}
