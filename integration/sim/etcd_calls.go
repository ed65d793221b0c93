package sim

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
	"etcd-steward/backup/snapshot"
	"etcd-steward/integration/lives"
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
		ClusterId: e.clusterID, MemberId: e.memberID, Revision: int64(e.newest()), RaftTerm: e.term,
	}
}

func (e *etcd) answer(req any) (proto.Message, error) {
	h := e.header()
	switch req := req.(type) {
	case *pb.StatusRequest:
		index, size := uint64(h.Revision)+e.term, 32<<10+100*int64(e.newest()-e.compact)
		return &pb.StatusResponse{
			Header: h, Version: "3.6.16", Leader: e.memberID, RaftTerm: e.term, RaftIndex: index,
			RaftAppliedIndex: index, DbSize: size, DbSizeInUse: size,
		}, nil
	case *pb.MemberListRequest:
		return &pb.MemberListResponse{Header: h, Members: []*pb.Member{
			{ID: e.memberID, Name: "m1", ClientURLs: []string{clientURL}, PeerURLs: []string{clientURL}},
		}}, nil
	case *pb.RangeRequest:
		return e.answerRange(req)
	case *pb.HashKVRequest:
		return e.answerHash(req)
	case *pb.LeaseLeasesRequest:
		resp := &pb.LeaseLeasesResponse{Header: h}
		for _, id := range slices.Sorted(maps.Keys(e.leases)) {
			resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: id})
		}
		return resp, nil
	case *pb.LeaseTimeToLiveRequest:
		resp := &pb.LeaseTimeToLiveResponse{Header: h, ID: req.ID, TTL: -1}
		if e.leases[req.ID] {
			resp.TTL, resp.GrantedTTL = lives.LeaseSeconds, lives.LeaseSeconds
		}
		return resp, nil
	case *pb.AuthStatusRequest:
		return &pb.AuthStatusResponse{Header: h, AuthRevision: e.authRevision}, nil
	}
	e.w.violated(recovers, "the simulated etcd cannot answer a %T", req)
	return nil, status.Error(codes.Unimplemented, "not simulated")
}

func (e *etcd) answerRange(req *pb.RangeRequest) (*pb.RangeResponse, error) {
	rev := cmp.Or(revision.Revision(req.Revision), e.newest())
	if err := e.checkHeld(rev); err != nil {
		return nil, err
	}
	resp, keys := &pb.RangeResponse{Header: e.header()}, e.keysAt(rev)
	first, end := string(req.Key), cmp.Or(string(req.RangeEnd), string(req.Key)+"\x00")
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key < first || key >= end && end != "\x00" {
			continue
		}
		resp.Count++
		resp.More = !req.CountOnly && req.Limit > 0 && resp.Count > req.Limit
		if req.CountOnly || resp.More {
			continue
		}
		kv := proto.CloneOf(keys[key])
		if req.KeysOnly {
			kv.Value = nil
		}
		resp.Kvs = append(resp.Kvs, kv)
	}
	return resp, nil
}

// answerHash refuses the revision of the compaction itself, as a restarted etcd 3.5 does.
func (e *etcd) answerHash(req *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	rev := cmp.Or(revision.Revision(req.Revision), e.newest())
	if req.Revision > 0 && rev <= e.compact {
		return nil, rpctypes.ErrGRPCCompacted
	}
	if err := e.checkHeld(rev); err != nil {
		return nil, err
	}
	return &pb.HashKVResponse{
		Header: e.header(), Hash: e.hashAt(rev, e.compact), CompactRevision: cmp.Or(int64(e.compact), -1),
		HashRevision: int64(rev),
	}, nil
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
