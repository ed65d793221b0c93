package main

import (
	"context"
	"errors"

	"etcd-steward/backup"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/cmd/steward/internal/command"
)

// checkEncryption decrypts real objects of the newest restore point with the keys in a kit: one of each type
// and key. A key on disk need not be the one that the API server uses.
func checkEncryption(ctx context.Context, s *command.Session, of *restoredKit, k *kit.Kit) (found []kit.Problem,
	err error,
) {
	command.BoundMemory()
	keyring, err := k.Encryption()
	if err != nil {
		return nil, err
	}
	o := backup.ViewOptions{Repo: of.repo, Identities: of.identities, Progress: s.Bars.Update}
	if o.Scratch, err = s.SpoolDir(); err != nil {
		return nil, err
	}
	l, err := point.Locate(ctx, of.repo, point.Point{}, point.Options{Identities: o.Identities})
	if errors.Is(err, point.ErrNone) {
		s.Note("no backup to check the kit with: only the kit itself was checked")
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
