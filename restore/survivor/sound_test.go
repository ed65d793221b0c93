package survivor

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// anyRequest sends a random request on a few keys. Many of them fail when etcd applies them.
func anyRequest(ctx context.Context, rng *rand.Rand, c *lab.Cluster, cli *clientv3.Client, alarms bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	key, other := fmt.Sprint("k", rng.IntN(12)), fmt.Sprint("o", rng.IntN(3))
	value, lease := fmt.Sprint(rng.IntN(4))[rng.IntN(2):], clientv3.LeaseID(1+rng.IntN(3))
	if rng.IntN(2) == 0 {
		value = fmt.Sprint(rng.Uint64())
	}
	now, err := cli.Get(ctx, key)
	if err != nil { // a client that must not read can still try to write
		now = &clientv3.GetResponse{Header: &pb.ResponseHeader{}}
	}
	known := int64(0)
	if len(now.Kvs) > 0 && rng.IntN(4) > 0 {
		known = now.Kvs[0].ModRevision
	}
	ops := []clientv3.Op{
		clientv3.OpPut(key, value), clientv3.OpPut(key, value),
		clientv3.OpPut(other, value), clientv3.OpDelete(key),
		clientv3.OpPut(key, value, clientv3.WithLease(lease)), clientv3.OpPut(key, "", clientv3.WithIgnoreValue()),
		clientv3.OpPut(key, value, clientv3.WithIgnoreLease()), clientv3.OpGet(key, clientv3.WithRev(1)),
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(key, value), clientv3.OpDelete(other)}, nil),
		clientv3.OpTxn(nil, []clientv3.Op{
			clientv3.OpGet(other, clientv3.WithRev(now.Header.Revision+2-rng.Int64N(30))),
			clientv3.OpPut(key, value),
		}, nil),
	}
	op, otherwise := ops[rng.IntN(len(ops))], ops[rng.IntN(len(ops))]
	txn := cli.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", known))
	switch n := rng.IntN(100); {
	case n < 20:
		_, _ = cli.Do(ctx, op)
	case n < 70:
		_, _ = txn.Then(op).Commit()
	case n < 80:
		_, _ = txn.Then(op).Else(otherwise).Commit()
	case n < 85:
		_, _ = txn.Then(op, otherwise).Commit()
	case n < 90:
		grant := &pb.LeaseGrantRequest{ID: int64(lease), TTL: 600}
		_, _ = pb.NewLeaseClient(cli.ActiveConnection()).LeaseGrant(ctx, grant)
	case n < 93:
		_, _ = cli.Revoke(ctx, lease)
	case n < 94:
		_, _ = cli.Delete(ctx, key, clientv3.WithPrefix())
	case n < 96:
		_, _ = cli.Compact(ctx, now.Header.Revision-int64(rng.IntN(20)))
	case n < 97:
		_, _ = cli.Defragment(ctx, c.Endpoint(0))
	case n < 98 && alarms:
		_, _ = pb.NewMaintenanceClient(cli.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: now.Header.MemberId,
		})
	default:
		_, _ = cli.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	}
}

func wantNoDoubt(t *testing.T, what, dir string) (compared int) {
	t.Helper()
	d, err := read(t.Context(), checker, dir, filesOf(dir, ""))
	must(t, err)
	if d.Damage+d.Doubt+d.LogDamage != "" {
		t.Fatalf("%s: %s%s%s", what, d.Damage, d.Doubt, d.LogDamage)
	}
	return d.ComparedKeys
}

// TestSoundStaysSound kills a member after any requests, compactions and defragmentations.
func TestSoundStaysSound(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	rounds := 4
	if lab.Soaking() {
		rounds = 40
	}
	for _, version := range lab.Versions() {
		c := lab.StartEtcd(t, lab.EtcdOptions{
			Version: version, UnsafeNoFsync: true,
			ExtraArgs: []string{"--snapshot-count=50", "--backend-batch-interval=5ms"},
		})
		compared := 0
		for round := range rounds {
			cli := c.Client(t)
			_, err := cli.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})
			must(t, err)
			_, err = cli.Put(t.Context(), "round", fmt.Sprint(round))
			must(t, err)
			commitDatabase(t, c)
			for range min(round, 1) * rng.IntN(150) {
				anyRequest(t.Context(), rng, c, cli, true)
			}
			c.Kill(0)
			compared += wantNoDoubt(t, fmt.Sprintf("etcd %s, round %d", version, round), c.DataDir(0))
			c.Restart(t, 0)
			c.WaitHealthy(t)
		}
		if compared == 0 {
			t.Errorf("etcd %s: no write was compared", version)
		}
		wantNoDoubt(t, "etcd "+version+", restored with a bump", restoreBumped(t, c))
	}
}

// TestSoundAfterLeadersSnapshot: the log of a member that was left behind has a gap.
func TestSoundAfterLeadersSnapshot(t *testing.T) {
	lab.Soak(t)
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	c := lab.StartEtcd(t, lab.EtcdOptions{
		Members: 3, UnsafeNoFsync: true,
		ExtraArgs: []string{"--snapshot-count=20", "--snapshot-catchup-entries=5"},
	})
	for i := range c.Members {
		_, err := c.ClientOf(t, i).Defragment(t.Context(), c.Endpoint(i)) // it commits the new database
		must(t, err)
	}
	for round := range 6 {
		behind := 1 + round%2
		c.Kill(behind)
		wantNoDoubt(t, fmt.Sprint("round ", round), c.DataDir(behind))
		c.WaitHealthy(t, 0)
		cli := c.ClientOf(t, 0)
		for range 100 {
			anyRequest(t.Context(), rng, c, cli, true)
		}
		c.Restart(t, behind)
		c.WaitHealthy(t)
		for range rng.IntN(40) {
			anyRequest(t.Context(), rng, c, cli, true)
		}
	}
	log, err := readLog(filesOf(c.DataDir(1), "").wal, 0, Position{})
	if err != nil || log.continues(0) {
		t.Errorf("the member has received no snapshot: %v", err)
	}
}

func restoreBumped(t *testing.T, c *lab.Cluster) (dir string) {
	file, dir := filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "data")
	saveSnapshot(t, c, file)
	cmd := exec.CommandContext(t.Context(), lab.Tool(t, "etcdutl"), "snapshot", "restore", file,
		"--data-dir", dir, "--bump-revision", "1000", "--mark-compacted")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}
