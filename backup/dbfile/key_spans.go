package dbfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/backup/revision"
)

const (
	// spanMeanBytes is the mean size of a span. One in nine million is more than 16 times as large.
	spanMeanBytes = 512 << 10
	// spanKeyBytes is about what a key takes in etcd's memory, beside its record, while it is served.
	spanKeyBytes = 256
	// spanReaders is enough for etcd to work on one span while another is sent and a third is compared.
	spanReaders = 3
)

// KeySpans has the first key of each span, in order. A span ends where the next one begins.
type KeySpans [][]byte

// SplitKeys returns spans that cover all possible keys.
func SplitKeys(ctx context.Context, f *File, at revision.Revision) (KeySpans, error) {
	s := KeySpans{{0}}
	// Every nth record could be of the same few keys, since clients write in cycles.
	chance := rand.NewPCG(1, 1)
	err := f.Records(ctx, 0, at, false, func(r revision.Record) (bool, error) {
		if chance.Uint64()%spanMeanBytes >= uint64(len(r.Value)+spanKeyBytes) {
			return true, nil
		}
		key, err := r.Key()
		if len(key) > 0 {
			s = append(s, bytes.Clone(key))
		}
		return true, err
	})
	slices.SortFunc(s, bytes.Compare)
	return slices.CompactFunc(s, bytes.Equal), err
}

// Of returns the index of the span that holds a key, which must not be empty.
func (s KeySpans) Of(key []byte) int {
	i, first := slices.BinarySearchFunc(s, key, bytes.Compare)
	if first {
		return i
	}
	return i - 1
}

// Each visits a few spans at a time, until the first error. It reports the finished share of total.
func (s KeySpans) Each(ctx context.Context, total int64, report func(done int64),
	visit func(ctx context.Context, i int) error,
) error {
	var mu sync.Mutex
	var done int64
	g, visiting := errgroup.WithContext(ctx)
	g.SetLimit(spanReaders)
	for i := 0; i < len(s) && visiting.Err() == nil; i++ {
		g.Go(func() error {
			if err := visit(visiting, i); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			done++
			report(total * done / int64(len(s)))
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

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
	if err := member.Invoke(ctx, pb.KV_Range_FullMethodName, r, answer,
		grpc.ForceCodecV2(revision.RawCodec{}), grpc.MaxCallRecvMsgSize(math.MaxInt32)); err != nil {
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
