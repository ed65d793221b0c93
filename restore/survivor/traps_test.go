package survivor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/restore/datadir"
)

func runTar(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "tar", args...).CombinedOutput(); err != nil {
		t.Fatalf("tar %q: %v\n%s", args, err, out)
	}
}

// TestHotTars: etcd takes writes between the two halves of a tar. Its log is in a directory of its own.
func TestHotTars(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	c := lab.StartEtcd(t, lab.EtcdOptions{ExtraArgs: []string{"--wal-dir=" + at("wal")}})
	add := func(words, withDatabase, withLog string) {
		apply(t, c, words)
		saveSnapshot(t, c, at("ignored")) // etcd commits its database for a snapshot
		runTar(t, "-rf", at(withDatabase), "-C", copyDir(t, c.DataDir(0)), ".")
		runTar(t, "-rf", at(withLog), "--exclude=*.tmp", "-C", copyDir(t, at("wal")), ".")
	}
	add("a b", "database-first", "log-first")
	add("c d", "log-first", "database-first")
	c.Stop(0)
	runTar(t, "-czf", at("no-log"), "-C", c.DataDir(0), ".")
	for from, flaw := range map[Source]string{
		{Path: at("database-first")}: "", {Path: at("log-first")}: "before the database",
		{Path: at("no-log")}: "without a write-ahead log", {Path: c.DataDir(0)}: "no write-ahead log",
		{Path: c.DataDir(0), WALDir: at("wal")}: "",
	} {
		o := options(t, "")
		o.From = []Source{from}
		r, err := recoverWith(t, o)
		must(t, err)
		lost := missing(t, r.File, strings.Fields("a b c d"))
		if len(lost) > 0 || !strings.Contains(r.Missing, flaw) || (flaw == "") != (r.Missing == "") {
			t.Errorf("%s: lost %q, missing %q, want %q", from.Path, lost, r.Missing, flaw)
		}
	}
}

// TestTorn: a database whose first pages were copied before a compaction, and the others after it, is
// reported, and ends no process.
func TestTorn(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	file := filepath.Join(t.TempDir(), "db")
	var states [][]byte
	for seed := range uint64(4) {
		lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 200, Seed: seed})
		apply(t, c, "compact")
		states = append(states, saveSnapshot(t, c, file))
	}
	c.Stop(0)
	rng, page, reported := rand.New(rand.NewPCG(lab.Seed(t), 0)), os.Getpagesize(), 0
	for range 50 {
		early, torn := states[rng.IntN(2)], bytes.Clone(states[3])
		copy(torn, early[:(2+rng.IntN(len(early)/page-2))*page])
		must(t, os.WriteFile(file, torn, 0o600))
		o := options(t, file)
		o.From = append(o.From, Source{Path: c.DataDir(0)})
		v, err := Examine(t.Context(), o)
		must(t, err)
		must(t, v.Close())
		if v.Ranked[1].Damage != "" {
			reported++
		}
	}
	if reported == 0 {
		t.Error("no torn database was reported")
	}
}

// TestMajorityLives: the recovery of one member is refused while the others run. If it is forced, they
// notice nothing.
func TestMajorityLives(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	apply(t, c, "a")
	c.WaitHealthy(t)
	c.Stop(0)
	o := options(t, c.DataDir(0))
	o.Ask = func(context.Context, []string) (all []Running) {
		for _, i := range []int{1, 2} {
			h := c.HashKV(t, i, 0).Header
			all = append(all, Running{
				Cluster: object.ClusterID(h.ClusterId), Member: datadir.MemberID(h.MemberId),
			})
		}
		return all
	}
	r, err := recoverWith(t, o)
	if err != nil || !strings.Contains(r.Proof(), "1 of 3 voters: the others may have had") {
		t.Errorf("got %q, %v", r.Proof(), err)
	}
	c.WaitHealthy(t, 1, 2)
	o.Force = ""
	if _, err := recoverWith(t, o); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("not forced: %v", err)
	}
}

// TestRemoved: etcd cannot be forced on the directory of a member that knows of its removal.
func TestRemoved(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 2, ExtraArgs: []string{
		"--strict-reconfig-check=false", "--election-timeout=5000", // it must stay the leader
	}})
	apply(t, c, "a")
	i := c.Leader(t) // a follower may be cut off before it learns of it
	cli, id := c.ClientOf(t, i), c.HashKV(t, i, 0).Header.MemberId
	lab.Eventually(t, time.Minute, "the removed member ends", func() error {
		select {
		case <-c.Members[i].Proc.Done():
			return nil
		default:
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := cli.MemberRemove(ctx, id) // it may end before it answers
		return errors.Join(errors.New("it still runs"), err)
	})
	r, err := recoverFrom(t, c.DataDir(i))
	if err != nil || !strings.Contains(r.Missing, "removed this member") || r.Info.Keys != 1 {
		t.Errorf("missing %q, %d keys: %v", r.Missing, r.Info.Keys, err)
	}
}

