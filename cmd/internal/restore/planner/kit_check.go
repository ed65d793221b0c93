package planner

import (
	"context"
	"errors"

	"etcd-steward/backup"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild/keys"
)

// CheckEncryption decrypts real objects of the newest restore point with the keys in a kit: one of each type
// and key. A key on disk need not be the one that the API server uses.
func (n *Node) CheckEncryption(ctx context.Context, of *RestoredKit, k *kit.Kit, scratch string) (
	found []kit.Problem, err error,
) {
	keyring, err := k.Encryption()
	if err != nil {
		return nil, err
	}
	o := backup.ViewOptions{Repo: of.repo, Identities: of.identities, Progress: n.Progress, Scratch: scratch}
	l, err := point.Locate(ctx, of.repo, point.Point{}, point.Options{Identities: o.Identities})
	if errors.Is(err, point.ErrNone) {
		n.Note("no backup to check the kit with: only the kit itself was checked")
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	v, err := backup.OpenView(ctx, l.Snapshot, o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	for kv, err := range v.Get(ctx, l, keys.Prefix("/")) {
		if err != nil {
			return nil, err
		}
		if bad := keyring.Check(kv.Key, kv.Value); bad != nil {
			found = append(found, kit.Problem{Path: "backup " + string(l.Snapshot.ID), Problem: bad.Error()})
		}
	}
	return found, nil
}
