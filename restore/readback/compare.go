package readback

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
)

// A Member counts the keys of one member.
type Member struct {
	Name string `json:"name"`
	// Different includes keys that only the member or only the restore point has.
	Equal     int64 `json:"equal"`
	Different int64 `json:"different"`
	// Unknown keys may have been written or deleted since. There are none until etcd compacts its first
	// revision.
	Unknown int64 `json:"unknown"`
	// Examples are the first keys that differ.
	Examples [][]byte `json:"examples,omitempty"`
	// Err is why the comparison has ended early, and Problem its text.
	Err     error  `json:"-"`
	Problem string `json:"problem,omitempty"`
}

const (
	maxExamples  = 10
	requestLimit = time.Minute
	// sortBudget holds a million keys. Each further million costs two passes over the file.
	sortBudget = 192 << 20

	spanKeys  = 2000
	spanBytes = 8 << 20
)

// A span is a range with the restore point's keys in it. etcd counts all keys of a range for each page of it,
// so paging through a single range would take quadratic time.
type span struct {
	keys.Range
	want []revision.KeyValue
}

// splitSpans divides sorted keys into spans that cover all possible keys.
func splitSpans(sorted iter.Seq2[revision.KeyValue, error]) iter.Seq2[span, error] {
	return func(yield func(span, error) bool) {
		s, size := span{}, 0
		for kv, err := range sorted {
			if err != nil {
				yield(span{}, err)
				return
			}
			kv.Key, kv.Value = bytes.Clone(kv.Key), bytes.Clone(kv.Value)
			if len(s.want) == spanKeys || size >= spanBytes {
				if s.End = kv.Key; !yield(s, nil) {
					return
				}
				s, size = span{Range: keys.Range{Key: kv.Key}}, 0
			}
			s.want, size = append(s.want, kv), size+len(kv.Key)+len(kv.Value)
		}
		s.End = []byte{0}
		yield(s, nil)
	}
}

// wantedKeys is the span's side of a keys.Diff.
func (s span) wantedKeys(yield func(revision.KeyValue, error) bool) {
	for _, kv := range s.want {
		if !yield(kv, nil) {
			return
		}
	}
}

// compareMembers compares the keys of a file with those that each member has at its first revision.
func compareMembers(ctx context.Context, o Options, f *dbfile.File, info dbfile.Info) ([]Member, error) {
	members, clients := make([]Member, len(o.Members)), make([]clientv3.KV, len(o.Members))
	for i, m := range o.Members {
		conn, err := probe.Dial(ctx, o.Access, o.View, m.ID)
		if members[i] = (Member{Name: o.View.Agreed().NameOf(m.ID), Err: err}); err == nil {
			defer func() { _ = conn.Close() }()
			conn.Limit = requestLimit
			clients[i] = clientv3.NewKVFromKVClient(localReads{pb.NewKVClient(conn)}, nil)
		}
	}
	var done int64
	from := keys.Point{File: f, Revision: info.Revision, Budget: sortBudget}
	for s, err := range splitSpans(keys.Get(ctx, from, keys.Prefix(""))) {
		if err != nil {
			return nil, err
		}
		for i := range members {
			members[i].compareSpan(ctx, clients[i], s, int64(o.Origin.First))
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		done += int64(len(s.want))
		o.Progress.Report("read", int64(float64(done+1)/float64(info.Keys+1)*float64(info.Size)), info.Size)
	}
	for i, m := range members {
		if m.Err != nil {
			members[i].Problem = m.Err.Error()
		}
	}
	return members, nil
}

// localReads reads a member's own data without a quorum, and accepts answers of any size.
type localReads struct{ pb.KVClient }

// Range implements pb.KVClient.
func (c localReads) Range(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (
	*pb.RangeResponse, error,
) {
	r.Serializable = true
	return c.KVClient.Range(ctx, r, grpc.MaxCallRecvMsgSize(math.MaxInt32))
}

// compareSpan counts a span's keys at the revision first or, if that is compacted, at the newest one.
func (m *Member) compareSpan(ctx context.Context, kv clientv3.KV, s span, first int64) {
	before := *m
	if m.Err != nil {
		return
	}
	m.Err = m.countKeys(s, keys.Live(ctx, kv, s.Range, first), func(keys.Difference) bool { return false })
	if errors.Is(m.Err, rpctypes.ErrCompacted) {
		*m = before
		m.Err = m.countKeys(s, keys.Live(ctx, kv, s.Range, 0), func(d keys.Difference) bool {
			return changedSince(d, first)
		})
	}
}

// changedSince reports whether a key may have been deleted, created or updated after the revision first.
func changedSince(d keys.Difference, first int64) bool {
	now := d.After
	if now == nil || now.ModRevision <= first {
		return now == nil
	}
	return now.CreateRevision > first || d.Before != nil && d.Before.CreateRevision == now.CreateRevision
}

// countKeys compares a span with the keys that the member serves. changed reports whether a client may have
// caused a difference.
func (m *Member) countKeys(s span, served iter.Seq2[revision.KeyValue, error],
	changed func(keys.Difference) bool,
) error {
	equal := int64(len(s.want))
	for d, err := range keys.Diff(s.wantedKeys, served, keys.Identical) {
		if err != nil {
			return err
		}
		if d.Before != nil {
			equal--
		}
		if changed(d) {
			m.Unknown++
		} else if m.Different++; m.Different <= maxExamples {
			m.Examples = append(m.Examples, bytes.Clone(d.Key))
		}
	}
	m.Equal += equal
	return nil
}
