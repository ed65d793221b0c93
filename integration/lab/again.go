package lab

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// repeatable are writes whose repetition leaves the keys as one of them would, though at a later revision.
var repeatable = []string{
	"/etcdserverpb.KV/Put", "/etcdserverpb.KV/DeleteRange", "/etcdserverpb.KV/Txn",
	"/etcdserverpb.Lease/LeaseGrant", "/etcdserverpb.Maintenance/Alarm",
}

// Again makes a client repeat a write that etcd did not finish in its seven seconds, or for which it had no
// leader, which happens when the machine is busy. clientv3 repeats only reads.
func Again() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) (err error) {
		for range 3 {
			err = invoke(ctx, method, req, reply, conn, opts...)
			if !slices.Contains(repeatable, method) || !Unfinished(err) {
				return err
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(500 * time.Millisecond):
			}
		}
		return err
	})
}

// redialSoon spares each start of a member the second that gRPC waits after a refused connection.
func redialSoon() grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{
			BaseDelay: 30 * time.Millisecond, Multiplier: 1.3, MaxDelay: time.Second,
		},
		MinConnectTimeout: 20 * time.Second,
	})
}

// Unfinished reports whether etcd did not decide about a request, or not in time: it may still be done.
func Unfinished(err error) bool {
	return slices.ContainsFunc([]error{
		rpctypes.ErrTimeout, rpctypes.ErrTimeoutDueToLeaderFail, rpctypes.ErrTimeoutDueToConnectionLost,
		rpctypes.ErrNoLeader, rpctypes.ErrLeaderChanged,
	}, func(known error) bool { return errors.Is(rpctypes.Error(err), known) })
}
