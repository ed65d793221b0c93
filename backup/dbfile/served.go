package dbfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/revision"
)

// Field numbers of etcdserverpb.RangeResponse (api, etcdserverpb/rpc.proto).
const (
	fieldKeyValue = 2
	fieldMore     = 3
)

// spanSurplus is how many keys beyond the expected ones an answer may have.
const spanSurplus = 500

var (
	rangeAnswers     = sync.Pool{New: func() any { return new(revision.RawMessage) }}
	errServedStopped = errors.New("stopped")
)

// Served returns the keys that a member has in span i, in order and without asking a quorum. At revision 0,
// each page has the newest ones. One request reads the expected number. A key is valid until the next one.
func (s KeySpans) Served(ctx context.Context, member grpc.ClientConnInterface, i int, at revision.Revision,
	expected int,
) iter.Seq2[revision.KeyValue, error] {
	return func(yield func(revision.KeyValue, error) bool) {
		r := &pb.RangeRequest{
			Key: s[i], RangeEnd: []byte{0}, Revision: int64(at), Limit: int64(expected + spanSurplus),
			Serializable: true,
		}
		if i+1 < len(s) {
			r.RangeEnd = s[i+1]
		}
		for r.Key != nil {
			next, err := readRangePage(ctx, member, r, yield)
			if err != nil && !errors.Is(err, errServedStopped) {
				yield(revision.KeyValue{}, fmt.Errorf("read keys from %q: %w", r.Key, err))
			}
			r.Key = next
		}
	}
}

// readRangePage yields the keys of one answer, and returns where the next one begins; nil if there is none.
func readRangePage(ctx context.Context, member grpc.ClientConnInterface, r *pb.RangeRequest,
	yield func(revision.KeyValue, error) bool,
) (next []byte, err error) {
	answer := rangeAnswers.Get().(*revision.RawMessage)
	defer rangeAnswers.Put(answer)
	if err := member.Invoke(ctx, pb.KV_Range_FullMethodName, r, answer, grpc.ForceCodecV2(revision.RawCodec{}),
		grpc.MaxCallRecvMsgSize(math.MaxInt32)); err != nil {
		return nil, err
	}
	var last []byte
	more := false
	err = revision.EachField(answer.Data, func(field protowire.Number, number uint64, data []byte) error {
		if field != fieldKeyValue {
			more = more || field == fieldMore && number != 0
			return nil
		}
		kv, err := revision.ParseKeyValue(data)
		switch {
		case err != nil:
			return err
		case bytes.Compare(kv.Key, last) <= 0 || bytes.Compare(kv.Key, r.Key) < 0:
			return fmt.Errorf("key %q is out of order", kv.Key)
		case !yield(kv, nil):
			return errServedStopped
		}
		last = kv.Key
		return nil
	})
	if err != nil || !more || last == nil {
		return nil, err
	}
	return append(bytes.Clone(last), 0), nil
}
