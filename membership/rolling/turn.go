package rolling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership"
	"etcd-steward/membership/quorum"
)

// A Turn is the wish of this machine's member to restart.
type Turn struct {
	Member  membership.Spec
	Etcd    *host.Workload
	Control *control.Control
	Quiet   *MoveSession
	// Touched reports that the plan has changed the member, and may have broken it.
	Touched bool
	// Survey returns the cluster. If its members are not those of the plan, it also returns a refusal.
	Survey func(context.Context) (*membership.Cluster, error)
	// Judge gets the results of Survey, and returns why the member must not restart now. Otherwise it returns
	// the member to which it must first hand the leadership over; its ID is 0 if there is no need.
	Judge func(*membership.Cluster, error) (membership.Member, error)
}

// CheckTurn returns why a member must not restart now, or nil. All other members must follow the leader, and
// be up to date. A rollback needs only a quorum of them.
func CheckTurn(c *membership.Cluster, own membership.ID, rollback bool) error {
	if len(c.Members) == 1 {
		return nil
	}
	others := c.Gates(own)
	gates := slices.Concat(others.Answering(), others.Applied(), others.Alarms("CORRUPT"))
	if len(gates) == 0 && len(c.Members) == 2 && c.Leader == 0 {
		return nil // the quorum depends on this very member
	}
	if c.Leader == 0 {
		return errors.New("the cluster has no leader")
	}
	if rollback && len(c.Members) > 3 && c.Allow(quorum.Step{Kind: quorum.Stop, ID: uint64(own)}) == nil {
		return nil
	}
	if len(gates) > 0 {
		return errors.New(gates[0].String())
	}
	for _, m := range c.Members {
		if m.ID != own && (!c.Up(m) || !m.Answer.Quorum || others.Behind(m.Answer) > 0) {
			return fmt.Errorf("%s does not keep up with the leader", m.Short())
		}
	}
	return nil
}

// ErrUnseen is for a Survey whose failure may be this command's own. Then no member counts as broken.
var ErrUnseen = errors.New("no member answers this command")

// brokenAfter is how long a member must not serve before its restart cannot make things worse.
const brokenAfter = 20 * time.Second

// AwaitTurn waits until the cluster can do without a member, and moves the leadership away from it.
func (p Party) AwaitTurn(ctx context.Context, t Turn) error {
	served := time.Now()
	return p.Await(ctx, "waiting to restart "+t.Member.Short(), WhileOpen, func() error {
		if pid, err := t.Control.Running(ctx, t.Etcd); err != nil || pid == 0 {
			return err // a member that is down loses nothing
		}
		c, err := t.Survey(ctx)
		if fail.ExitCode(err) == fail.Unsafe {
			return err
		}
		if errors.Is(err, ErrUnseen) {
			served = time.Now()
		} else if c != nil {
			if own, _ := c.Member(t.Member.ID); err != nil || own.Answer != nil && own.Answer.Quorum {
				served = time.Now()
			}
		}
		if time.Since(served) > brokenAfter && t.Touched {
			return nil // the quorum may depend on it
		}
		to, err := t.Judge(c, err)
		if err != nil || to.ID == 0 {
			return err
		}
		p.Say("moving the leadership to %s", to.Short())
		move := t.Quiet.MoveLeaderWithAll
		if p.Undoing { // a rollback can leave machines out
			move = t.Quiet.MoveLeader
		}
		if err := move(ctx, uint64(to.ID)); err != nil {
			return RefusePermission(err)
		}
		return errors.New("the leadership is moving")
	})
}
