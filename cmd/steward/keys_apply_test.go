package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// TestKeysApplyRepeated types `keys apply` again and again after random mistakes, while clients write and
// runs are interrupted. No run undoes a repair, and exit code 0 means that the keys are those of the point.
func TestKeysApplyRepeated(t *testing.T) {
	rounds := 3
	if lab.Soaking() {
		rounds = 40
	}
	for i, name := range []string{"snapshots alone", "with a change log"} {
		t.Run(name, func(t *testing.T) {
			u := startUndoing(t, rand.New(rand.NewPCG(lab.Seed(t), uint64(i))))
			u.hasLog = i == 1
			for round := range rounds {
				u.playRound(round)
			}
		})
	}
}

// undoing is an etcd with its store, in which people make mistakes and undo them.
type undoing struct {
	t      *testing.T
	rng    *rand.Rand
	cli    *clientv3.Client
	dir    string
	id     *age.X25519Identity
	hasLog bool
	// good is the revision of the round's backup, at which every key has the value "good".
	good int64
	// repeats has the last printed command of each prefix.
	repeats map[string][]string
}

const keysPerPrefix = 12

func startUndoing(t *testing.T, rng *rand.Rand) *undoing {
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, ExtraArgs: []string{"--max-txn-ops=2"}})
	u := &undoing{t: t, rng: rng, cli: etcd.Client(t), dir: t.TempDir(), repeats: map[string][]string{}}
	var err error
	u.id, err = age.GenerateX25519Identity()
	u.check(err)
	u.check(os.WriteFile(filepath.Join(u.dir, "id"), []byte(u.id.String()), 0o600))
	u.check(os.Mkdir(filepath.Join(u.dir, "store"), 0o700))
	t.Setenv("STATE_DIRECTORY", filepath.Join(u.dir, "state"))
	t.Setenv("CACHE_DIRECTORY", t.TempDir())
	t.Setenv("STEWARD_CONFIG", "")
	t.Setenv("STEWARD_STORE", filepath.Join(u.dir, "store"))
	t.Setenv("ETCDCTL_ENDPOINTS", etcd.Endpoint(0))
	return u
}

func (u *undoing) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *undoing) playRound(round int) {
	prefixes := []string{fmt.Sprintf("/%d/a/", round), fmt.Sprintf("/%d/b/", round)}
	for _, prefix := range prefixes {
		for i := range keysPerPrefix {
			put, err := u.cli.Put(u.t.Context(), fmt.Sprint(prefix, i), "good")
			u.check(err)
			u.good = put.Header.Revision
		}
	}
	code, _, said := u.steward(u.t.Context(), nil, "backup", "create", "--recipient", u.id.Recipient().String())
	if code != fail.OK {
		u.t.Fatal(said)
	}
	for range keysPerPrefix {
		u.spoilKey(prefixes[0])
		u.spoilKey(prefixes[1])
	}
	point := [][]string{nil, {"--id", "newest"}}[round%2]
	for _, i := range []int{0, 0, 0, 1, 1, 0} {
		args := slices.Concat([]string{
			"keys", "apply", prefixes[i], "--prefix", "--yes", "-o", "json", "--state-dir", filepath.Join(u.dir, "state"),
			"--identity", filepath.Join(u.dir, "id"), "--recipient", u.id.Recipient().String(),
		}, point)
		if u.rng.IntN(5) > 0 {
			args = append(args, "--overwrite")
		}
		if u.repeats[prefixes[i]] != nil && u.rng.IntN(2) == 0 {
			args = u.repeats[prefixes[i]]
		}
		u.applyAndJudge(prefixes[i], args)
		if u.rng.IntN(2) == 0 {
			u.spoilKey(prefixes[i])
		}
	}
}

// spoilKey is a mistake, or a client.
func (u *undoing) spoilKey(prefix string) {
	key := fmt.Sprint(prefix, u.rng.IntN(keysPerPrefix))
	op := []clientv3.Op{clientv3.OpDelete(key), clientv3.OpPut(key, fmt.Sprint("bad", u.rng.Int()))}[u.rng.IntN(2)]
	_, err := u.cli.Do(u.t.Context(), op)
	u.check(err)
}

