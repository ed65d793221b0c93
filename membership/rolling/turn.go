package rolling

import (
	"context"
	"errors"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/membership"
	"etcd-steward/membership/quiet"
)

// A Turn is the wish of this machine's member to restart.
type Turn struct {
	Member  membership.Spec
	Etcd    *host.Workload
	Control *setup.Control
	Quiet   *quiet.Session
	// Touched reports that the plan has changed the member, and may have broken it.
	Touched bool
	// Survey returns the cluster. If its members are not those of the plan, it also returns a refusal.
	Survey func(context.Context) (*membership.Cluster, error)
	// Judge gets the results of Survey, and returns why the member must not restart now. Otherwise it returns
	// the member to which it must first hand the leadership over; its ID is 0 if there is no need.
	Judge func(*membership.Cluster, error) (membership.Member, error)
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
