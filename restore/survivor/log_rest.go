package survivor

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A record of the log follows eight bytes whose lower seven are its length, and is padded to a multiple of
// eight (server/v3 storage/wal/encoder.go).
const (
	frameBytes     = 8
	frameLength    = 1<<56 - 1
	mostStateBytes = 64
)

// checkRest reads what follows the log's apparent end. etcd takes zeros for the end, since that is what an
// unfinished write leaves. But if a later record says that further entries were committed, a page was lost.
func (l *raftLog) checkRest(rest io.Reader) error {
	r := bufio.NewReaderSize(rest, 1<<20)
	for {
		b, err := r.Peek(frameBytes + mostStateBytes)
		if len(b) <= frameBytes && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		commit := commitOfFrame(b)
		if commit > l.last.Index {
			return fmt.Errorf("it has a hole after index %d, and index %d was committed", l.last.Index, commit)
		}
		_, _ = r.Discard(frameBytes) // Peek has read them
	}
}

// commitOfFrame returns 0 unless a record of raft's state begins here.
func commitOfFrame(b []byte) uint64 {
	length, data := binary.LittleEndian.Uint64(b)&frameLength, b[frameBytes:]
	if length == 0 || length > uint64(len(data)) {
		return 0
	}
	var record walpb.Record
	var state raftpb.HardState
	if proto.Unmarshal(data[:length], &record) != nil || record.GetType() != wal.StateType ||
		proto.Unmarshal(record.GetData(), &state) != nil {
		return 0
	}
	return state.GetCommit()
}
