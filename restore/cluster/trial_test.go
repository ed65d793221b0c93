package cluster

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
)

// TestTrial: a trial starts the machine's etcd on the data, finds the leases of API servers, and leaves
// nothing behind. An etcd that ends on the data is reported with its own words.
func TestTrial(t *testing.T) {
	t.Parallel()
	m, ctx := newMasters(t), t.Context()
	m.each(control.VerbBegin)
	m.put("good")
	cli := m.client(m.endpoints()...)
	for _, at := range []string{"127.0.0.1", "192.0.2.7", "192.0.2.8"} {
		_, err := cli.Put(ctx, "/registry/masterleases/"+at, "lease")
		m.check(err)
	}
	_, err := cli.Delete(ctx, "/registry/masterleases/192.0.2.8")
	m.check(err)
	for _, name := range m.names {
		m.serves(name, "good")
	}
	m.backUp()
	m.each(control.VerbStop)
	h, r, b := m.hosts["m1"], openRepo(t, m.dir), m.basis()
	m.check(siteOf(h, r).Try(ctx, &b, nil))
	if !strings.HasPrefix(b.Trial.Etcd, "3.6.") || !slices.Equal(b.OtherAPIServers(), []string{"192.0.2.7"}) {
		t.Errorf("the trial is %+v", b.Trial)
	}

	program := filepath.Join(h.Root, "usr/bin/etcd")
	m.check(os.Rename(program, program+".real"))
	err = siteOf(h, r).Try(ctx, &b, []string{"/bin/sh", "-c", "echo 'panic: no good'; echo stack; exit 2"})
	if fail.ExitCode(err) != fail.Wanting || !strings.HasSuffix(err.Error(), "panic: no good") {
		t.Errorf("got %v, want etcd's reason", err)
	}
	m.check(os.Rename(program+".real", program))
	if left, err := os.ReadDir(filepath.Join(h.Root, "var/lib")); err != nil || len(left) != 1 {
		t.Errorf("beside the data directory are %v, %v", left, err)
	}
	if signed, claimed, _, err := r.Successors(ctx); err != nil || len(signed)+len(claimed) > 0 {
		t.Errorf("a trial is recorded as a restore: %v, %v, %v", signed, claimed, err)
	}
	m.checkPrepared(m.crew(m.open(b)))
}

// checkPrepared restores a cluster that has an alarm when it is verified. The alarm is disarmed, and the plan
// keeps the leases that it has deleted.
func (m *masters) checkPrepared(c crew) {
	ctx := m.t.Context()
	m.check(c.on(m.names, func(ctx context.Context, name string) error {
		return c.runUntil(ctx, name, "prepare")
	}))
	m.serves("m1", "good")
	cli := m.client(m.clients["m1"])
	_, err := pb.NewMaintenanceClient(cli.ActiveConnection()).Alarm(ctx,
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_CORRUPT})
	m.check(err)
	m.check(c.on(m.names, c.run))
	if got, err := cli.Get(ctx, "/registry/masterleases/192.0.2.7"); err != nil || got.Count != 0 {
		m.t.Errorf("the lease is %v, %v", got, err)
	}
	st, err := c.runners["m1"].State(ctx, c.plan)
	m.check(err)
	if kept := string(st.Steps["prepare-m1"].Result); !strings.Contains(kept, `/192.0.2.7":"bGVhc2U="`) {
		m.t.Errorf("the plan keeps %s", kept)
	}
}

// skewed is a store with another clock.
type skewed struct {
	store.Store
	by time.Duration
}

func (s skewed) Head(ctx context.Context, key string) (store.Info, error) {
	info, err := s.Store.Head(ctx, key)
	info.Modified = info.Modified.Add(s.by)
	return info, err
}

// TestClock: an hour is refused in both directions, unless the plan ignores clocks. A minute is not.
func TestClock(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + filepath.Join(m.dir, "store")})
	m.check(err)
	for by, want := range map[time.Duration]string{
		time.Hour: "behind", -time.Hour: "ahead",
		time.Minute: "",
	} {
		r, err := repo.Open(t.Context(), skewed{st, by}, "main")
		m.check(err)
		site, b := siteOf(m.hosts["m1"], r), m.basis()
		warnings, err := site.Check(t.Context(), b)
		if want == "" && !strings.Contains(strings.Join(warnings, "\n"), "clock") {
			t.Errorf("%v: the warnings are %q", by, warnings)
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", by, err, want)
		}
		b.IgnoreClocks = true
		_, err = site.Check(t.Context(), b)
		m.check(err)
	}
}
