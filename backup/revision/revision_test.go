package revision_test

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/changestest"
)

// FuzzKeyValue: a value is decoded without a panic and as etcd's own decoder does, and Key agrees.
func FuzzKeyValue(f *testing.F) {
	f.Add(changestest.Marshal(revision.KeyValue{
		Key: []byte("k"), CreateRevision: 1, ModRevision: 2, Version: 3,
		Value: []byte("v"), Lease: -1,
	}))
	f.Add(revision.AppendTombstone(nil, []byte("k")))
	f.Fuzz(func(t *testing.T, b []byte) {
		kv, err := revision.ParseKeyValue(b)
		var want mvccpb.KeyValue
		if wantErr := proto.Unmarshal(b, &want); err != nil || wantErr != nil {
			if wantErr == nil {
				t.Fatalf("refused a message that etcd reads: %v", err)
			}
			return
		}
		again, err := revision.ParseKeyValue(changestest.Marshal(kv))
		if err != nil || !cmp.Equal(normal(again), normal(kv)) {
			t.Fatalf("got %+v (%v), want %+v", again, err, kv)
		}
		if !bytes.Equal(kv.Key, want.Key) || !bytes.Equal(kv.Value, want.Value) || kv.Lease != want.Lease ||
			kv.ModRevision != want.ModRevision || kv.CreateRevision != want.CreateRevision ||
			kv.Version != want.Version {
			t.Fatalf("got %+v, etcd reads %v", kv, &want)
		}
	})
}

func normal(kv revision.KeyValue) revision.KeyValue {
	kv.Key, kv.Value = append([]byte{}, kv.Key...), append([]byte{}, kv.Value...)
	return kv
}

// TestKey: records of puts, deletions and etcdutl's empty values have the keys that etcd gives them, and
// their revision keys are read back.
func TestKey(t *testing.T) {
	put := changestest.Marshal(revision.KeyValue{Key: []byte("a"), ModRevision: 5, Value: []byte("b")})
	for want, r := range map[string]revision.Record{
		"a": {Revision: 5, Sub: 3, Value: put},
		"b": {Revision: 1 << 40, Tombstone: true, Value: revision.AppendTombstone(nil, []byte("b"))},
		"":  {Revision: 7},
	} {
		key, err := r.Key()
		if err != nil || string(key) != want {
			t.Errorf("got key %q (%v), want %q", key, err, want)
		}
		got, err := revision.ParseRecord(r.AppendKey(nil), r.Value)
		if err != nil || !cmp.Equal(got, r) {
			t.Errorf("got %+v (%v), want %+v", got, err, r)
		}
	}
	if _, err := (revision.Record{Value: put[:2]}).Key(); err == nil {
		t.Error("a truncated value has a key")
	}
}
