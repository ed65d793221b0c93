package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

const (
	// keyPrefix is followed by the cluster's ID: the lock in a backup must not block the restored cluster.
	keyPrefix      = "/etcd-steward/member-change/"
	leaseSeconds   = 60
	renewEvery     = 15 * time.Second
	retryEvery     = 2 * time.Second
	requestTimeout = 5 * time.Second
)

var (
	errHeld  = errors.New("another change of members is in progress")
	errLogin = errors.New("the login is refused")
)

// ChangeLock is the lock of one plan. Its methods must not be called concurrently.
type ChangeLock struct {
	access  probe.Access
	basis   Basis
	planID  string
	key     []byte
	holder  string
	renewal time.Duration
	say     func(format string, a ...any)

	conn   *probe.Conn // nil after an error
	leases []int64     // that the key may have, the newest last
}

// NewChangeLock returns the lock of a plan, which is not taken yet.
func NewChangeLock(a probe.Access, p *plan.Plan, b Basis, say func(format string, a ...any)) *ChangeLock {
	a.Endpoints = slices.Concat(b.Endpoints(), a.Endpoints)
	return &ChangeLock{
		access: a, basis: b, planID: p.ID, key: []byte(keyPrefix + b.ClusterID.String()),
		holder: fmt.Sprintf("plan %s, made on %s", p.ID, p.MadeBy), renewal: renewEvery, say: say,
	}
}

// CheckFree refuses while another plan has the lock. It writes nothing.
func (l *ChangeLock) CheckFree(ctx context.Context) error {
	defer l.disconnect()
	if _, err := l.readKey(ctx); errors.Is(err, errHeld) {
		return err
	}
	return context.Cause(ctx)
}

// CheckLogin returns an error if the members refuse this user, as the survey for a new plan does. It writes
// nothing.
func (l *ChangeLock) CheckLogin(ctx context.Context) error {
	defer l.disconnect()
	_, err := l.readKey(ctx)
	switch {
	case errors.Is(err, errLogin):
		return err
	case probe.IsRefused(err): // an older etcd tells its status to anyone
		return fail.Refused(err, fail.AdviceOf(err))
	}
	return context.Cause(ctx)
}

// Guard makes a runner hold the lock while it executes or undoes the operator's party, which alone changes
// the members. The runner's own lock keeps a second run of the same plan out.
func (l *ChangeLock) Guard(r *plan.Runner) { r.Lock = guardedLock{r.Lock, l} }

type guardedLock struct {
	inStore plan.Lock
	inEtcd  *ChangeLock
}

// Hold implements [plan.Lock].
func (g guardedLock) Hold(ctx context.Context, name string) (context.Context, func(), error) {
	held, releaseStore, err := g.inStore.Hold(ctx, name)
	if err != nil || name != plan.LockName(g.inEtcd.planID, Operator) {
		return held, releaseStore, err
	}
	held, releaseEtcd, err := g.inEtcd.hold(held)
	if err != nil {
		releaseStore()
		return nil, nil, err
	}
	return held, func() {
		releaseEtcd()
		releaseStore()
	}, nil
}

// hold takes the lock and renews it. The context ends if another plan has got it meanwhile.
func (l *ChangeLock) hold(ctx context.Context) (context.Context, func(), error) {
	err := l.writeKey(ctx)
	if err != nil { // the second attempt names the winner of a race
		err = l.writeKey(ctx)
	}
	if errors.Is(err, errHeld) {
		l.unlock(ctx)
		return nil, nil, err
	}
	if err != nil && ctx.Err() == nil {
		term.Warn(l.say, "no lock in etcd yet (%v): make sure that no one else changes the members", err)
	}
	held, stop := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for !errors.Is(err, errHeld) {
			pause := l.renewal
			if err != nil {
				pause = retryEvery
			}
			if wait.Sleep(held, pause) != nil {
				return
			}
			err = l.writeKey(held)
		}
		stop(err)
	})
	return held, func() {
		stop(nil)
		renewing.Wait()
		l.unlock(ctx)
	}, nil
}

// readKey returns the revision of the key's last change, 0 if there is no key, or errHeld.
func (l *ChangeLock) readKey(ctx context.Context) (int64, error) {
	if err := l.connect(ctx); err != nil {
		return 0, err
	}
	got, err := pb.NewKVClient(l.conn).Range(ctx, &pb.RangeRequest{Key: l.key})
	if err != nil || len(got.Kvs) == 0 {
		return 0, err
	}
	kv := got.Kvs[0]
	if kv.Lease == 0 || string(kv.Value) == l.holder { // a copy without a lease would never expire
		return kv.ModRevision, nil
	}
	return 0, fail.Refused(fmt.Errorf("%w: %.200q", errHeld, kv.Value),
		"wait for it to end; the lock of a killed command expires after a minute")
}

// writeKey takes or renews the lock. A new lease each time also recovers a lock that has expired.
func (l *ChangeLock) writeKey(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			l.disconnect()
		}
	}()
	seen, err := l.readKey(ctx)
	if err != nil {
		return err
	}
	lease, err := pb.NewLeaseClient(l.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseSeconds})
	if err != nil {
		return err
	}
	l.leases = append(l.leases, lease.ID)
	put := &pb.PutRequest{Key: l.key, Value: []byte(l.holder), Lease: lease.ID}
	done, err := pb.NewKVClient(l.conn).Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: l.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: seen},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
	})
	if err != nil {
		return err
	}
	if !done.Succeeded {
		return errors.New("the lock has changed hands")
	}
	l.revokeLeases(ctx, 1)
	return nil
}

// unlock also works after an interrupt. If it fails, the lock expires.
func (l *ChangeLock) unlock(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	for range 2 { // the plan may have restarted the member of the connection
		l.revokeLeases(ctx, 0)
		l.disconnect()
	}
}

// revokeLeases keeps the newest leases, and those that it cannot revoke now.
func (l *ChangeLock) revokeLeases(ctx context.Context, keep int) {
	for len(l.leases) > keep && l.connect(ctx) == nil {
		_, err := pb.NewLeaseClient(l.conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: l.leases[0]})
		if err != nil && !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return
		}
		l.leases = l.leases[1:]
	}
}

// connect chooses a voter of the plan's cluster that stays. An endpoint may lead to a stray etcd here.
func (l *ChangeLock) connect(ctx context.Context) error {
	if l.conn != nil {
		return nil
	}
	v, err := probe.Look(ctx, l.access, probe.Options{})
	if err != nil {
		return err
	}
	err = errors.New("no voter has a leader")
	for _, a := range v.Answers {
		isRefused := a.Err != nil && a.AuthErr != nil && !errors.Is(a.AuthErr, probe.ErrLoginQuorum)
		if isRefused && slices.Contains(l.basis.Endpoints(), a.Endpoint) {
			err = fail.Mark(fmt.Errorf("%s: %w", a.Endpoint, a.AuthErr), errLogin)
		}
		m := l.basis.Member(ID(a.MemberID))
		if a.Err != nil || a.Leader == 0 || ID(a.ClusterID) != l.basis.ClusterID ||
			m.ID == 0 || m.Learner || m.ID == l.basis.Removes {
			continue
		}
		if l.conn, err = probe.DialURL(ctx, l.access, a.Endpoint, a.MemberID); err == nil {
			l.conn.Limit = requestTimeout
			break
		}
	}
	return err
}

func (l *ChangeLock) disconnect() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn = nil
	}
}
