package restore_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func accessTo(c *lab.Cluster) probe.Access {
	return probe.Access{Endpoints: c.Endpoints(), Timeout: time.Minute}
}

// backUp stores 4,505 keys: several spans, of small and of large values.
func backUp(t *testing.T, etcd *lab.Cluster) *repo.Repo {
	ctx, cli := t.Context(), etcd.Client(t)
	var puts []clientv3.Op
	for i := range 4500 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("key-%04d", i), fmt.Sprintf("value-%04d", i)))
	}
	for txn := range slices.Chunk(puts, 100) {
		must(cli.Txn(ctx).Then(txn...).Commit())
	}
	for i := range 5 {
		must(cli.Put(ctx, fmt.Sprint("large", i), strings.Repeat("x", 1<<20)))
	}
	r := must(repotest.TrustingAnybody(repo.Open(ctx, repotest.StoreOf(t), "main")))
	must(backup.Create(ctx, backup.CreateOptions{
		Repo: r, Host: "h", Cluster: snapshot.Cluster{Access: accessTo(etcd)}, Unencrypted: true,
		Spool: snapshot.SpoolOptions{Dir: t.TempDir()},
	}))
	return r
}

// restoreTwo starts the members "forged" and "good". The first has another value, and two keys that
// are renamed to before and after all others.
func restoreTwo(t *testing.T, r *repo.Repo, version string) *lab.Cluster {
	members, initial := []*lab.EtcdMember{{Name: "forged"}, {Name: "good"}}, []string{}
	for _, m := range members {
		m.DataDir, m.PeerURL = filepath.Join(t.TempDir(), "data"), "http://"+lab.FreeAddr(t)
		initial = append(initial, m.Name+"="+m.PeerURL)
	}
	for _, m := range members {
		must(must(restore.Prepare(t.Context(), restore.Options{
			Repo: r, Name: m.Name, DataDir: m.DataDir, InitialAdvertisePeerURLs: []string{m.PeerURL},
			InitialCluster: strings.Join(initial, ","), InitialClusterToken: "two",
			BumpRevision: new(int64(1000)),
		})).Execute(t.Context()))
	}
	path := datadir.DBPath(members[0].DataDir)
	forge := strings.NewReplacer("value-2000", "VALUE-2000", "key-0007", "aaa-0007", "key-3999", "zzz-3999")
	os.WriteFile(path, []byte(forge.Replace(string(must(os.ReadFile(path))))), 0o600)
	return lab.StartEtcdMembers(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true}, members)
}

func optionsFor(t *testing.T, r *repo.Repo, c *lab.Cluster) restore.ReadbackOptions {
	v := must(probe.Look(t.Context(), accessTo(c), probe.Options{}))
	return restore.ReadbackOptions{
		Origin: must(restore.FindOrigin(t.Context(), r, object.ClusterID(v.Agreed().ClusterID))),
		Repo:   r, Scratch: t.TempDir(), Access: accessTo(c), View: v, Members: v.Agreed().Members,
		Located: func(point.Resolved) {}, Note: func(n string) { t.Log(n) },
	}
}

// wantCounts expects each member's equal, different and unknown keys, and its examples.
func wantCounts(t *testing.T, o restore.ReadbackOptions, want ...string) {
	t.Helper()
	var got []string
	for _, m := range must(restore.ReadBack(t.Context(), o)).Members {
		line := fmt.Sprintf("%s %d %d %d [%s]", m.Name, m.Equal, m.Different, m.Unknown,
			bytes.Join(m.Examples, []byte(" ")))
		if m.Err != nil && m.Problem != "" {
			t.Log(m.Problem)
			line += " failed"
		}
		got = append(got, line)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if left := must(os.ReadDir(o.Scratch)); len(left) > 0 {
		t.Errorf("left in the scratch directory: %v", left)
	}
}

// TestReadBack verifies members after writes, after a compaction, and without a quorum.
func TestReadBack(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			ctx, old := t.Context(), lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true})
			r := backUp(t, old)
			restored := restoreTwo(t, r, version)
			cli := restored.Client(t)
			written := must(cli.Txn(ctx).Then(clientv3.OpPut("key-0001", "later"), clientv3.OpPut("new", ""),
				clientv3.OpDelete("key-4000"), clientv3.OpPut("zzz-3999", "hides the forgery")).Commit())
			restored.WaitHealthy(t) // both know both names
			o := optionsFor(t, r, restored)
			wantCounts(t, o, "forged 4502 5 0 [aaa-0007 key-0007 key-2000 key-3999 zzz-3999]",
				"good 4505 0 0 []")

			must(cli.Compact(ctx, written.Header.Revision))
			restored.WaitHealthy(t) // both have applied it
			wantCounts(t, o, "forged 4500 3 5 [aaa-0007 key-2000 zzz-3999]", "good 4503 0 4 []")

			restored.Stop(0)
			wantCounts(t, o, "forged 0 0 0 [] failed", "good 4503 0 4 []")
		})
	}
}

// TestUnsignedOrigin checks that a record that anyone can write does not choose the restore point.
func TestUnsignedOrigin(t *testing.T) {
	ctx, st := t.Context(), repotest.StoreOf(t)
	for id, from := range []object.SnapshotID{object.NewSnapshotID(time.Now()), "; reboot"} {
		s := repo.Successor{ClusterID: object.ClusterID(id + 1), From: from, Revision: 5, NewRevision: 9}
		if err := must(repo.Open(ctx, st, "main")).AddSuccessor(ctx, s); err != nil {
			t.Fatal(err)
		}
	}
	r := must(repo.Open(ctx, st, "main"))
	r.Trusting(repotest.NewHost(t, "here").Policy(repotest.NewHost(t, "m1")))
	if _, err := restore.FindOrigin(ctx, r, 1); fail.ExitCode(err) != fail.Unsafe ||
		!strings.HasSuffix(fail.AdviceOf(err).String(), "--to-revision 5 --first-revision 9") {
		t.Errorf("%v, hint %q", err, fail.AdviceOf(err).String())
	}
	if _, err := restore.FindOrigin(ctx, r, 2); err == nil || strings.Contains(fail.AdviceOf(err).String(), "reboot") {
		t.Errorf("%v, hint %q", err, fail.AdviceOf(err).String())
	}
}
