package changelog_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// TestSizeOfRevisions: a segment has more bytes than revisions, however well it compresses. A catalog ignores
// names that claim otherwise (repo.Implausible).
func TestSizeOfRevisions(t *testing.T) {
	const revisions = 200_000
	var obj bytes.Buffer
	w, err := changelog.NewSealWriter(&obj, nil)
	if err != nil {
		t.Fatal(err)
	}
	line := object.Timeline{Cluster: 1, Cut: 1}
	enc, err := changelog.NewEncoder(w, changelog.Header{
		ClusterID: 1, Timeline: line, First: 1, Last: revisions,
		Events: revisions, EtcdVersion: "3.6.16", Host: "h", Steward: "test", Created: time.Now().UTC(),
	})
	if err != nil {
		t.Fatal(err)
	}
	for rev := int64(1); rev <= revisions; rev++ { // the same key and value, over and over
		b, err := proto.Marshal(&mvccpb.KeyValue{
			Key: []byte("a"), CreateRevision: 1, ModRevision: rev,
			Version: rev,
		})
		if err != nil {
			t.Fatal(err)
		}
		ev := revision.Record{Revision: revision.Revision(rev), Value: b}
		if err := enc.Add(&changelog.Record{Kind: changelog.KindEvent, Event: ev}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(enc.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d revisions in %d bytes", revisions, obj.Len())
	if obj.Len() < 2*revisions {
		t.Errorf("%d revisions take %d bytes", revisions, obj.Len())
	}
}
