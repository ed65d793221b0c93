package keys

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
)

// TestLastVersions: whatever does not fit into memory comes back from a file, which does not grow with time.
func TestLastVersions(t *testing.T) {
	t.Parallel()
	const limit, objects, largest = 10_000, 50, 3000
	random, l := rand.New(rand.NewPCG(1, 1)), newLastVersions(t.TempDir(), limit)
	defer l.close()
	want := map[string]revision.KeyValue{}
	for rev := range int64(5000) {
		key := fmt.Append(nil, random.IntN(objects))
		got, found, err := l.take(key)
		kv, exists := want[string(key)]
		if err != nil || found != exists ||
			got.ModRevision != kv.ModRevision || !bytes.Equal(got.Value, kv.Value) {
			t.Fatalf("key %s: revision %d, %v, %v; want %d", key, got.ModRevision, found, err, kv.ModRevision)
		}
		value := bytes.Repeat([]byte{byte(rev)}, random.IntN(largest))
		kv = revision.KeyValue{Key: key, ModRevision: rev, Value: value}
		want[string(key)] = kv
		if err := l.put(kv); err != nil || l.bytes > limit || l.end > 2*objects*largest {
			t.Fatalf("%d bytes in memory, %d in the file: %v", l.bytes, l.end, err)
		}
	}
	err := newLastVersions("/missing", 0).put(revision.KeyValue{Value: []byte("x")})
	if err == nil || !strings.Contains(err.Error(), "/missing") {
		t.Errorf("without a disk: %v", err)
	}
}

func TestLastVersionsWithoutRoom(t *testing.T) {
	t.Parallel()
	l := newLastVersions(filepath.Join(t.TempDir(), "missing"), 1)
	defer l.close()
	if err := l.put(revision.KeyValue{Value: []byte("too long")}); !strings.Contains(fail.AdviceOf(err).String(), "--spool-dir") {
		t.Errorf("got %v", err)
	}
}
