package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
)

// ownStore is the lock of a machine that shares no store.
type ownStore struct{}

func (ownStore) Hold(ctx context.Context, _ string) (context.Context, func(), error) {
	return ctx, func() {}, nil
}

func TestChangeLock(t *testing.T) {
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	ctx, cli, said := t.Context(), etcd.Client(t), ""
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	st, err := cli.Status(ctx, etcd.Endpoint(0))
	check(err)
	only := Spec{ID: ID(st.Header.MemberId), ClientURLs: etcd.Endpoints()}
	lockOf := func(id string) *ChangeLock {
		return NewChangeLock(probe.Access{Timeout: time.Minute}, &plan.Plan{ID: id, MadeBy: "m4"}, Basis{
			ClusterID: ID(st.Header.ClusterId),
			Members:   []Spec{only},
		}, func(format string, a ...any) { said += fmt.Sprintf(format, a...) })
	}
	hold := func(l *ChangeLock) (context.Context, func(), error) {
		r := &plan.Runner{Lock: ownStore{}}
		l.Guard(r)
		return r.Lock.Hold(ctx, plan.LockName(l.planID, Operator))
	}

	// The lock of a killed command keeps other plans out, but not its own.
	killed := lockOf("a")
	check(killed.writeKey(ctx))
	killed.disconnect()
	_, _, err = hold(lockOf("b"))
	for _, err := range []error{err, lockOf("b").CheckFree(ctx)} {
		if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), "plan a, made on m4") {
			t.Fatalf("got %v, want a refusal that names the holder", err)
		}
	}
	_, release, err := hold(lockOf("a"))
	check(err)
	release()
	check(lockOf("b").CheckFree(ctx))

	// A key without a lease is no lock. A run ends when it loses the lock, and leaves it to the winner.
	key, loser := string(killed.key), lockOf("b")
	_, err = cli.Put(ctx, key, "copied")
	check(err)
	loser.renewal = 10 * time.Millisecond
	held, release, err := hold(loser)
	check(err)
	lease, err := cli.Grant(ctx, 600)
	check(err)
	_, err = cli.Put(ctx, key, "plan c", clientv3.WithLease(lease.ID))
	check(err)
	lab.Eventually(t, time.Minute, "the run ends", func() error {
		if !errors.Is(context.Cause(held), errHeld) {
			return errors.New("it continues")
		}
		return nil
	})
	release()
	if err := lockOf("b").CheckFree(ctx); !errors.Is(err, errHeld) || said != "" {
		t.Fatalf("got %v and the warning %q, want the lock of plan c", err, said)
	}
	_, err = cli.Revoke(ctx, lease.ID)
	check(err)

	// A corrupt member must be replaceable, although its alarm rejects all requests.
	_, err = pb.NewMaintenanceClient(cli.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: st.Header.MemberId, Alarm: pb.AlarmType_CORRUPT,
	})
	check(err)
	_, release, err = hold(lockOf("d"))
	check(err)
	release()
	if !strings.Contains(said, "warning: no lock in etcd") {
		t.Errorf("got the warning %q", said)
	}
}

// TestCheckLogin wants the exit codes that each etcd leads to for a new plan.
func TestCheckLogin(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]fail.Code{"3.5.7": fail.Unsafe, "3.6": fail.Failed} {
		etcd := lab.StartEtcd(t, lab.EtcdOptions{
			Version: version, UnsafeNoFsync: true, ExtraArgs: []string{"--bcrypt-cost=4"},
		})
		ctx, cli := t.Context(), etcd.Client(t)
		h := forge.Must(cli.Status(ctx, etcd.Endpoint(0))).Header
		forge.Must(cli.UserAdd(ctx, "root", "pw"))
		forge.Must(cli.UserGrantRole(ctx, "root", "root"))
		forge.Must(cli.AuthEnable(ctx))
		check := func(user, password string) error {
			a := probe.Access{Timeout: time.Minute, Username: user, Password: password}
			return NewChangeLock(a, &plan.Plan{}, Basis{
				ClusterID: ID(h.ClusterId),
				Members:   []Spec{{ID: ID(h.MemberId), ClientURLs: etcd.Endpoints()}},
			}, t.Logf).CheckLogin(ctx)
		}
		err := check("", "")
		if fail.ExitCode(err) != want || !strings.Contains(fail.AdviceOf(err).String(), "--user root") {
			t.Errorf("%s without a user: got %v with the hint %q, want exit %d", version, err, fail.AdviceOf(err).String(), want)
		}
		err = check("root", "pw")
		etcd.Stop(0)
		err = errors.Join(err, check("", ""))
		if err != nil {
			t.Errorf("%s with a user, or when it is down: %v", version, err)
		}
	}
}
