package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
)

// restored is the new cluster, as a job on one of its machines reaches it.
type restored struct{ *job }

func (s *Site) onCluster(f func(restored, context.Context) error) func(context.Context, *plan.Task) error {
	return s.do(func(j *job, ctx context.Context) error { return f(restored{j}, ctx) })
}

// expected returns the members that must be there: this one, and all that are not late.
func (j restored) expected() (all []Member) {
	for i, party := range j.whole.Parties() {
		if party == j.Step.Party || !j.isLate(party) {
			all = append(all, j.basis.Members[i])
		}
	}
	return all
}

// access reaches the expected members, this one first. A late one may still serve the old cluster.
func (j restored) access() probe.Access {
	a := j.site.Access
	urls := slices.Clone(j.member.ClientURLs)
	for _, m := range j.expected() {
		if m.Name != j.member.Name {
			urls = append(urls, m.ClientURLs...)
		}
	}
	a.Endpoints = append(urls, a.Endpoints...)
	return a
}

// dial connects to the first member of the restored cluster that answers.
func (j restored) dial(ctx context.Context) (conn *probe.Conn, err error) {
	access := j.access()
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil {
		return nil, err
	}
	err = errors.New("no member answers")
	for _, a := range v.Answering() {
		if a.ClusterID != uint64(j.basis.ClusterID) {
			continue
		}
		if conn, err = probe.DialURL(ctx, access, a.Endpoint, 0); err == nil {
			conn.Limit = j.pace.Silent // etcd is busy with the compaction after a restore
			return conn, nil
		}
	}
	return nil, fmt.Errorf("connect to the restored cluster: %w", err)
}

// withKV calls f with a connection to the restored cluster.
func (j restored) withKV(ctx context.Context, f func(pb.KVClient) error) error {
	conn, err := j.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	return f(pb.NewKVClient(conn))
}

// persist calls f with a connection to the restored cluster, and again while etcd is unavailable, as during
// an election. f must be idempotent.
func (j restored) persist(ctx context.Context, f func(*probe.Conn) error) (result error) {
	gaveUp := j.retry(ctx, "etcd", func() error {
		conn, err := j.dial(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		if result = f(conn); isUnavailable(result) {
			return result
		}
		return nil
	})
	return cmp.Or(gaveUp, result)
}

func isUnavailable(err error) bool {
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return e.Code() == codes.Unavailable
	}
	return status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded)
}
