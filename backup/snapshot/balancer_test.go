package snapshot

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"etcd-steward/integration/lab"
)

// A Service of Kubernetes leads each connection to another member.
func TestBehindLoadBalancer(t *testing.T) {
	slow(t)
	c := cluster(t, lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true}))
	var turn atomic.Uint32
	c.Local = true
	balance := func(ctx context.Context, _ string) (net.Conn, error) {
		_, address, _ := strings.Cut(c.Endpoints[turn.Add(1)%3], "://")
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	c.DialOptions = []grpc.DialOption{grpc.WithContextDialer(balance)}
	s, err := Stream(t.Context(), c, choose(t, c), SpoolOptions{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil || turn.Load() != 4 {
		t.Errorf("%v after %d connections, want the fourth to reach the chosen member", err, turn.Load())
	}
}
