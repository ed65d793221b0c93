package drill

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"runtime/debug"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/verify"
	"etcd-steward/restore/datadir"
)

// Limits of a span, which is read with one request.
const (
	spanKeys  = 5000
	spanBytes = 8 << 20
	spanLimit = 5 * time.Minute
)

// A digest is the content of a db file, taken before etcd opens it.
type digest struct {
	database manifest.Database
	spans    []span // they cover all possible keys
	bytes    int64
}

// A span has the keys from its first one up to the next span's. A request with a limit would cost etcd a
// count of all remaining keys, which makes paging quadratic.
type span struct {
	first       string
	keys, bytes int64
	sum         hash.Hash
}

func newSpan(first string) span { return span{first: first, sum: sha256.New()} }

func (s *span) add(kv revision.KeyValue) {
	var head []byte
	for _, n := range []int64{
		int64(len(kv.Key)), int64(len(kv.Value)), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease,
	} {
		head = binary.BigEndian.AppendUint64(head, uint64(n))
	}
	s.sum.Write(append(head, kv.Key...))
	s.sum.Write(kv.Value)
	s.keys, s.bytes = s.keys+1, s.bytes+int64(len(kv.Key)+len(kv.Value))
}

// digestFile reads the database of a data directory at a revision.
func digestFile(ctx context.Context, dataDir string, at revision.Revision) (*digest, error) {
	d := &digest{spans: []span{newSpan("\x00")}}
	err := dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) error {
		info, err := f.Info(ctx)
		if err != nil {
			return err
		}
		d.database = verify.Database(info, object.SHA256{})
		from := keys.Point{File: f, Revision: at, Budget: sortBudget()}
		for kv, err := range keys.Get(ctx, from, keys.Prefix("")) {
			if err != nil {
				return err
			}
			if last := d.spans[len(d.spans)-1]; last.keys >= spanKeys || last.bytes >= spanBytes {
				d.spans = append(d.spans, newSpan(string(kv.Key)))
			}
			d.spans[len(d.spans)-1].add(kv)
			d.bytes += int64(len(kv.Key) + len(kv.Value))
		}
		return nil
	})
	debug.FreeOSMemory()
	return d, err
}

// sortBudget returns how much memory may be used to sort the keys. Keys that do not fit cost further passes
// over the file. The scratch etcd, which starts afterwards, needs as much for its own index.
func sortBudget() int { return int(min(512<<20, debug.SetMemoryLimit(-1)/2)) }

// compare returns an error unless etcd serves the same keys, values, revisions, versions and leases.
func (d *digest) compare(ctx context.Context, kv clientv3.KV, progress point.Progress) error {
	var done int64
	for i, want := range d.spans {
		end := "\x00"
		if i+1 < len(d.spans) {
			end = d.spans[i+1].first
		}
		request, cancel := context.WithTimeout(ctx, spanLimit)
		resp, err := kv.Get(request, want.first, clientv3.WithRange(end),
			clientv3.WithRev(int64(d.database.Revision)))
		cancel()
		if err != nil {
			return fmt.Errorf("read the keys from %q: %w", want.first, err)
		}
		got := newSpan(want.first)
		for _, x := range resp.Kvs {
			got.add(revision.KeyValue{
				Key: x.Key, Value: x.Value, CreateRevision: x.CreateRevision, ModRevision: x.ModRevision,
				Version: x.Version, Lease: x.Lease,
			})
		}
		if string(got.sum.Sum(nil)) != string(want.sum.Sum(nil)) {
			return fmt.Errorf("the %d keys that etcd serves from %q on differ from the %d of the database",
				got.keys, want.first, want.keys)
		}
		done += want.bytes
		progress.Report("read", done, max(d.bytes, 1))
	}
	return nil
}
