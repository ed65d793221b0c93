package verify

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/store"
)

// KitVerdict says whether a host's newest node kit and a backup can restore an empty machine.
type KitVerdict struct {
	Host string            `json:"host"`
	ID   object.SnapshotID `json:"id,omitempty"`
	// Backup is the last of the verified backups; "" if its database could not be read.
	Backup   object.SnapshotID `json:"backup,omitempty"`
	Restores bool              `json:"restores"`
	Problems []kit.Problem     `json:"problems,omitempty"`
	// NeededKeys are private keys of authorities that must be kept elsewhere.
	NeededKeys []string `json:"needed_keys,omitempty"`

	keys *kit.Encryption
}

// readKits reads the data of each host's newest node kit, once. A role that cannot read them skips them.
func (o *Options) readKits(ctx context.Context, rep *Report) error {
	all := kit.StoreOf(o.Repo.Documents())
	hosts, err := all.Hosts(ctx)
	if err != nil {
		return err
	}
	open := o.OpenKits && len(o.Identities) > 0
	for _, host := range hosts {
		v := KitVerdict{Host: host}
		k, err := all.Find(ctx, host, "")
		switch {
		case err != nil: // damaged manifests are reported as documents, and forged ones as ignored
		case open:
			err = o.openKit(ctx, k, &v)
		default:
			err = all.CheckData(ctx, k)
		}
		_, about := damage.Of(ctx, err)
		switch {
		case err == nil, k == nil, errors.Is(err, store.Denied):
		case about:
			rep.addDocument(k.Object.Key, err)
		case !open: // else it can be encrypted to another identity than the backups
			return err
		}
		if err != nil {
			v.Problems = append(v.Problems, kit.Problem{Path: "not checked", Problem: err.Error()})
		}
		if open {
			rep.Kits = append(rep.Kits, v)
		}
	}
	return ctx.Err()
}

// openKit checks a kit as a restore would write it: with the certificates that it can issue again.
func (o *Options) openKit(ctx context.Context, k *kit.Manifest, v *KitVerdict) error {
	v.ID = k.ID
	archive, err := kit.StoreOf(o.Repo.Documents()).Open(ctx, k, o.Identities)
	if err != nil {
		return err
	}
	content, err := kit.Read(archive)
	if err != nil {
		return err
	}
	if _, v.Problems, err = content.RenewAndCheck(kit.RenewOptions{Now: o.Now()}); err != nil {
		return err
	}
	v.NeededKeys = content.OmittedCAKeys()
	v.keys, err = content.Encryption()
	return err
}

// kitProblemsMax bounds the problems that the objects of a backup add to a kit.
const kitProblemsMax = 100

// matchKits decrypts objects of a verified database with the keys of the kits.
func matchKits(ctx context.Context, all []KitVerdict, m *object.Manifest, path string) error {
	if !slices.ContainsFunc(all, func(v KitVerdict) bool { return v.keys != nil }) {
		return nil
	}
	err := eachValue(ctx, path, m.Database.Revision, func(key, value []byte) {
		for i := range all {
			if v := &all[i]; v.keys != nil && len(v.Problems) < kitProblemsMax {
				if bad := v.keys.Check(key, value); bad != nil {
					v.Problems = append(v.Problems, kit.Problem{Path: "backup", Problem: bad.Error()})
				}
			}
		}
	})
	for i := range all {
		all[i].Backup, all[i].Restores = m.ID, err == nil && len(all[i].Problems) == 0
	}
	return err
}

// eachValue visits the present value of each key. Older values can have been encrypted with retired keys.
func eachValue(ctx context.Context, path string, last revision.Revision, visit func(k, v []byte)) error {
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	return dbfile.Read(path, func(f *dbfile.File) error {
		return f.Records(ctx, 1, last, true, func(r revision.Record) (bool, error) {
			if len(r.Value) == 0 { // the record of a revision bump
				return true, nil
			}
			kv, err := revision.ParseKeyValue(r.Value)
			if sum := maphash.Bytes(seed, kv.Key); err == nil && !seen[sum] {
				seen[sum] = true
				visit(kv.Key, kv.Value) // a tombstone has no value
			}
			return true, err
		})
	})
}
