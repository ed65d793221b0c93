package drill

import (
	"context"
	"fmt"
	"hash/maphash"
	"time"

	"google.golang.org/grpc"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/verify"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

// spanLimit bounds the reading of one span.
const spanLimit = 5 * time.Minute

// A digest is the content of a db file, taken before etcd opens it.
type digest struct {
	database object.Database
	spans    dbfile.KeySpans
	sums     []keySum // of each span
}

// A keySum stands for a set of keys, in whatever order they were added. It detects faults of the scratch
// etcd, not forgery: that is left to the backup's signature.
type keySum struct {
	keys int
	sum  uint64
}

var sumSeed = maphash.MakeSeed()

func (s *keySum) add(kv revision.KeyValue) {
	s.keys++
	s.sum += maphash.Comparable(sumSeed, [...]uint64{
		maphash.Bytes(sumSeed, kv.Key), maphash.Bytes(sumSeed, kv.Value),
		uint64(kv.CreateRevision), uint64(kv.ModRevision), uint64(kv.Version), uint64(kv.Lease),
	})
}

// digestFile reads the database of a data directory, whose HashKV the restore has computed.
func digestFile(ctx context.Context, dataDir string, rebuilt restore.Built) (*digest, error) {
	d := &digest{}
	return d, dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) error {
		info, err := f.Summary()
		if err != nil {
			return err
		}
		if d.spans, err = dbfile.SplitKeys(ctx, f, info.Revision); err != nil {
			return err
		}
		info.HashKV = rebuilt.HashKV
		if info.CompactRevision != rebuilt.CompactRevision { // the history was dropped
			if info.HashKV, err = f.HashKV(ctx, info.Revision, info.CompactRevision); err != nil {
				return err
			}
		}
		d.database, d.sums = verify.Database(info, object.SHA256{}), make([]keySum, len(d.spans))
		return f.Current(ctx, info.Revision, func(key []byte, r revision.Record) error {
			kv, err := revision.ParseKeyValue(r.Value)
			d.sums[d.spans.Of(key)].add(kv)
			d.database.Keys++
			return err
		})
	})
}

// compare returns an error unless etcd serves the same keys, values, revisions, versions and leases.
func (d *digest) compare(ctx context.Context, etcd grpc.ClientConnInterface, progress point.Progress) error {
	size := d.database.Size
	return d.spans.Each(ctx, size, progress.Stage("read", size), func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, spanLimit)
		defer cancel()
		got, want := keySum{}, d.sums[i]
		for kv, err := range d.spans.Served(ctx, etcd, i, d.database.Revision, want.keys) {
			if err != nil {
				return err
			}
			got.add(kv)
		}
		if got != want {
			return fmt.Errorf("the %d keys that etcd serves from %q on differ from the %d of the database",
				got.keys, d.spans[i], want.keys)
		}
		return nil
	})
}
