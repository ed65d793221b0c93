package sim

import (
	"context"
	"path"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/internal/probe"
)

const (
	clusterID = 0xc1
	memberID  = 0xe1
	// clientURL has an invalid port, so that what does not use gRPC fails without touching the network.
	clientURL = "http://127.0.0.1:99999"
)

// errNoMember does not have the code Unavailable, which etcd's client retries after pauses that no seed
// decides.
var errNoMember = status.Error(codes.Aborted, "the member is down")

// cluster returns how a process reaches etcd: interceptors answer, and no connection is ever made.
func (p *process) cluster() snapshot.Cluster {
	return snapshot.Cluster{Access: probe.Access{
		Endpoints: []string{clientURL},
		DialOptions: []grpc.DialOption{
			grpc.WithChainUnaryInterceptor(p.callEtcd), grpc.WithChainStreamInterceptor(p.openStream),
		},
	}}
}

// reachEtcd takes the time of one message, and returns gRPC's error if it does not arrive.
func (p *process) reachEtcd(ctx context.Context, what string) error {
	err := p.await(ctx, "etcd "+what, 0)
	switch {
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case err != nil || p.w.etcd.down:
		return errNoMember
	}
	return nil
}

func (p *process) callEtcd(ctx context.Context, method string, req, reply any, _ *grpc.ClientConn,
	_ grpc.UnaryInvoker, _ ...grpc.CallOption,
) error {
	if err := p.reachEtcd(ctx, path.Base(method)); err != nil {
		return err
	}
	resp, err := p.w.etcd.answer(req)
	if err == nil {
		proto.Merge(reply.(proto.Message), resp)
	}
	return err
}

func (e *etcd) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{
		ClusterId: clusterID, MemberId: memberID, Revision: int64(e.newest()), RaftTerm: e.term,
	}
}

func (e *etcd) answer(req any) (proto.Message, error) {
	h := e.header()
	switch req := req.(type) {
	case *pb.StatusRequest:
		index, size := uint64(h.Revision)+e.term, 32<<10+100*int64(e.newest()-e.compact)
		return &pb.StatusResponse{
			Header: h, Version: "3.6.16", Leader: memberID, RaftTerm: e.term, RaftIndex: index,
			RaftAppliedIndex: index, DbSize: size, DbSizeInUse: size,
		}, nil
	case *pb.MemberListRequest:
		return &pb.MemberListResponse{Header: h, Members: []*pb.Member{
			{ID: memberID, Name: "m1", ClientURLs: []string{clientURL}, PeerURLs: []string{clientURL}},
		}}, nil
	case *pb.RangeRequest:
		return &pb.RangeResponse{Header: h}, e.checkHeld(revision.Revision(req.Revision))
	case *pb.HashKVRequest:
		rev := revision.Revision(req.Revision)
		if rev <= e.compact {
			return nil, rpctypes.ErrGRPCCompacted
		}
		if err := e.checkHeld(rev); err != nil {
			return nil, err
		}
		return &pb.HashKVResponse{
			Header: h, Hash: e.hashAt(rev, e.compact), CompactRevision: int64(e.compact),
			HashRevision: req.Revision,
		}, nil
	case *pb.LeaseLeasesRequest:
		return &pb.LeaseLeasesResponse{Header: h}, nil
	case *pb.AuthStatusRequest:
		return &pb.AuthStatusResponse{Header: h}, nil
	}
	e.w.violated(recovers, "the simulated etcd cannot answer a %T", req)
	return nil, status.Error(codes.Unimplemented, "not simulated")
}

// checkHeld returns an error unless a revision can be read; 0 stands for the newest.
func (e *etcd) checkHeld(rev revision.Revision) error {
	switch {
	case rev > e.newest():
		return rpctypes.ErrGRPCFutureRev
	case rev > 0 && rev < e.compact:
		return rpctypes.ErrGRPCCompacted
	}
	return nil
}