// keysAt reads etcd's own history; revision 0 is now.
func (u *undoing) keysAt(prefix string, revision int64) map[string]string {
	found, err := u.cli.Get(u.t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
	u.check(err)
	all := map[string]string{}
	for _, kv := range found.Kvs {
		all[string(kv.Key)] = string(kv.Value)
	}
	return all
}

var printedRepeat = regexp.MustCompile(`(?m)(?:finish|repeat)[^:\n]*: steward (keys apply .*)$`)

func (u *undoing) applyAndJudge(prefix string, args []string) {
	ctx, interrupt := context.WithCancel(u.t.Context())
	defer interrupt()
	var before map[string]string
	// The point is chosen by now, and nothing is written yet.
	code, answer, said := u.steward(ctx, func() {
		if u.rng.IntN(3) == 0 {
			u.spoilKey(prefix)
		}
		if u.hasLog && u.rng.IntN(2) == 0 {
			u.recordChanges()
		}
		before = u.keysAt(prefix, 0)
		if u.rng.IntN(3) == 0 {
			writes := u.cli.Watch(ctx, prefix, clientv3.WithPrefix())
			go func() {
				<-writes
				interrupt()
			}()
		}
	}, args...)
	interrupted := ctx.Err() != nil
	u.t.Logf("%s: exit code %d\n%s", args, code, said)
	if before == nil || !interrupted && code != fail.OK && code != fail.Wanting {
		u.t.Fatal("the run has failed")
	}
	now := u.keysAt(prefix, 0)
	for key, value := range before {
		if value == "good" && now[key] != value {
			u.t.Fatalf("%s was good, and is now %q", key, now[key])
		}
	}
	repeat := printedRepeat.FindStringSubmatch(said)
	if repeat != nil {
		u.repeats[prefix] = strings.Fields(repeat[1])
		if !slices.Contains(u.repeats[prefix], "--to-revision") {
			u.t.Fatal("the repeat names no point")
		}
	}
	if answer != "" {
		u.judgeAnswer(prefix, args, code, answer)
	}
}

func (u *undoing) judgeAnswer(prefix string, args []string, code fail.Code, answer string) {
	type named struct{ First [][]byte }
	var got struct {
		Point                 struct{ Revision int64 }
		Different, Concurrent named
	}
	u.check(json.Unmarshal([]byte(answer), &got))
	if (!u.hasLog || slices.Contains(args, "--id")) && got.Point.Revision != u.good {
		u.t.Fatalf("the point is revision %d, want %d", got.Point.Revision, u.good)
	}
	now := u.keysAt(prefix, 0)
	for key, value := range u.keysAt(prefix, got.Point.Revision) {
		isKey := func(other []byte) bool { return string(other) == key }
		kept := now[key] != "" && !slices.Contains(args, "--overwrite") && slices.ContainsFunc(got.Different.First, isKey)
		reported := code == fail.Wanting && slices.ContainsFunc(got.Concurrent.First, isKey)
		if (now[key] != value) != (kept || reported) {
			u.t.Fatalf("%s is %q, and %q at the point; the answer:\n%s", key, now[key], value, answer)
		}
	}
}

// recordChanges does what stewardd does every ten seconds.
func (u *undoing) recordChanges() { u.check(u.startRecorder().Stop()) }

// startRecorder returns once all changes so far are stored.
func (u *undoing) startRecorder() *recordtest.Recorder {
	ctx := u.t.Context()
	policy, err := ownPolicy(filepath.Join(u.dir, "state"))
	u.check(err)
	st, err := store.Open(ctx, store.Config{URL: filepath.Join(u.dir, "store")})
	u.check(err)
	r, err := repo.Open(ctx, st, "main")
	u.check(err)
	newest, err := newestRevision(ctx, u.cli)
	u.check(err)
	rec, err := recordtest.Start(recorder.Options{
		Repo:       r.Trusting(policy),
		Cluster:    snapshot.Cluster{Access: probe.Access{Endpoints: u.cli.Endpoints()}},
		Recipients: []age.Recipient{u.id.Recipient()}, SpoolDir: filepath.Join(u.dir, "recorder"),
	})
	u.check(err)
	u.check(rec.Wait(ctx, newest))
	return rec
}

// A cue calls a function when `keys apply` prints a line with some beginning.
type cue struct {
	line string
	said bytes.Buffer
	act  func()
}

func (c *cue) Write(line []byte) (int, error) {
	if bytes.HasPrefix(line, []byte(c.line)) {
		c.act()
	}
	return c.said.Write(line)
}

func (u *undoing) steward(ctx context.Context, meanwhile func(), args ...string,
) (_ fail.Code, stdout, stderr string) {
	var answer bytes.Buffer
	notes := &cue{line: "to the cluster at", act: meanwhile}
	o := confined()
	o.Stdin, o.Stdout, o.Stderr = strings.NewReader(""), &answer, notes
	code := app.Tree(o).Run(ctx, args...)
	return code, answer.String(), notes.said.String()
}
