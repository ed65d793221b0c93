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
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/step"
)

func TestReportedConnection(t *testing.T) {
	const witness, watched, other = 1, 2, 3
	heard := traffic{}
	for i, c := range []struct {
		leader   uint64
		received float64
		want     bool
	}{{witness, 100, false}, {witness, 100, false}, {witness, 101, true}, {other, 101, true}} {
		m := &probe.Metrics{
			Peers: map[uint64]bool{watched: true}, Received: map[uint64]float64{watched: c.received},
		}
		x := membership.Member{
			Spec: membership.Spec{ID: witness}, Answer: &probe.Answer{Leader: c.leader, Metrics: m},
		}
		if _, got := heard.connected([]membership.Member{x}, watched); got != c.want {
			t.Errorf("survey %d: connected is %t", i, got)
		}
	}
}

func TestNotDeadBehindFirewall(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{Members: 3})
	old := (r.Leader(t) + 1) % 3
	r.Kill(old)
	draft, err := r.origin("").Replace(membership.Replacement{Who: r.Members[old].Name})
	if err != nil {
		t.Fatal(err)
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
