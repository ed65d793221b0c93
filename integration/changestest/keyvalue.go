package changestest

import (
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// Marshal returns the value that etcd stores for a put.
func Marshal(kv revision.KeyValue) []byte {
	b, err := proto.Marshal(&mvccpb.KeyValue{
		Key: kv.Key, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version,
		Value: kv.Value, Lease: kv.Lease,
	})
	if err != nil {
		panic(err) // the message has no field that could fail
	}
	return b
}
