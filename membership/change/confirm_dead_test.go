package change

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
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
		err = s.Actions()[membership.ActionConfirmDead].Do(t.Context(), &plan.Task{Plan: p})
	}
	if err == nil || !strings.Contains(err.Error(), "is connected with it") {
		t.Errorf("a running member behind a firewall: %v", err)
	}
}

// TestDeadOnItsMachine: the minute is spared only where the member's etcd is held, and its address is free.
func TestDeadOnItsMachine(t *testing.T) {
	slow(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{Members: 3})
	old := (r.Leader(t) + 1) % 3
	m := r.Members[old]
	r.Kill(old)
	draft, err := r.origin("").Replace(membership.Replacement{Who: m.Name})
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.New(draft)
	if err != nil {
		t.Fatal(err)
	}
	control := dirhost.New(t, m.Name, "", "ETCD_NAME="+m.Name+"\nETCD_DATA_DIR=/var/lib/etcd\n").Control()
	s := r.site()
	s.Host, s.Pace.Dead = &Host{Machine: control.Machine, Control: control}, time.Hour
	confirm := func(limit time.Duration) error {
		return s.Actions()[membership.ActionConfirmDead].Do(within(t, limit), &plan.Task{Plan: p})
	}
	if confirm(2*time.Second) == nil {
		t.Error("an etcd that may start at any time is dead")
	}
	if err := control.Hold(t.Context(), &control.Machine.Etcds[0]); err != nil {
		t.Fatal(err)
	}
	if err := confirm(20 * time.Second); err != nil {
		t.Errorf("while it is held: %v", err)
	}
	other, err := net.Listen("tcp", strings.TrimPrefix(m.PeerURL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	if confirm(2*time.Second) == nil {
		t.Error("it is dead, although something listens at its address")
	}
	other.Close()
	r.Restart(t, old)
	r.WaitHealthy(t, old)
	if err := confirm(time.Minute); err == nil || !strings.Contains(err.Error(), "it is not dead") {
		t.Errorf("while it answers: %v", err)
	}
}

func TestOwnAddress(t *testing.T) {
	const loopback, foreign = "http://127.0.0.1:2380", "http://192.0.2.1:2380"
	for _, c := range []struct {
		own, other string
		want       bool
	}{{loopback, loopback, true}, {loopback, foreign, false}, {foreign, loopback, false}} {
		members := []membership.Spec{{PeerURLs: []string{c.own}}, {PeerURLs: []string{c.other}}}
		if got := isOwnAddress(c.own, membership.Basis{Members: members}); got != c.want {
			t.Errorf("%s beside %s: %t", c.own, c.other, got)
		}
	}
}
