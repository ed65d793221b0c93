package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// TestRecordRepository lets the programs in bin write the repository of a new release. It never replaces one.
// It is not parallel, so TestRepositories restores the result in the same run.
func TestRecordRepository(t *testing.T) {
	if newRelease() == "" {
		t.Skip("records a release: STEWARD_RELEASE=NAME go test -count=1 ./integration/compat")
	}
	target := site{dir: repositories + newRelease()}
	if _, err := os.Stat(target.dir); err == nil {
		t.Skipf("%s is already recorded", target.dir)
	}
	identity, err := age.GenerateX25519Identity()
	check(t, err)
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	etcd.AwaitClusterVersion(t)
	s := site{lab.Path("bin/steward"), t.TempDir()}
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	s.writeConfig(t, etcd.Endpoint(0), fmt.Sprintf("encryption: {recipients: [%s]}", identity.Recipient()))
	s.writeFile(t, "identity.txt", identity.String())

	r := recording{Identity: identity.String(), States: s.recordHistory(t, etcd)}
	s.runSteward(t, "backup verify --all")
	r.Plan, r.Trust = s.recordPlan(t), "--allow-unsigned=written before signatures"
	// Codes and signatures came with the same release.
	if code, err := os.ReadFile(s.dir + "/state/plans/" + r.Plan + "/code"); err == nil {
		host, err := os.Hostname()
		check(t, err)
		key := regexp.MustCompile(`ed25519:[^"]+`).FindString(s.runSteward(t, "backup trust list -o json"))
		r.Code, r.Trust = string(code), "--trust="+host+" "+key
	}
	// The lease of the killed process names a directory of this machine.
	check(t, os.Remove(s.dir+"/store/main/coordination/plans/"+r.Plan+"/operator.lease.json"))
	text, err := json.MarshalIndent(r, "", "  ")
	check(t, err)
	check(t, os.CopyFS(target.dir+"/store/main", os.DirFS(s.dir+"/store/main")))
	target.writeFile(t, "want.json", string(text)+"\n")
}

// recordPlan leaves a plan that has begun and waits for a machine that does not exist. It returns its ID.
func (s site) recordPlan(t *testing.T) string {
	s.runSteward(t, "member add --no-wait --yes added", "http://"+lab.FreeAddr(t))
	id := s.readPlanStatus(t).ID
	defer lab.Start(t, "steward", s.command(t, s.steward, "plan", "run", id, "--party=operator", "-y")).Kill()
	lab.Eventually(t, time.Minute, "storing the plan's state", func() error {
		_, err := os.Stat(s.dir + "/store/main/coordination/plans/" + id + "/state.json")
		return err
	})
	return id
}

// recordHistory runs the daemon until it has stored a snapshot and the changes after it.
func (s site) recordHistory(t *testing.T, etcd *lab.Cluster) (states []state) {
	client := etcd.Client(t)
	commit := func(ops ...clientv3.Op) {
		_, err := client.Txn(t.Context()).Then(ops...).Commit()
		check(t, err)
	}
	putLeased := func(key string, ttl int64) clientv3.LeaseID {
		lease, err := client.Grant(t.Context(), ttl)
		check(t, err)
		commit(clientv3.OpPut(key, "leased", clientv3.WithLease(lease.ID)))
		return lease.ID
	}
	awaitStored := func() {
		now := readState(t, etcd)
		states = append(states, now)
		revision := fmt.Sprint(now.Revision)
		lab.Eventually(t, time.Minute, "storing the revision", func() error {
			return s.command(t, s.steward, "keys", "get", "/a", "--to-revision", revision).Run()
		})
	}
	commit(clientv3.OpPut("/a", "first"), clientv3.OpPut("/dir/1", "x"), clientv3.OpPut("/dir/2", "y"))
	revoked := putLeased("/early", 3600)
	defer lab.Start(t, "stewardd", s.command(t, s.steward+"d")).Stop()
	awaitStored()

	commit(clientv3.OpPut("/a", "second"), clientv3.OpPut("/binary", "\x00\xff\n"),
		clientv3.OpPut("/empty", ""))
	putLeased("/late", 7200)
	commit(clientv3.OpDelete("/dir/", clientv3.WithPrefix()))
	states = append(states, readState(t, etcd))

	_, err := client.Revoke(t.Context(), revoked)
	check(t, err)
	commit(clientv3.OpPut("/dir/1", "again"), clientv3.OpDelete("/empty"))
	awaitStored()
	return states
}
