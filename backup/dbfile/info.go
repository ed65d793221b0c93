package dbfile

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
)

// Info is what a db file says about itself.
type Info struct {
	// Revision is the newest revision. CompactRevision is the one below which history was compacted, or is
	// about to be; 0: never.
	Revision        revision.Revision
	CompactRevision revision.Revision
	// Keys is the number of keys that exist at Revision.
	Keys int64
	// HashKV is etcd's hash at (Revision, CompactRevision).
	HashKV uint32
	Leases int
	// AuthRevision and AuthEnabled describe etcd's authentication.
	AuthRevision uint64
	AuthEnabled  bool
	// Alarms as etcdctl names them (NOSPACE, CORRUPT), sorted, each once.
	Alarms []string
	// StorageVersion is the schema's version; empty before etcd 3.6.
	StorageVersion string
	// Size is the length of the database in bytes, without a snapshot's trailer.
	Size int64
}

// Revisions returns the newest revision and the compaction's, without reading all records.
//
// The newest is the last record's, or the compaction's if that is higher: etcd before 3.5.16 and 3.4.34
// removed a tombstone at the compaction's revision (server/v3 storage/mvcc/kvstore.go, restore). A compaction
// that was scheduled but not finished counts: a member that starts on the file finishes it.
func (f *File) Revisions() (rev, compact revision.Revision, err error) {
	err = f.read("revisions", func() (err error) {
		rev, compact, err = f.tree.revisions()
		return err
	})
	return rev, compact, err
}

func (t *tree) revisions() (rev, compact revision.Revision, err error) {
	keys, err := t.keys()
	if err != nil {
		return 0, 0, err
	}
	rev = 1 // of a new cluster
	if err := t.walk(context.Background(), keys, true, func(k, _ []byte) error {
		r, err := revision.ParseRecord(k, nil)
		if err != nil {
			return err
		}
		rev = r.Revision
		return errStop
	}); err != nil {
		return 0, 0, err
	}
	err = t.walkNamed("meta", func(k, v []byte) error {
		if string(k) != string(finishedCompact) && string(k) != string(scheduledCompact) {
			return nil
		}
		r, err := revision.ParseRecord(v, nil)
		compact = max(compact, r.Revision)
		return err
	})
	return max(rev, compact), compact, err
}

// Summary returns Info without Keys and HashKV, for which every record must be read.
func (f *File) Summary() (Info, error) {
	info := Info{Size: f.size}
	err := f.read("summary", func() (err error) {
		if info.Revision, info.CompactRevision, err = f.tree.revisions(); err != nil {
			return err
		}
		return f.tree.readSmall(&info)
	})
	return info, err
}

// Info reads every record for the number of keys and the hash: about 0.4 s per GB.
func (f *File) Info(ctx context.Context) (Info, error) {
	info, err := f.Summary()
	if err != nil {
		return info, err
	}
	err = f.read("contents", func() error {
		h, err := f.history(ctx, info.Revision, info.CompactRevision)
		info.Keys, info.HashKV = h.keys, h.hash
		return err
	})
	return info, err
}

// besidesKeys are the buckets that hold what HashKV does not cover. The names are those of server/v3
// storage/schema.
var besidesKeys = []string{
	"lease", "auth", "authUsers", "authRoles", "alarm", "cluster", "members", "members_removed",
}

// Digest returns the SHA-256 of leases, users, roles, alarms and members. Together with HashKV it tells
// whether two files hold the same.
func (f *File) Digest() (sum [sha256.Size]byte, err error) {
	h := sha256.New()
	err = f.read("settings", func() error {
		for _, name := range besidesKeys {
			if err := f.tree.walkNamed(name, func(k, v []byte) error {
				h.Write(fmt.Appendf(nil, "%s %d %d\n", name, len(k), len(v)))
				h.Write(k)
				h.Write(v)
				return nil
			}); err != nil {
				return err
			}
		}
		return nil
	})
	return [sha256.Size]byte(h.Sum(nil)), err
}

// FinishedCompaction returns the revision of the last compaction that was finished; 0 if there was none.
func (f *File) FinishedCompaction() (at revision.Revision, err error) {
	err = f.read("compaction", func() error {
		return f.tree.walkNamed("meta", func(k, v []byte) error {
			if string(k) != string(finishedCompact) {
				return nil
			}
			r, err := revision.ParseRecord(v, nil)
			at = r.Revision
			return err
		})
	})
	return at, err
}

