package standby_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/point"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/restore"
)

// startAndVerify restores without reading the older records, starts etcd, and does what the result advises.
func (r *rig) startAndVerify() (restore.ReadbackResult, error) {
	t, ctx := r.t, r.t.Context()
	res := must(must(restore.Prepare(ctx, restore.Options{
		Repo: r.Repo, Identities: r.Identities, Standby: r.Dir, Name: "m", Single: true,
		DataDir: filepath.Join(t.TempDir(), "data"), InitialAdvertisePeerURLs: []string{"http://127.0.0.1:1"},
	})).Execute(ctx))
	if res.Standby == nil || res.Standby.Unread == nil || res.Verify == nil {
		t.Fatalf("standby %+v, notes %q", res.Standby, res.Notes)
	}
	access := probe.Access{Endpoints: lab.StartEtcdOn(t, "", res.DataDir).Endpoints(), Timeout: time.Minute}
	v := must(probe.Look(ctx, access, probe.Options{}))
	return restore.ReadBack(ctx, restore.ReadbackOptions{
		Repo: r.Repo, Identities: r.Identities, Scratch: t.TempDir(), StandbyCache: r.Dir, Access: access,
		View: v, Members: v.Agreed().Members, Located: func(point.Resolved) {},
		Origin: must(restore.FindOrigin(ctx, r.Repo, res.ClusterID)), Note: func(n string) { t.Log(n) },
	})
}

// TestHashedAfterStart checks that both faults that a fast restore misses are found once etcd runs.
func TestHashedAfterStart(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.withTail()
	proof := r.prove()
	res := must(r.startAndVerify())
	if m := res.Members[0]; res.ProvenAt != proof || res.HashKV != r.restore("").HashKV || m.Equal < 29 ||
		m.Different+m.Unknown > 0 || m.Err != nil {
		t.Errorf("an intact standby with a proof at %d: %+v", proof, res)
	}

	good := must(os.ReadFile(r.file("standby.db")))
	r.rot(bytes.ReplaceAll(good, []byte(oldValue), []byte(strings.ToUpper(oldValue))))
	if m := must(r.startAndVerify()).Members[0]; m.Different != 8 || string(m.Examples[0]) != "old0" {
		t.Errorf("with damage in older records: %+v", m)
	}

	r.rot(good)
	next := r.write(1) + 1
	r.rec.Stop()
	r.addSegment(next, changelog.Record{Kind: changelog.KindProof, Proof: changelog.Proof{
		Revision: next, Hash: 0xbadc0ffe, MemberID: 0xabc, Time: time.Now(),
		CompactRevision: r.locate(point.Point{}).Snapshot.Database.CompactRevision,
	}})
	if _, err := r.startAndVerify(); fail.ExitCode(err) != fail.Wanting ||
		!strings.Contains(fmt.Sprint(err), "member abc gave badc0ffe") {
		t.Errorf("with a divergence in the tail: %v", err)
	}
}
