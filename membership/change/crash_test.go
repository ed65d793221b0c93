package change

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/integration/crash"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

// trial is what a process that will be killed is to do.
type trial struct {
	crash.At
	Dir       string            // of the rig: store and journals
	Plan      string            // its ID
	Roots     map[string]string // party: its machine's files
	Etcd      string
	Endpoints []string
	Back      bool // roll back
	// the first step from which there is no way back; "": there is always one until it is done
	Final string
}

// TestCrashChild is a process of TestCrash: it executes all parties of a plan, each as if on a machine of its
// own, and kills itself.
func TestCrashChild(t *testing.T) {
	var j trial
	crash.Job(t, &j)
	var wait sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for party, root := range j.Roots {
		s := &Site{
			Access: probe.Access{Endpoints: j.Endpoints}, Pace: hurry, CheckData: acceptLoss,
			Backup: func(context.Context, func(string, ...any)) (string, error) { return "none", nil },
		}
		if root != "" {
			m := host.Detect(root)
			s.Host = &Host{Machine: m, Daemon: noDaemon, Control: &control.Control{
				Machine:  m,
				Services: dirhost.Host{Root: root, Etcd: j.Etcd}, Patience: time.Minute,
			}}
		}
		r := runnerAt(t, j.Dir, "on-"+party, s.Actions(), func(line string) { t.Logf("%s: %s", party, line) })
		r.Hook = func(point string) { j.Reach(party + " " + point) }
		p, _, err := plan.Load(ctx, r.Board, j.Plan)
		if err != nil {
			t.Fatal(err)
		}
		accept(t, runnerAt(t, j.Dir, "on-"+membership.Operator, nil, nil), r, p)
		wait.Go(func() {
			var err error
			if j.Back {
				_, err = r.Rollback(ctx, p, party)
			} else {
				err = r.Run(ctx, p, party)
			}
			if err != nil {
				t.Errorf("%s: %v", party, err)
			}
		})
	}
	wait.Wait()
}

// run starts a process for the trial, and says whether it was killed.
func (j trial) run(t *testing.T) (killed bool) {
	t.Helper()
	return crash.Run(t, "membership/change", "TestCrashChild", j)
}

// chain kills the trial at every point that it comes to, once each, and continues with the same trial, until
// it comes to its end. It returns the points.
func (j trial) chain(t *testing.T) []string {
	t.Helper()
	j.At = crash.Fresh(t)
	for range 500 {
		if !j.run(t) {
			return j.Points()
		}
	}
	t.Fatalf("it does not come to an end: %q", j.Points())
	return nil
}

// crash opens a plan, as soon as the cluster lets it be made, whose parties are processes.
func (r *rig) crash(roots map[string]string, draft func() (plan.Plan, error)) trial {
	r.t.Helper()
	var p plan.Plan
	lab.Eventually(r.t, 20*time.Second, "a plan can be made", func() (err error) {
		p, err = draft()
		return err
	})
	sealed, err := plan.New(p)
	if err != nil {
		r.t.Fatal(err)
	}
	if err := r.runner("on-"+membership.Operator, r.site().Actions()).Open(r.t.Context(),
		sealed); err != nil {
		r.t.Fatal(err)
	}
	final := ""
	for _, s := range slices.Backward(sealed.Order()) {
		if s.Final {
			final = s.Name
		}
	}
	return trial{
		Final: final, Dir: r.dir, Plan: sealed.ID, Roots: roots,
		Etcd: lab.Tool(r.t, "etcd-"+r.Version), Endpoints: r.Endpoints(),
		At: crash.At{Visited: filepath.Join(r.t.TempDir(), "visited")},
	}
}

// TestCrashAdd: an addition is killed before and after everything that is journaled, on both machines, and
// comes to its end all the same; and is rolled back from each point, which leaves the cluster and the new
// machine as they were.
func TestCrashAdd(t *testing.T) {
	lab.System(t)
	slow(t)
	t.Parallel()
	a := newAddition(t, 1)
	points := a.begin().points(t)
	t.Logf("%d points", len(points))
	const shards = 6 // each waits most of its time
	for _, shard := range chosenShards(len(points), shards) {
		t.Run(fmt.Sprint("back ", shard), func(t *testing.T) {
			t.Parallel()
			a := newAddition(t, 1)
			for i := shard; i < len(points); i += shards {
				j := a.begin()
				j.Point = points[i]
				if !j.run(t) {
					t.Fatalf("it was not killed at %q", j.Point)
				}
				j.Point, j.Back = "", true
				j.run(t)
				a.untouched()
			}
		})
	}
	j := a.begin()
	if n := len(j.chain(t)); n < len(points) {
		t.Errorf("only %d points", n)
	}
	a.want(a.ClientOf(t, 0), "m0", "m1")
}

// chosenShards returns all shards of kill points in the soak, and otherwise the one with the last point.
func chosenShards(points, shards int) (chosen []int) {
	for shard := range shards {
		if lab.Soaking() || shard == (points-1)%shards {
			chosen = append(chosen, shard)
		}
	}
	return chosen
}

// addition is a cluster, and a machine that may be added.
type addition struct {
	*rig
	name, url, root, env string
}

