package backup

import (
	"bytes"
	"os"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/revision"
)

// TestNothingInTheClear checks that no object of an encrypted backup and its change log contains a key or a
// value of etcd, not even in a manifest or a name.
func TestNothingInTheClear(t *testing.T) {
	r := newRig(t)
	content, info := snapshotFile(t, 50)
	m := r.add(t, content, info, time.Now(), true)
	next := info.Revision + 1
	kv := mvccpb.KeyValue{Key: []byte("/registry/x"), Value: []byte("plain-value-x"), Version: 1}
	kv.CreateRevision, kv.ModRevision = int64(next), int64(next)
	value, err := proto.Marshal(&kv)
	if err != nil {
		t.Fatal(err)
	}
	ev := revision.Record{Revision: next, Value: value}
	h := changelog.Header{ClusterID: testCluster, Timeline: m.Timeline, First: next, Last: next, Host: "m1"}
	r.addSegment(t, h, []revision.Record{ev}, nil, true, time.Now())
	keys := r.objects(t)
	if len(keys) != 4 {
		t.Fatalf("the repository contains %v", keys)
	}
	for _, key := range keys {
		b, err := os.ReadFile(r.file(key))
		if err != nil {
			t.Fatal(err)
		}
		for _, secret := range []string{"plain-value", "/registry", "pod-00"} {
			if bytes.Contains(append(b, key...), []byte(secret)) {
				t.Errorf("%s holds %q", key, secret)
			}
		}
	}
	if !bytes.Contains(content, []byte("plain-value")) {
		t.Error("the snapshot itself contains no value: nothing was tested")
	}
}
