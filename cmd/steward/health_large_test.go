package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestHealthOfLargeCluster checks that neither health nor a dry run makes large members compute a hash, as
// --fresh-hash does, and that a diverged one is found after a compaction.
func TestHealthOfLargeCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	c.FillLarge(t)
	put, err := c.Client(t).Put(t.Context(), "key", "the original")
	if err != nil {
		t.Fatal(err)
	}
	c.Diverge(t, (c.Leader(t)+1)%3, "the original")
	says := func(command string, texts ...string) (code fail.Code) {
		lab.Eventually(t, time.Minute, command, func() error {
			var out strings.Builder
			code = run(append(strings.Fields("steward "+command), "--endpoints", c.Endpoint(0)), strings.NewReader(""), &out, &out)
			for _, text := range texts {
				if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), text) {
					return errors.New(text + " not in: " + out.String())
				}
			}
			t.Log(out.String())
			return nil
		})
		return code
	}
	says("health", "data not compared", "never compacted", "steward health --fresh-hash")
	add := "member add new http://" + lab.FreeAddr(t) + " --dry-run --no-encryption --store " + t.TempDir()
	says(add, "not checked: whether all members hold the same data (large ones are compared just before")
	_, err = c.Client(t).Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical())
	if err != nil {
		t.Fatal(err)
	}
	code := says("health", "[divergence]", "Data of 3 members compared as of a compaction")
	if n := c.ComputedHashes(t); n != 0 || code != fail.Wanting {
		t.Errorf("%d hashes computed, exit code %d", n, code)
	}
	says(add, "refused", "the same data")
	before := c.ComputedHashes(t)
	// The newest revision is that of the compaction, whose kept hash must not pass for a fresh one.
	says("health --fresh-hash -o json", `"divergence"`, `"fresh": true`)
	if n := c.ComputedHashes(t) - before; n < 3 {
		t.Errorf("%d hashes computed with --fresh-hash", n)
	}
}

// TestDryRunOfRepair: only new hashes show that the removal of a member is the repair, as the alarm blames
// another one.
func TestDryRunOfRepair(t *testing.T) {
	lab.SkipShort(t)
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	c.FillLarge(t)
	if _, err := c.Client(t).Put(t.Context(), "key", "the original"); err != nil {
		t.Fatal(err)
	}
	diverged := (c.Leader(t) + 1) % 3
	c.Diverge(t, diverged, "the original")
	f := &follower{Cluster: c, t: t}
	f.raise(f.idOf(c.Leader(t)), pb.AlarmType_CORRUPT)
	var out strings.Builder
	code := run([]string{
		"steward", "member", "remove", fmt.Sprint("m", diverged), "--dry-run", "--force", "it differs",
		"--no-encryption", "--store", t.TempDir(), "--endpoints", c.Endpoint(0),
	}, strings.NewReader(""), &out, &out)
	if code != 0 {
		t.Errorf("exit code %d: %s", code, &out)
	}
}

// The members never compact, so only a backup can compare them.
func TestHealthReportsWhatABackupHasCompared(t *testing.T) {
	lab.SkipShort(t)
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	if _, err := c.Client(t).Put(t.Context(), "key", "the original"); err != nil {
		t.Fatal(err)
	}
	c.FillLarge(t)
	c.Diverge(t, 0, "the original")
	dir, store := t.TempDir(), t.TempDir()
	for _, name := range []string{"HOME", "STATE_DIRECTORY", "CACHE_DIRECTORY"} {
		t.Setenv(name, dir)
	}
	t.Setenv("ETCDCTL_ENDPOINTS", c.Endpoint(0))
	says := func(command string, want bool, texts ...string) {
		t.Helper()
		var out strings.Builder
		run(append(strings.Fields("steward "+command), "--store", store),
			strings.NewReader(""), &out, &out)
		for _, text := range texts {
			if strings.Contains(strings.Join(strings.Fields(out.String()), " "), text) != want {
				t.Fatalf("%s: want %v for %q in:\n%s", command, want, text, &out)
			}
		}
	}
	const create = "backup create --no-encryption"
	says(create, true, "m0 (revision 52) has other data than m1, m2", ", proven,")
	says("health -o wide", true, "[divergence]", "their snapshots", "steward backup create",
		"steward member replace m0")
	says("backup list", true, "unconfirmed", "proven")

	c.Stop(0)
	c.WaitHealthy(t, 1, 2)
	t.Setenv("ETCDCTL_ENDPOINTS", c.Endpoint(1))
	says(create, true, ", proven,")
	says("health", true, "[divergence]")

	c.Restart(t, 0)
	c.Diverge(t, 1, "the original") // whatever the value is, they agree on it now
	c.Diverge(t, 2, "the original")
	says("health --fresh-hash", false, "[divergence]")
	says(create+" --adopt", true, ", proven,")
	says("health", false, "[divergence]")

	c.Stop(0)
	c.Stop(2)
	says(create, true, ", unconfirmed,", "is not compared with another member's")
	says("backup show newest", true, "unconfirmed, when it was taken")
}
