package dbfile_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/datadir"
)

// TestKeySpans: the file and etcd have the same keys in each span, and together those that etcd's client
// reads.
func TestKeySpans(t *testing.T) {
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, ExtraArgs: []string{"--max-request-bytes=8000000"}})
	ctx, cli := t.Context(), etcd.Client(t)
	lab.Fill(t, cli, lab.FillOptions{Keys: 6000, ValueSize: 100})
	forge.Must(cli.Delete(ctx, "/registry/pods/", clientv3.WithPrefix()))
	lab.Fill(t, cli, lab.FillOptions{Keys: 500, ValueSize: 50})
	large := forge.Must(clientv3.New(clientv3.Config{Endpoints: etcd.Endpoints(), MaxCallSendMsgSize: 8e6}))
	defer large.Close()
	for key, size := range map[string]int{"\x00": 1 << 20, "\x00\x00": 0, "\xff": 5 << 20, "\xff\xff": 1} {
		forge.Must(large.Put(ctx, key, strings.Repeat("x", size)))
	}
	all := forge.Must(cli.Get(ctx, "", clientv3.WithPrefix()))
	at := revision.Revision(all.Header.Revision)
	forge.Must(cli.Delete(ctx, "/registry/events/", clientv3.WithPrefix()))
	line := func(key []byte, rev int64, value []byte) string { return fmt.Sprintf("%x %d %d", key, rev, len(value)) }
	var want []string
	for _, kv := range all.Kvs {
		want = append(want, line(kv.Key, kv.ModRevision, kv.Value))
	}

	etcd.Stop(0)
	f := forge.Must(dbfile.Open(datadir.DBPath(etcd.DataDir(0))))
	spans := forge.Must(dbfile.SplitKeys(ctx, f, at))
	stored, served := make([][]string, len(spans)), make([][]string, len(spans))
	if err := f.Current(ctx, at, func(key []byte, r revision.Record) error {
		kv, err := revision.ParseKeyValue(r.Value)
		stored[spans.Of(key)] = append(stored[spans.Of(key)], line(key, kv.ModRevision, kv.Value))
		return err
	}); err != nil || f.Close() != nil {
		t.Fatal(err)
	}
	etcd.Restart(t, 0)
	etcd.WaitHealthy(t)

	conn, reported := etcd.Client(t).ActiveConnection(), int64(0)
	if err := spans.Each(ctx, 100, func(n int64) { reported = n }, func(ctx context.Context, i int) error {
		for kv, err := range spans.Served(ctx, conn, i, at, 0) { // so there are several pages
			if err != nil {
				return err
			}
			served[i] = append(served[i], line(kv.Key, kv.ModRevision, kv.Value))
		}
		if slices.Sort(stored[i]); !slices.Equal(stored[i], served[i]) {
			t.Errorf("span %q: %d keys are stored, and %d others served", spans[i], len(stored[i]), len(served[i]))
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if got := slices.Concat(served...); !slices.Equal(got, want) || len(spans) < 3 || reported != 100 {
		t.Errorf("%d keys in %d spans, %d %% done; want %d keys", len(got), len(spans), reported, len(want))
	}
}
