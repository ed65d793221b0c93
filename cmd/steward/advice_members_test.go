package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// join executes a new member's part of a plan: it joins as a learner with an empty directory, and becomes a
// voter.
func (f *follower) join(name string, replaces bool) {
	f.t.Helper()
	if i := f.index(name); replaces {
		f.change(name, func(ctx context.Context, cli *clientv3.Client, id uint64) error {
			_, err := cli.MemberRemove(ctx, id)
			return err
		})
		f.Kill(i)
		f.Members = slices.Delete(f.Members, i, i+1)
	}
	m := &lab.EtcdMember{Name: name, DataDir: filepath.Join(f.t.TempDir(), name), PeerURL: "http://" +
		lab.FreeAddr(f.t)}
	initial := m.Name + "=" + m.PeerURL
	lab.Eventually(f.t, time.Minute, "etcd accepts a learner", func() error {
		cli := f.ClientOf(f.t, f.alive())
		_, err := cli.MemberAddAsLearner(f.t.Context(), []string{m.PeerURL})
		if lab.UnlessRepeated(err) != nil {
			return err
		}
		r, err := cli.MemberList(f.t.Context())
		if err != nil {
			return err
		}
		for _, other := range r.Members {
			if other.Name != "" {
				initial += "," + other.Name + "=" + other.PeerURLs[0]
			}
		}
		return nil
	})
	f.Join(f.t, m, initial)
	f.change(name, func(ctx context.Context, cli *clientv3.Client, id uint64) error {
		_, err := cli.MemberPromote(ctx, id)
		return err
	})
}

// alive returns the index of a member that answers.
func (f *follower) alive() int {
	for i := range f.Members {
		ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
		_, err := f.ClientOf(f.t, i).Get(ctx, "health")
		cancel()
		if err == nil {
			return i
		}
	}
	return 0
}

// change retries f on the named member until it succeeds.
func (f *follower) change(name string, change func(ctx context.Context, cli *clientv3.Client,
	id uint64) error,
) {
	f.t.Helper()
	cli := f.ClientOf(f.t, f.alive())
	var id uint64 // kept, because a removal that timed out may still take the member off the list
	lab.Eventually(f.t, time.Minute, "etcd accepts the change of "+name, func() error {
		ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
		defer cancel()
		list, err := cli.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, m := range list.Members {
			if m.Name == name {
				id = m.ID
			}
		}
		if id == 0 {
			return fmt.Errorf("%s is not known", name)
		}
		return lab.UnlessRepeated(change(ctx, cli, id))
	})
}

var memberAdvice = []adviceCase{
	{"five voters, two dead", []health.Kind{"fault-tolerance"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{Members: 5})
		f.Kill(3)
		f.Kill(4)
		f.WaitHealthy(t, 0, 1, 2)
		if restore := f.follow(); restore != "" || len(f.typed) != 2 {
			t.Errorf("typed %q, then %q", f.typed, restore)
		}
	}},
	{"one of three dead", []health.Kind{"unreachable"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{Members: 3})
		f.Kill(2)
		f.WaitHealthy(t, 0, 1)
		f.follow()
	}},
	{"added and never started", []health.Kind{"never-started"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{Members: 3})
		peer := "http://" + lab.FreeAddr(t)
		lab.Eventually(t, time.Minute, "etcd adds a voter", func() error {
			_, err := f.ClientOf(t, 0).MemberAdd(t.Context(), []string{peer})
			return lab.UnlessRepeated(err)
		})
		f.follow()
	}},
	{
		"a learner, and then four voters",
		[]health.Kind{"learner", "even-voters"},
		func(t *testing.T, f *follower) {
			f.start(lab.EtcdOptions{Members: 3})
			f.AddLearner(t)
			command := f.finds("learner").Commands[0]
			f.must(command.String(), "--yes")
			f.met["learner"] = true
			f.follow()
		},
	},
	{"no quorum", []health.Kind{health.QuorumLost, health.NoLeader}, adviseNoQuorum},
	{"no member answers", []health.Kind{health.NoAnswer}, adviseNoAnswer},
	{"one became two, and the second one never ran", []health.Kind{health.QuorumLost}, adviseFirstStart},
}

func adviseNoQuorum(t *testing.T, f *follower) {
	f.start(lab.EtcdOptions{Members: 3})
	f.Kill(1)
	f.Kill(2)
	f.finds(health.QuorumLost)
	f.finds(health.NoLeader)
	f.alike(health.QuorumLost, health.NoLeader)
	command := f.follow()
	f.Kill(0)
	file := f.path("survivor.db")
	out, errs, code := f.run(command, "--from", f.DataDir(0), "--to", file, "--etcd-binary",
		lab.Tool(t, "etcd-3.6"), "-o", "json")
	var r struct{ Next []string }
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != fail.OK || len(r.Next) == 0 {
		t.Fatalf("%s: exit %d, %v\n%s", command, code, err, errs)
	}
	isRestore := func(s string) bool { return strings.HasPrefix(s, "steward ") }
	f.restore(r.Next[slices.IndexFunc(r.Next, isRestore)])
}

func adviseNoAnswer(_ *testing.T, f *follower) {
	f.start(lab.EtcdOptions{})
	f.Kill(0)
	f.finds(health.NoAnswer)
	f.restore(f.follow())
}

// restore runs a restore command, and starts the restored members.
func (f *follower) restore(command string) {
	f.t.Helper()
	dir := f.path("restored")
	yours := strings.NewReplacer("/var/lib/etcd", dir, f.DataDir(0), dir, "https://ADDRESS:2380", f.PeerURL(0),
		"NAME", "m0")
	f.must(yours.Replace(command), "--yes")
	m := &lab.EtcdMember{Name: "m0", DataDir: dir, PeerURL: f.PeerURL(0)}
	f.Cluster = lab.StartEtcdMembers(f.t, lab.EtcdOptions{UnsafeNoFsync: true}, []*lab.EtcdMember{m})
	if again := f.follow(); again != "" {
		f.t.Errorf("restored, and again: %s", again)
	}
}

func adviseFirstStart(t *testing.T, f *follower) {
	f.start(lab.EtcdOptions{})
	f.AwaitClusterVersion(t) // etcd cannot decide it without a quorum
	m := &lab.EtcdMember{Name: "m1", DataDir: f.path("m1"), PeerURL: "http://" + lab.FreeAddr(t)}
	if _, err := f.Client(t).MemberAdd(t.Context(), []string{m.PeerURL}); err != nil {
		t.Fatal(err)
	}
	f.advises(health.QuorumLost, "--name=m1 --initial-cluster-state=existing")
	_, flags, _ := strings.Cut(f.finds(health.QuorumLost).Next.String(), "--initial-cluster=")
	initial, _, found := strings.Cut(flags, ")")
	if !found {
		t.Fatalf("the advice lacks the command that starts it: %s", flags)
	}
	f.Join(t, m, initial)
	f.WaitHealthy(t)
	f.follow()
}

// alike checks that the findings of two kinds give the same advice, so that one run follows both.
func (f *follower) alike(a, b health.Kind) {
	f.t.Helper()
	next := map[health.Kind]string{}
	for _, found := range f.seen {
		next[found.Kind] = found.Next.String()
	}
	if f.met[b] = next[a] != "" && next[a] == next[b]; !f.met[b] {
		f.t.Errorf("%s advises %q, and %s %q", a, next[a], b, next[b])
	}
}
