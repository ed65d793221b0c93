package recorder

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// A memberWithUsers counts its auth revision as etcd does: turning authentication on keeps it.
type memberWithUsers struct {
	*timedMember
	authRevision     atomic.Uint64
	enabled, refuses atomic.Bool
}

func (m *memberWithUsers) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	if m.refuses.Load() {
		return nil, rpctypes.ErrGRPCUserEmpty
	}
	return &pb.AuthStatusResponse{
		Header: m.header(), AuthRevision: m.authRevision.Load(), Enabled: m.enabled.Load(),
	}, nil
}

type clusterWithUsers struct {
	*timedCluster
	users   *memberWithUsers
	demands atomic.Int64
}

func startWithUsers(t *testing.T, enabled bool) *clusterWithUsers {
	c := &clusterWithUsers{users: new(memberWithUsers)}
	c.users.authRevision.Store(3)
	c.users.enabled.Store(enabled)
	c.timedCluster = newTimedCluster(t, func(m *timedMember) memberServer {
		c.users.timedMember = m
		return c.users
	})
	c.resume()
	c.snapshot()
	c.work(timedFlush)
	return c
}

func (c *clusterWithUsers) resume() {
	c.start(0, func(s Signal) {
		if s.Kind == SignalAuth && s.NeedFull {
			c.demands.Add(1)
		}
	})
}

func (c *clusterWithUsers) snapshot() {
	c.takeSnapshot(c.users.authRevision.Load(), c.users.enabled.Load())
}

func (c *clusterWithUsers) work(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		c.member.write()
	}
}

// asks reports whether a restore of a point needs consent.
func (c *clusterWithUsers) asks(p point.Point) bool {
	c.Helper()
	_, _, err := point.Choose(c.Context(), c.repo, p, point.Options{})
	_, isOlder := errors.AsType[*point.OlderUsersError](err)
	if err != nil && (!isOlder || fail.ExitCode(err) != fail.Unsafe) {
		c.Fatal(err)
	}
	return err != nil
}

func TestChangeOfUsers(t *testing.T) {
	addUser := func(m *memberWithUsers) { m.authRevision.Add(1) }
	for name, tc := range map[string]struct {
		enabled, asks bool
		change        func(*memberWithUsers)
	}{
		"a user":                     {true, true, addUser},
		"a user without login":       {false, false, addUser},
		"turned on":                  {false, true, func(m *memberWithUsers) { m.enabled.Store(true) }},
		"turned off":                 {true, true, func(m *memberWithUsers) { addUser(m); m.enabled.Store(false) }},
		"the recorder is locked out": {false, true, func(m *memberWithUsers) { m.enabled.Store(true); m.refuses.Store(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithUsers(t, tc.enabled)
				before := time.Now()
				c.work(2 * timedFlush)
				tc.change(c.users)
				time.Sleep(timedFlush + memberTick) // no key changes
				if got := c.asks(point.Point{}); got != tc.asks || c.demands.Load() != 1 {
					t.Fatalf("one flush later: asks %v, want %v; %d demands", got, tc.asks, c.demands.Load())
				}
				between := time.Now()
				c.work(timedFlush)
				c.snapshot()
				c.work(2 * timedFlush)
				if c.asks(point.Point{}) || c.asks(point.Point{Time: before}) ||
					c.asks(point.Point{Time: between}) != tc.asks {
					t.Error("after the snapshot, not only the points between it and the change need consent")
				}
			})
		})
	}
}

// TestUsersChangeUnrecorded: only a snapshot shows the change, as the recorder gets no answers about users.
func TestUsersChangeUnrecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWithUsers(t, false)
		first := forge.Must(c.repo.Catalog(t.Context())).Backups()[0]
		c.stop()
		c.users.refuses.Store(true)
		c.resume()
		c.users.enabled.Store(true)
		c.work(timedFlush)
		protected := c.member.revisionAt(time.Now())
		c.work(timedFlush)
		c.snapshot()
		c.work(2 * timedFlush)
		for p, want := range map[point.Point]bool{
			{}: false, {ID: first.ID}: false, {Revision: first.Revision}: false,
			{Revision: protected}: true, {ID: first.ID, Revision: object.RevisionMax}: true,
		} {
			if got := c.asks(p); got != want {
				t.Errorf("%+v: asks %v, want %v", p, got, want)
			}
		}
	})
}

// TestUsersChangeAllDay: snapshots stay few, and no point that lacks a change is restored without consent,
// also if the recorder was away, and there are more changes than their note can list.
func TestUsersChangeAllDay(t *testing.T) {
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	synctest.Test(t, func(t *testing.T) {
		c := startWithUsers(t, true)
		var stale []point.Point
		taken, began := int64(0), time.Now()
		for i := range 200 {
			if i == 3 {
				c.stop()
			}
			c.users.authRevision.Add(1)
			if c.member.write(); i == 3 {
				c.resume()
			}
			stale = append(stale, point.Point{Revision: c.member.revisionAt(time.Now())})
			time.Sleep(time.Second + time.Duration(random.Int64N(int64(4*timedFlush))))
			if c.member.write(); taken < c.demands.Load() {
				taken = c.demands.Load()
				c.snapshot()
			}
		}
		if most := 12 + int64(time.Since(began)/usersPauseMax); taken < 3 || taken > most {
			t.Errorf("%d snapshots in %s, want 3 to %d", taken, time.Since(began), most)
		}
		time.Sleep(usersPauseMax + timedFlush)
		if c.asks(point.Point{}) && taken == c.demands.Load() {
			t.Error("the last change got no snapshot")
		}
		for _, p := range stale {
			if random.IntN(5) == 0 && !c.asks(p) {
				t.Errorf("revision %d is restored with older users", p.Revision)
			}
		}
	})
}
