package planner

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"etcd-steward/backup"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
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
	for kv, err := range v.Get(ctx, l, query.Prefix("/")) {
		if err != nil {
			return nil, err
		}
		if bad := keyring.Check(kv.Key, kv.Value); bad != nil {
			found = append(found, kit.Problem{Path: "backup " + string(l.Snapshot.ID), Problem: bad.Error()})
		}
	}
	return found, nil
}

// startsEtcd matches the line of a unit that starts etcd's program.
var startsEtcd = regexp.MustCompile(`(?m)^ExecStart=(/\S*/etcd)(?:\s|$)`)

// CheckEtcdProgram refuses a kit whose units start etcd from a path that this machine lacks.
func (n *Node) CheckEtcdProgram(k *kit.Kit) error {
	var lacking string
	for _, e := range k.Entries {
		for _, line := range startsEtcd.FindAllSubmatch(e.Data, -1) {
			lacking = string(line[1])
			isInKit := func(e kit.Entry) bool { return e.Path == lacking }
			if disk.Exists(n.Machine().Path(lacking)) || slices.ContainsFunc(k.Entries, isInKit) {
				return nil
			}
		}
	}
	if lacking == "" {
		return nil
	}
	return fail.Refused(fmt.Errorf("the node kit starts %s, which this machine lacks", lacking),
		"install the cluster's version of etcd at that path, or link it there")
}
