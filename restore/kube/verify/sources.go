package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/kube"
)

// An Etcd is the running etcd cluster, which is asked for single keys and never for values.
type Etcd struct {
	ID object.ClusterID

	access    probe.EndpointAccess
	endpoints []string // one that has answered comes first
}

// FindEtcd returns the cluster of the first endpoint that answers.
func FindEtcd(ctx context.Context, access probe.EndpointAccess, endpoints []string) (*Etcd, error) {
	e, err := &Etcd{access: access}, errors.New("no endpoints configured")
	for i, url := range endpoints {
		var res *pb.RangeResponse
		if res, err = e.askMember(ctx, url, "\x00"); err == nil {
			e.ID = object.ClusterID(res.GetHeader().GetClusterId())
			e.endpoints = slices.Concat(endpoints[i:], endpoints[:i])
			return e, nil
		}
	}
	return nil, err
}

// Read is an EtcdReader.
func (e *Etcd) Read(ctx context.Context, key string) (modified, current int64, err error) {
	for _, url := range e.endpoints {
		var res *pb.RangeResponse
		if res, err = e.askMember(ctx, url, key); err == nil {
			for _, kv := range res.Kvs {
				modified = kv.ModRevision
			}
			return modified, res.GetHeader().GetRevision(), nil
		}
	}
	return 0, 0, err
}

// askMember connects for one request, so that a member that restarts meanwhile costs no backoff.
func (e *Etcd) askMember(ctx context.Context, url, key string) (res *pb.RangeResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, e.access.Bound())
	defer cancel()
	member, err := e.access.Parse(url)
	if err != nil {
		return nil, err
	}
	conn, err := e.access.Dial(member)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	token, err := e.access.Token(ctx, conn)
	if err == nil {
		res, err = pb.NewKVClient(conn).Range(probe.WithToken(ctx, token),
			&pb.RangeRequest{Key: []byte(key), KeysOnly: true})
	}
	if err != nil {
		return nil, fmt.Errorf("etcd at %s: %w", url, e.access.Reason(ctx, member, err))
	}
	return res, nil
}

// AccountKeys returns the files of --service-account-key-file from the last node kit before a time that has
// any. It returns none if there is no such kit.
func AccountKeys(ctx context.Context, stored kit.Store, ids []age.Identity, before time.Time,
) (files [][]byte, err error) {
	all, err := stored.All(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b *kit.Manifest) int { return b.Time().Compare(a.Time()) })
	tried := map[string]bool{}
	for _, listed := range all {
		if listed.Time().After(before) || tried[listed.Host] || !stored.Trusts(listed.Host) {
			continue
		}
		tried[listed.Host] = true
		var content *kit.Kit
		if content, err = kube.ReadSignedKit(ctx, stored, listed, ids); err != nil {
			return nil, err
		}
		for _, use := range content.Uses {
			if e := content.Find(use.Path); e != nil && use.Flag == "service-account-key-file" {
				files = append(files, e.Data)
			}
		}
		if len(files) > 0 {
			break
		}
	}
	return files, nil
}
