package act

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
	"etcd-steward/membership/step"
)

// A member that has joined reports a connection with the leader of that time until it is restarted.
func TestDeadDespiteReportedConnection(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{Members: 2})
	old := r.Leader(t)
	r.add("m2", false)
	r.Kill(old)
	var draft plan.Plan
	lab.Eventually(t, time.Minute, "another member leads", func() (err error) {
		draft, err = r.origin("").Replace(membership.Replacement{Who: r.Members[old].Name})
		return err
	})
	if _, err := r.confirm(draft, hurry); err != nil {
		t.Errorf("a killed member: %v", err)
	}

	r.Restart(t, old)
	r.WaitHealthy(t, old)
	firewall := func(ctx context.Context, address string) (net.Conn, error) {
		if strings.HasSuffix(r.Endpoint(old), address) {
			return nil, errors.New("filtered")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	s := r.site()
	s.Pace.Dead, s.Access.DialOptions = time.Minute, []grpc.DialOption{grpc.WithContextDialer(firewall)}
	p, err := plan.New(draft)
	if err == nil {
		err = s.Actions()[step.ConfirmDead].Do(t.Context(), &plan.Task{Plan: p})
	}
	if err == nil || !strings.Contains(err.Error(), "is connected with it") {
		t.Errorf("a running member behind a firewall: %v", err)
	}
}
