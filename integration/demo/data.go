package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

const (
	orderPrefix = "/orders/"
	orders      = 500
)

func orderKey(n int) string { return fmt.Sprintf("%s%d", orderPrefix, n) }

// placeOrders writes the keys that the snapshot will have.
func (d *demo) placeOrders() {
	ctx, cancel := context.WithTimeout(d.Context(), patience)
	defer cancel()
	var puts []clientv3.Op
	for n := range orders {
		puts = append(puts, clientv3.OpPut(orderKey(n), "placed"))
	}
	for batch := range slices.Chunk(puts, 10) {
		_, err := d.members[0].client.Txn(ctx).Then(batch...).Commit()
		d.must(err)
	}
}

// payOrders makes the changes that only the change log will have: puts, keys with a lease, and transactions
// with a deletion. It returns the last revision.
func (d *demo) payOrders() (revision int64) {
	ctx, cancel := context.WithTimeout(d.Context(), patience)
	defer cancel()
	client := d.members[0].client
	lease, err := client.Grant(ctx, 3600)
	d.must(err)
	for n := range orders / 2 {
		ops := []clientv3.Op{clientv3.OpPut(orderKey(n), "paid")}
		switch n % 10 {
		case 0:
			ops = []clientv3.Op{clientv3.OpPut(orderKey(n), "reserved", clientv3.WithLease(lease.ID))}
		case 1:
			ops = []clientv3.Op{clientv3.OpDelete(orderKey(n)), clientv3.OpPut(orderKey(orders+n), "placed")}
		}
		resp, err := client.Txn(ctx).Then(ops...).Commit()
		d.must(err)
		revision = resp.Header.Revision
	}
	return revision
}

func (d *demo) deleteOrders() (deleted, revision int64) {
	ctx, cancel := context.WithTimeout(d.Context(), patience)
	defer cancel()
	resp, err := d.members[0].client.Delete(ctx, orderPrefix, clientv3.WithPrefix())
	d.must(err)
	return resp.Deleted, resp.Header.Revision
}

// A state is the data of one member. It is read with etcd's client, so steward does not judge its own work.
type state struct {
	member   string
	revision int64
	hash     uint32
	keys     []*mvccpb.KeyValue
}

func (s state) String() string { return fmt.Sprintf("%08x at revision %d", s.hash, s.revision) }

func (s state) equal(other state) bool {
	return s.revision == other.revision && s.hash == other.hash &&
		slices.EqualFunc(s.keys, other.keys, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) })
}

func (d *demo) readStates() (all []state) {
	ctx, cancel := context.WithTimeout(d.Context(), patience)
	defer cancel()
	for _, m := range d.members {
		keys, err := m.client.Get(ctx, "", clientv3.WithPrefix())
		d.must(err)
		hash, err := m.client.HashKV(ctx, m.clientURL, keys.Header.Revision)
		d.must(err)
		all = append(all, state{m.name, keys.Header.Revision, hash.Hash, keys.Kvs})
	}
	return all
}

// compareStates prints a row for each member, and returns an error unless all states are the same.
func compareStates(w io.Writer, before, after []state) (err error) {
	if len(before[0].keys) == 0 {
		return errors.New("the original cluster had no keys to compare")
	}
	for i, restored := range after {
		verdict := "equal"
		if !restored.equal(before[i]) || !restored.equal(before[0]) {
			verdict, err = "DIFFERENT", errors.New("the restored cluster differs from the original")
		}
		_, _ = fmt.Fprintf(w, "%s  before: %s  after: %s  %s\n", restored.member, before[i], restored,
			verdict)
	}
	return err
}
