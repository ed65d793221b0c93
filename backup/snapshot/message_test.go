package snapshot

import (
	"bytes"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// cut splits a message into buffers at random places, as the network does.
func cut(rng *rand.Rand, b []byte) (s mem.BufferSlice) {
	for len(b) > 0 {
		n := 1 + rng.IntN(min(len(b), 1+rng.IntN(40)))
		s = append(s, mem.SliceBuffer(b[:n]))
		b = b[n:]
	}
	return s
}

// TestMessage compares with protobuf's own decoder, however the message is split.
func TestMessage(t *testing.T) {
	const seed = 17
	rng := rand.New(rand.NewPCG(seed, 0))
	var m revision.RawMessage
	for range 2000 {
		want := &pb.SnapshotResponse{Header: &pb.ResponseHeader{
			ClusterId: rng.Uint64(),
			Revision:  rng.Int64(),
		}, RemainingBytes: rng.Uint64() >> rng.IntN(64), Version: "3.6.0"}
		if n := rng.IntN(300); n > 0 {
			want.Blob = make([]byte, n)
			for i := range want.Blob {
				want.Blob[i] = byte(rng.Uint32())
			}
		}
		raw, err := proto.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		if err := (revision.RawCodec{}).Unmarshal(cut(rng, raw), &m); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		remaining, blob, err := parseMessage(m.Data)
		if err != nil || !bytes.Equal(blob, want.Blob) || remaining != want.RemainingBytes {
			t.Fatalf("seed %d: got %d bytes, %d to come (%v); want %v", seed, len(blob), remaining, err, want)
		}
	}
}

// FuzzMessage: no bytes crash the parser, and it returns what protobuf's own decoder does.
func FuzzMessage(f *testing.F) {
	raw, err := proto.Marshal(&pb.SnapshotResponse{
		RemainingBytes: 300, Blob: []byte("hello"),
		Version: "3.6.0",
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Add([]byte{0x1a, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Add([]byte{0x10, 0x05, 0x12, 0x00, 0x18, 0x07}) // fields of other types than theirs
	f.Fuzz(func(t *testing.T, b []byte) {
		remaining, blob, err := parseMessage(b)
		if err != nil {
			return
		}
		var want pb.SnapshotResponse
		if proto.Unmarshal(b, &want) != nil {
			return // stricter in what it accepts of the fields that do not matter here
		}
		if !bytes.Equal(blob, want.Blob) || remaining != want.RemainingBytes {
			t.Errorf("got %q and %d, want %q and %d", blob, remaining, want.Blob, want.RemainingBytes)
		}
	})
}
