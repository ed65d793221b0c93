package probe

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"etcd-steward/integration/lab"
)

// TestLearnerWithPassword is a regression test: a learner accepts no login, and so it counted as dead.
func TestLearnerWithPassword(t *testing.T) {
	t.Parallel()
	for _, version := range lab.SoakVersions() {
		c := start(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true, ExtraArgs: []string{"--bcrypt-cost=4"}})
		learner := c.AddLearner(t)
		lab.EnableAuth(t, c.ClientOf(t, 0))
		a := Access{Endpoints: []string{c.Endpoint(learner)}, Username: "root", Password: lab.RootPassword}
		lab.Eventually(t, 20*time.Second, "the learner alone asks for a voter", func() error {
			if v := look(t, time.Minute, a, Options{}); !errors.Is(v.Answers[0].Err, errLearnerLogin) {
				return errors.New(text(v))
			}
			return nil
		})
		a.Endpoints = []string{c.Endpoint(0)}
		lab.Eventually(t, 20*time.Second, "the learner answers", func() error {
			v := look(t, time.Minute, a, Options{})
			if all := v.Answering(); len(all) != 2 || !all[1].Learner || all[1].After.Applied == 0 {
				return errors.New(text(v))
			}
			return nil
		})
	}
}

// TestServiceLeadsToLearner has a balancer lead the first connection to a learner, which names no member.
func TestServiceLeadsToLearner(t *testing.T) {
	t.Parallel()
	c := start(t, lab.EtcdOptions{UnsafeNoFsync: true})
	learner := c.Endpoint(c.AddLearner(t))
	var isFirst atomic.Bool
	isFirst.Store(true)
	service := "http://" + lab.FreeAddr(t)
	balance := func(ctx context.Context, address string) (net.Conn, error) {
		switch {
		case "http://"+address != service:
		case isFirst.Swap(false):
			address = strings.TrimPrefix(learner, "http://")
		default:
			address = strings.TrimPrefix(c.Endpoint(0), "http://")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	a := Access{Endpoints: []string{service}, DialOptions: []grpc.DialOption{grpc.WithContextDialer(balance)}}
	v := look(t, time.Minute, a, Options{})
	if !v.Answers[0].Learner || !v.Agreed().Quorum {
		t.Errorf("want the learner's answer, and the voter's: %s", text(v))
	}
}
