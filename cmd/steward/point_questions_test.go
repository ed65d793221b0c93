package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/internal/probe"
)

// TestQuestionsAboutAPoint: at a terminal, a person chooses the revision of an undated time, and accepts
// older users. --yes answers neither.
func TestQuestionsAboutAPoint(t *testing.T) {
	t.Parallel()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	ctx, dir, stored := t.Context(), t.TempDir(), t.TempDir()
	id, cli := forge.Must(age.GenerateX25519Identity()), etcd.Client(t)
	identity := filepath.Join(dir, "id")
	if err := os.WriteFile(identity, []byte(id.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	n := narrowTerminal{t, []string{
		"STEWARD_CONFIG=" + os.DevNull, "STEWARD_STORE=" + stored, "HOME=" + dir, "STATE_DIRECTORY=" + dir,
		"CACHE_DIRECTORY=" + dir, "STEWARD_STATE=" + dir, "ETCDCTL_ENDPOINTS=" + etcd.Endpoint(0),
		"STEWARD_IDENTITY=" + identity,
	}}
	forge.Must(cli.Put(ctx, "key", "old"))
	n.types("backup", "create", "--recipient="+id.Recipient().String())
	forge.Must(cli.Put(ctx, "key", "right"))
	time.Sleep(1100 * time.Millisecond) // within a second, the snapshot would do
	away := "--to-time=" + time.Now().Format(time.RFC3339Nano)
	forge.Must(cli.UserAdd(ctx, "root", "secret"))
	forge.Must(cli.UserGrantRole(ctx, "root", "root"))
	last := forge.Must(cli.Put(ctx, "key", "ruined")).Header.Revision
	forge.Must(cli.AuthEnable(ctx))
	r := forge.Must(repo.Open(ctx, forge.Must(store.Open(ctx, store.Config{URL: "file://" + stored})), "main"))
	access := probe.Access{Endpoints: []string{etcd.Endpoint(0)}, Username: "root", Password: "secret"}
	recorder := forge.Must(recordtest.Start(recorder.Options{
		Repo: r.Trusting(forge.Must(ownPolicy(dir))), Cluster: snapshot.Cluster{Access: access},
		Recipients: []age.Recipient{id.Recipient()}, SpoolDir: t.TempDir(),
	}))
	if err := recorder.Wait(ctx, object.Revision(last)); err != nil {
		t.Fatal(err)
	}
	if err := recorder.Stop(); err != nil {
		t.Fatal(err)
	}

	restore := []string{"restore", "data-dir", "--single", "--data-dir", dir + "/new"}
	n.shows(`hint: type one of these`, append(restore, away, "--yes")...)
	n.shows(`--accept-older-users\n$`, append(restore, "--yes")...)
	n.shows(`(?s)keys history .*revision\? \[2-4\] 4\n.*older users.*\] y\n.*Restore into .*Start etcd with`,
		append(restore, away)...)
}

// TestQuestionAboutARevocation: at a terminal, a person chooses between the points, and a wrong answer
// restores nothing.
func TestQuestionAboutARevocation(t *testing.T) {
	t.Parallel()
	etcd, dir := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), t.TempDir()
	stored := t.TempDir()
	on := func(machine string) narrowTerminal {
		return narrowTerminal{t, []string{
			"STEWARD_CONFIG=" + os.DevNull, "STEWARD_STORE=" + stored, "HOME=" + dir + "/" + machine,
			"STATE_DIRECTORY=" + dir, "CACHE_DIRECTORY=" + dir, "STEWARD_STATE=" + dir,
			"ETCDCTL_ENDPOINTS=" + etcd.Endpoint(0),
		}}
	}
	create := []string{"backup", "create", "--no-encryption"}
	on("a").types(create...)
	old := time.Now().Add(-2 * time.Hour)
	for _, file := range forge.Must(filepath.Glob(stored + "/main/*/snapshots/*/*")) {
		if err := os.Chtimes(file, old, old); err != nil {
			t.Fatal(err)
		}
	}
	forge.Must(etcd.Client(t).Put(t.Context(), "key", "later"))
	on("a").types(create...)
	on("a").types("backup", "trust", "revoke", forge.Must(os.Hostname()), "--since", "-1h")

	restore := []string{"restore", "data-dir", "--single", "--data-dir"}
	on("a").shows(`(?s)1\) without those data: revision 1 .*2\) with them: revision 2 .*\[1-2\] 2\n.*Start etcd`,
		append(restore, dir+"/verified")...)
	on("b").shows(`(?s)1\) if that is true: revision 1 .*2\) if that is false: revision 2 .*\] 2\n.*Start etcd`,
		append(restore, dir+"/unverified")...)
	if screen := on("b").answers("1", "keys", "apply", "key"); !strings.Contains(screen, "1\nfrom revision 1") {
		t.Error("the undo does not use the point that was chosen")
	}
	on("b").shows(`(?s)warning: a revocation needs a decision.*\nlater\n`, "keys", "get", "key")
	const refusal = "nothing was changed\nhint: answer with a number from 1 to 2\n"
	if !strings.HasSuffix(on("b").answers("3", append(restore, dir+"/none")...), refusal) {
		t.Errorf("the screen above does not end with %q", refusal)
	}
}