// TestRefuseInPlace: a directory that lists one member can be of a cluster that has grown since.
func TestRefuseInPlace(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	apply(t, c, "a")
	c.Stop(0)
	before, now := filesOf(copyDir(t, c.DataDir(0)), ""), filesOf(c.DataDir(0), "")
	c.Restart(t, 0)
	c.WaitHealthy(t)
	h := c.HashKV(t, 0, 0).Header
	c.Stop(c.AddLearner(t))
	c.Stop(0)
	for want, given := range map[string]struct {
		files
		running []Running
	}{
		"":                   {before, []Running{{Cluster: 1}}},
		"runs elsewhere":     {before, []Running{{Cluster: object.ClusterID(h.ClusterId)}}},
		"has 2 members":      {now, nil},
		"change of members":  {files{before.db, now.wal}, nil},
		"no write-ahead log": {files{before.db, t.TempDir()}, nil},
	} {
		d, err := read(t.Context(), checker, "dir", given.files)
		must(t, err)
		err = refuseInPlace(d, given.running)
		if (fail.ExitCode(err) == fail.Unsafe) != (want != "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func wantV2(t *testing.T, path, text string) {
	t.Helper()
	_, err := recoverFrom(t, path)
	if fail.ExitCode(err) != fail.Wanting || fail.AdviceOf(err).String() != v2Hint ||
		!strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %q", path, err, text)
	}
}

// TestEtcd2: the archive is the data directory of an etcd 2.3.8 with --snapshot-count=5, after ten writes.
func TestEtcd2(t *testing.T) {
	const archive, want = "testdata/etcd-2.3.tar.gz", "only v2 keys, of etcd 2.3"
	dir := t.TempDir()
	runTar(t, "-xzf", archive, "-C", dir)
	snaps, err := filepath.Glob(filepath.Join(dir, "member/snap/*.snap"))
	must(t, err)
	for _, path := range []string{archive, dir, snaps[len(snaps)-1]} {
		wantV2(t, path, want)
	}
	for _, part := range []string{"snap", "wal"} {
		without := copyDir(t, dir)
		must(t, os.RemoveAll(filepath.Join(without, "member", part)))
		wantV2(t, without, want)
	}
}

// TestV2API: etcd 3.5 can still serve the v2 API. One v3 key makes its directory worth recovering.
func TestV2API(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{Version: "3.5", ExtraArgs: []string{"--enable-v2"}})
	for _, r := range [][3]string{
		{http.MethodGet, "/version", `"etcdcluster":"3.5`}, {http.MethodPut, "/v2/keys/a?value=b", `"set"`},
	} {
		lab.Eventually(t, time.Minute, r[1], func() error {
			out, err := exec.CommandContext(t.Context(), "curl", "-s", "--noproxy", "*", "-X", r[0],
				c.Endpoint(0)+r[1]).Output()
			if err == nil && !strings.Contains(string(out), r[2]) {
				err = fmt.Errorf("got %s", out)
			}
			return err
		})
	}
	file := filepath.Join(t.TempDir(), "snapshot.db")
	saveSnapshot(t, c, file)
	wantV2(t, file, "etcd 3.5 lacks v2 keys")
	c.Stop(0)
	wantV2(t, c.DataDir(0), "only v2 keys, of etcd 3.5")
	c.Restart(t, 0)
	c.WaitHealthy(t)
	apply(t, c, "a")
	c.Kill(0)
	o := options(t, c.DataDir(0))
	o.Programs = []string{lab.Tool(t, "etcd-3.5")}
	if r, err := recoverWith(t, o); err != nil || r.Info.Keys != 1 {
		t.Errorf("got %+v, %v", r.Info, err)
	}
}

// TestExitStatus: etcd sometimes exits with 1 after an orderly stop. The wrapper always does.
func TestExitStatus(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{})
	commitDatabase(t, c)
	apply(t, c, "a")
	c.Kill(0)
	d, err := read(t.Context(), checker, "dir", filesOf(c.DataDir(0), ""))
	must(t, err)
	dir := t.TempDir()
	must(t, d.copyTo(t.Context(), filesOf(filepath.Join(dir, copyName), "")))
	e := engine{path: filepath.Join(dir, "etcd")}
	must(t, os.WriteFile(e.path, fmt.Appendf(nil, "#!/bin/sh\ntrap 'kill $!; wait; exit 1' TERM\n"+
		"%q \"$@\" &\nwait\n", lab.Tool(t, "etcd-3.6")), 0o700))
	must(t, replay(t.Context(), e, d, dir, filepath.Join(dir, "result")))
}

// TestStaleCopy: a run in place that was interrupted before its first rename does not resume with its copy,
// as etcd may have run since. After that rename, it must.
func TestStaleCopy(t *testing.T) {
	root := t.TempDir()
	data := filepath.Join(root, "etcd")
	p := &InPlace{Etcd: &host.Workload{Name: "etcd", Held: true}, Source: Source{Path: data}, State: root}
	fixture.Put(t, root, "etcd/member/snap/db", "newer")
	fixture.Put(t, root, "etcd.new-tag/member/snap/db", "copy")
	must(t, p.writeJournal(&journal{Tag: "tag"}))
	if resumes, err := p.Interrupted(); resumes || err != nil {
		t.Errorf("before the rename: %v, %v", resumes, err)
	}
	must(t, os.Rename(data, data+".bak-tag"))
	if resumes, err := p.Interrupted(); !resumes || err != nil {
		t.Errorf("after the rename: %v, %v", resumes, err)
	}
}
