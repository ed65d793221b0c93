package coord_test

import (
	"bytes"
	"testing"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

// TestNewerMark: a recorder goes on beside a newer mark. It replaces only one that is damaged or forged.
func TestNewerMark(t *testing.T) {
	line, host := object.Timeline{Cluster: 1, Cut: 1}, repotest.NewHost(t, "m1")
	key := coord.RecordedKey(line)
	for name, change := range map[string]func([]byte) []byte{
		"intact":  bytes.Clone,
		"damaged": func(doc []byte) []byte { return bytes.Replace(doc, []byte("/2"), []byte("/3"), 1) },
		"forged":  func(doc []byte) []byte { return repotest.Reseal(t, doc, "recorded/2", "recorded/3") },
	} {
		st, _ := repotest.FileStore(t)
		docs := &object.Documents{Store: st, Cluster: "main", Trust: host.Policy()}
		doc, err := docs.Seal(key, "recorded", 2, map[string]bool{"added": true})
		if err != nil {
			t.Fatal(err)
		}
		doc = change(doc)
		repotest.PutRaw(t, st, key, doc)
		err = coord.MarksOf(docs).PutRecorded(t.Context(), coord.Recorded{Timeline: line, Host: "m1"})
		stays, isNamed := bytes.Equal(repotest.GetRaw(t, st, key), doc), object.IsRefusal(docs.Refused(key))
		if want := name == "intact"; err != nil || stays != want || isNamed != want {
			t.Errorf("%s: error %v; it stays: %t, and is named: %t", name, err, stays, isNamed)
		}
	}
}