// readSmall reads what lies outside the key bucket. The names are those of server/v3 storage/schema.
func (t *tree) readSmall(info *Info) error {
	const mostAlarms = 8 // kinds; etcd 3.7 has two
	for _, b := range []struct {
		name  string
		visit func(k, v []byte) error
	}{
		{"lease", func(_, _ []byte) error { info.Leases++; return nil }},
		{"alarm", func(k, _ []byte) error {
			var alarm pb.AlarmMember // the bucket's key is the alarm, its value is empty
			if err := proto.Unmarshal(k, &alarm); err != nil {
				return fmt.Errorf("%w: undecodable alarm", ErrDamaged)
			}
			if name := alarm.GetAlarm().String(); !slices.Contains(info.Alarms, name) &&
				len(info.Alarms) < mostAlarms {
				info.Alarms = append(info.Alarms, name)
			}
			return nil
		}},
		{"auth", func(k, v []byte) error {
			switch string(k) {
			case "authEnabled":
				info.AuthEnabled = len(v) == 1 && v[0] == 1
			case "authRevision":
				if len(v) != 8 {
					return fmt.Errorf("%w: auth revision of %d bytes", ErrDamaged, len(v))
				}
				info.AuthRevision = binary.BigEndian.Uint64(v)
			}
			return nil
		}},
		{"meta", func(k, v []byte) error {
			if string(k) == "storageVersion" {
				if len(v) > 32 {
					return fmt.Errorf("%w: storage version of %d bytes", ErrDamaged, len(v))
				}
				info.StorageVersion = string(v)
			}
			return nil
		}},
	} {
		if err := t.walkNamed(b.name, b.visit); err != nil {
			return err
		}
	}
	slices.Sort(info.Alarms)
	return nil
}

// Current visits the newest record of each key that exists at a revision, in the order of their revisions.
// The file must not be compacted beyond it. Key and record are valid until Close.
func (f *File) Current(ctx context.Context, at revision.Revision,
	visit func(key []byte, r revision.Record) error,
) error {
	return f.read("keys", func() error {
		keys, err := f.tree.keys()
		if err != nil {
			return err
		}
		old, err := f.superseded(ctx, keys, at)
		if err != nil {
			return err
		}
		left := old.records
		return f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
			if left--; left < 0 {
				return errStop
			}
			if r.Tombstone || old.has(left) {
				return nil
			}
			key, err := r.Key()
			if err != nil || len(key) == 0 { // the record of a revision bump
				return err
			}
			return visit(key, r.Record)
		})
	})
}

// Settings visits the elements of the buckets for leases, authentication, alarms and members. Key and value
// are valid until Close.
func (f *File) Settings(visit func(bucket string, key, value []byte)) error {
	return f.read("settings", func() error {
		for _, name := range besidesKeys {
			err := f.tree.walkNamed(name, func(key, value []byte) error {
				visit(name, key, value)
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// FirstRecords visits the CRC-32C of each revision's first record, oldest first, until visit returns false.
// It reports records without a key, which a revision bump leaves. Revisions whose first record was compacted
// are left out. It also works on an outline.
func FirstRecords(ctx context.Context, h History,
	visit func(_ revision.Revision, sum uint32, keyless bool) bool,
) error {
	f, ok := h.(*File)
	if !ok {
		return fmt.Errorf("read checksums: %T is not a db file", h)
	}
	return f.read("checksums", func() error {
		keys, err := f.tree.keys()
		if err != nil {
			return err
		}
		seed := f.tree.keySeed()
		return f.tree.walkRecords(ctx, keys, false, func(r *stored) error {
			if r.Sub != 0 {
				return nil
			}
			_, named, err := r.hashKey(seed)
			if err == nil && !visit(r.Revision, r.updateCRC(0), !named) {
				return errStop
			}
			return err
		})
	})
}

// KeysAt returns the number of keys at a revision that is not compacted. It also works on an outline.
func KeysAt(ctx context.Context, h History, at revision.Revision) (keys int64, err error) {
	f, ok := h.(*File)
	if !ok {
		return 0, fmt.Errorf("count keys: %T is not a db file", h)
	}
	err = f.read("keys", func() error {
		counted, err := f.beginHistory(ctx, at, 0)
		if err == nil {
			keys = counted.keys
		}
		return err
	})
	return keys, err
}
