package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
)

// overwrite overwrites one key until the databases reach a size, or the cluster is full.
func (f *follower) overwrite(size int64) {
	f.t.Helper()
	cli := f.ClientOf(f.t, 0)
	lab.Eventually(f.t, 2*time.Minute, "the database grows", func() error {
		for range 20 {
			if _, err := cli.Put(f.t.Context(), "k", strings.Repeat("x", 100<<10)); errors.Is(err,
				rpctypes.ErrNoSpace) {
				return nil
			} else if err != nil {
				return err
			}
		}
		st, err := cli.Status(f.t.Context(), f.Endpoint(0))
		if err == nil && st.DbSize < size {
			err = errors.New("it is still small")
		}
		return err
	})
}

// raise raises an alarm, as etcd's own checks do.
func (f *follower) raise(member uint64, kind pb.AlarmType) {
	f.t.Helper()
	conn, err := probe.DialURL(f.t.Context(), probe.Access{Endpoints: f.Endpoints()}, f.Endpoint(0), 0)
	if err != nil {
		f.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: kind}
	conn.Limit = 20 * time.Second
	if _, err := pb.NewMaintenanceClient(conn).Alarm(f.t.Context(), request); err != nil {
		f.t.Fatal(err)
	}
}

func (f *follower) idOf(i int) uint64 {
	f.t.Helper()
	st, err := f.ClientOf(f.t, i).Status(f.t.Context(), f.Endpoint(i))
	if err != nil {
		f.t.Fatal(err)
	}
	return st.Header.MemberId
}

func quota(bytes string) []string { return []string{"--quota-backend-bytes", bytes} }

var spaceAdvice = []adviceCase{
	{"full", []health.Kind{health.AlarmNoSpace}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{Members: 3, ExtraArgs: quota("8388608")})
		f.overwrite(1 << 30)
		f.finds(health.AlarmNoSpace)
		f.follow()
	}},
	{"full of keys that are needed", []health.Kind{health.AlarmNoSpace}, adviseLargerQuota},
	{"near its quota", []health.Kind{"quota"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{ExtraArgs: quota("33554432")})
		f.overwrite(28 << 20)
		f.finds("quota")
		f.follow()
	}},
	{"fragmented", []health.Kind{"fragmentation"}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{})
		f.overwrite(110 << 20)
		st, err := f.Client(t).Get(t.Context(), "k")
		if err == nil {
			_, err = f.Client(t).Compact(t.Context(), st.Header.Revision, clientv3.WithCompactPhysical())
		}
		if err != nil {
			t.Fatal(err)
		}
		// from the commit after the one of a change
		lab.Eventually(t, time.Minute, "the pages count as free", func() error {
			f.put()
			st, err := f.Client(t).Status(t.Context(), f.Endpoint(0))
			if err == nil && st.DbSizeInUse > st.DbSize/2 {
				err = fmt.Errorf("%d of %d bytes are in use", st.DbSizeInUse, st.DbSize)
			}
			return err
		})
		f.finds("fragmentation")
		f.follow()
	}},
	{
		"alarm of a member that was removed",
		[]health.Kind{"alarm-of-gone-member"},
		func(t *testing.T, f *follower) {
			f.startBare(lab.EtcdOptions{Members: 2})
			gone := f.idOf(1)
			f.raise(gone, pb.AlarmType_NOSPACE)
			lab.Eventually(t, time.Minute, "etcd accepts the removal", func() error {
				_, err := f.ClientOf(t, 0).MemberRemove(t.Context(), gone)
				return lab.UnlessRepeated(err)
			})
			f.Kill(1)
			f.Members = f.Members[:1]
			f.finds("alarm-of-gone-member")
			f.follow()
		},
	},
	{"corrupt by mistake", []health.Kind{health.AlarmCorrupt}, func(t *testing.T, f *follower) {
		f.startBare(lab.EtcdOptions{Members: 3})
		f.raise(f.idOf(1), pb.AlarmType_CORRUPT)
		f.finds(health.AlarmCorrupt)
		f.follow()
	}},
}

// adviseLargerQuota has nothing to remove: `steward nospace` reports that, with an alternative.
func adviseLargerQuota(t *testing.T, f *follower) {
	f.startBare(lab.EtcdOptions{ExtraArgs: quota("16777216")})
	for code, round := fail.OK, 0; code != fail.Wanting; round++ {
		f.fillUp(fmt.Sprint("k", round, "-"))
		command, hint := f.finds(health.AlarmNoSpace).Commands[0], ""
		_, hint, code = f.run(command.String(), "--yes")
		full := code == fail.Wanting &&
			strings.Contains(hint, "or raise --quota-backend-bytes of every member")
		if !full && (code != fail.OK || round > 5) { // some free pages are only used in the next round
			t.Fatalf("%s: exit %d\n%s", command, code, hint)
		}
	}
	f.advises(health.AlarmNoSpace, "or raise --quota-backend-bytes of every member")
	f.Stop(0)
	f.RestartWith(t, 0, quota("67108864")...)
	f.follow()
}

// fillUp puts keys until there is no space.
func (f *follower) fillUp(prefix string) {
	f.t.Helper()
	cli := f.Client(f.t)
	for i := 0; ; i++ {
		_, err := cli.Put(f.t.Context(), fmt.Sprint(prefix, i), strings.Repeat("x", 100<<10))
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return
		}
		if err != nil {
			f.t.Fatal(err)
		}
	}
}