func newAddition(t *testing.T, members int) *addition {
	t.Helper()
	a := &addition{
		rig: newRig(t, lab.EtcdOptions{Members: members}), name: fmt.Sprint("m", members),
		url: "http://" + lab.FreeAddr(t),
	}
	a.root, a.env = machine(t, a.name)
	return a
}

func (a *addition) begin() trial {
	a.t.Helper()
	return a.crash(map[string]string{membership.Operator: "", a.name: a.root}, func() (plan.Plan, error) {
		return a.origin("").Add(membership.Newcomer{
			Name:    a.name,
			PeerURL: a.url,
		})
	})
}

// points are those of a plan's execution until its first final step begins; the plan is rolled back then,
// while it is killed at each point of that.
func (j trial) points(t *testing.T) []string {
	t.Helper()
	j.At = crash.Fresh(t)
	for range 500 {
		if !j.run(t) {
			t.Fatal("it was done before its final step began")
		}
		all := j.Points()
		if strings.HasSuffix(all[len(all)-1], "begin "+j.Final) {
			points := all[:len(all)-1]
			j.Back = true
			if n := len(j.chain(t)); n < 10 {
				t.Errorf("the rollback has only %d points", n)
			}
			return points
		}
	}
	t.Fatal("it does not come to its final step")
	return nil
}

// untouched: nothing is left of an addition that was rolled back.
func (a *addition) untouched() {
	a.t.Helper()
	a.want(a.ClientOf(a.t, 0), "m0")
	if pid := (dirhost.Host{Root: a.root}).PID(); pid != 0 {
		a.t.Errorf("etcd still runs on the new machine")
	}
	if text, err := os.ReadFile(filepath.Join(a.root, "etc/etcd.env")); err != nil || string(text) != a.env {
		a.t.Errorf("the configuration is %q (%v), want %q", text, err, a.env)
	}
	if f, err := disk.Inspect(filepath.Join(a.root, "var/lib/etcd")); err != nil || f.Exists && !f.Empty {
		a.t.Errorf("the data directory is not empty (%v)", err)
	}
}

// TestCrashReplace: as TestCrashAdd, for a dead member's replacement on its own machine with its old data
// there.
func TestCrashReplace(t *testing.T) {
	lab.System(t)
	slow(t)
	t.Parallel()
	r := newReplacement(t)
	old := filepath.Join(r.root, "var/lib/etcd/member")
	if err := os.MkdirAll(old, 0o700); err != nil {
		t.Fatal(err)
	}
	appendTo(t, filepath.Join(old, "stale"), "the old identity")
	j := r.begin()
	points := j.chain(t)
	r.want(r.cli, "m0", "m1", "m2")
	if kept, err := filepath.Glob(filepath.Join(r.root, "var/lib/etcd.bak-*/member/stale")); err != nil ||
		len(kept) != 1 {
		t.Errorf("the old data is not kept: %q, %v", kept, err)
	}
	final := slices.IndexFunc(points, func(p string) bool { return strings.HasSuffix(p, "begin "+j.Final) })
	if len(points) < 100 || final < 60 {
		t.Fatalf("only %d points, %d of them before %s", len(points), final, j.Final)
	}
	back(t, points[:final], 4, func(t *testing.T) turned { return newReplacement(t) })
}

// removal is a cluster of three, of which one is to go.
type removal struct {
	*rig
	gone, root string
}

func newRemoval(t *testing.T) *removal {
	t.Helper()
	r := &removal{rig: newRig(t, lab.EtcdOptions{Members: 3}), gone: "m2"}
	if r.Members[r.Leader(t)].Name == "m0" {
		r.gone = "m1"
	}
	r.root, _ = machine(t, r.gone)
	i := slices.IndexFunc(r.Members, func(m *lab.EtcdMember) bool { return m.Name == r.gone })
	appendTo(t, filepath.Join(r.root, "etc/etcd.env"), "ETCD_INITIAL_ADVERTISE_PEER_URLS="+r.PeerURL(i)+"\n")
	return r
}

func (r *removal) begin() trial {
	r.t.Helper()
	return r.crash(map[string]string{membership.Operator: ""},
		func() (plan.Plan, error) { return r.origin("the test shrinks it").Remove(r.gone) })
}

func (r *removal) back([]string) { r.want(r.ClientOf(r.t, 0), "m0", "m1", "m2") }

// TestCrashRemove: a removal is killed everywhere, and comes to its end; and before the member is removed it
// is rolled back from each point, which leaves three.
func TestCrashRemove(t *testing.T) {
	lab.Soak(t)
	slow(t)
	t.Parallel()
	r := newRemoval(t)
	cli := r.ClientOf(t, 0)
	points := r.begin().points(t)
	r.back(nil)
	back(t, points, 1, func(t *testing.T) turned { return newRemoval(t) })
	j := r.begin()
	j.Roots = map[string]string{membership.Operator: "", r.gone: r.root}
	if n := len(j.chain(t)); n < 40 {
		t.Errorf("only %d points", n)
	}
	want := []string{"m0", "m1", "m2"}
	r.want(cli, slices.DeleteFunc(want, func(m string) bool { return m == r.gone })...)
	if e, err := host.Detect(r.root).Etcd(""); err != nil || !e.Held {
		t.Errorf("the removed member's etcd may start again (%v)", err)
	}
}

func appendTo(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = f.WriteString(text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}
