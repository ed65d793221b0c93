package salvage

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// A Tail finds out whether a database whose pages are sound has lost its last writes. After the entry that
// made its newest record, no entry that it claims to include can have changed a key.
type Tail struct {
	file   *dbfile.File
	info   dbfile.Info
	newest *record // nil if the last revision has none
	found  bool    // an entry may have made it
	after  []tailEntry
	leases map[int64]bool // those that the log has granted, and not revoked
}

type tailEntry struct {
	index   uint64
	request *pb.InternalRaftRequest
}

// mostTail bounds the memory. The first lost write is enough.
const mostTail = 100

// NewTail needs the file until the Tail is done with.
func NewTail(ctx context.Context, f *dbfile.File) (*Tail, error) {
	t := &Tail{file: f, leases: map[int64]bool{}}
	var err error
	t.info, err = f.Summary()
	if err != nil {
		return nil, err
	}
	err = f.Records(ctx, t.info.Revision, t.info.Revision, true, func(r revision.Record) (bool, error) {
		t.newest = &record{value: r.Value, tombstone: r.Tombstone}
		return false, nil
	})
	return t, err
}

// Add takes the entries that the database includes, in order.
func (t *Tail) Add(index uint64, request []byte) {
	r := &pb.InternalRaftRequest{}
	if t.newest == nil || proto.Unmarshal(request, r) != nil {
		return
	}
	if r.GetLeaseGrant() != nil {
		t.leases[r.GetLeaseGrant().GetID()] = true
	}
	delete(t.leases, r.GetLeaseRevoke().GetID())
	switch {
	case mayWrite(r, t.newest), r.GetLeaseRevoke() != nil && t.newest.tombstone:
		t.found, t.after = true, nil
	case r.GetAuthDisable() != nil, r.GetAlarm() != nil, r.GetLeaseGrant() != nil && t.lacksLease(r):
		t.after = nil // etcd may have refused them
	case t.found && len(t.after) < mostTail && (r.GetLeaseRevoke() != nil || transactionOf(r) != nil):
		t.after = append(t.after, tailEntry{index, r})
	}
}

// lacksLease reports whether an earlier entry has asked for the lease that this one grants.
func (t *Tail) lacksLease(grant *pb.InternalRaftRequest) bool {
	for _, e := range t.after {
		for op := range operations(transactionOf(e.request)) {
			if op.GetRequestPut().GetLease() == grant.GetLeaseGrant().GetID() {
				return true
			}
		}
	}
	return false
}

// Lost returns the first write that the database lacks; its index is 0 if there is none.
func (t *Tail) Lost(ctx context.Context) (index uint64, key []byte, err error) {
	if len(t.after) == 0 || t.info.AuthEnabled || len(t.info.Alarms) > 0 {
		return 0, nil, nil
	}
	log := newSurvey()
	for _, e := range t.after {
		log.add(e.index, e.request)
	}
	h := &history{}
	err = t.file.Current(ctx, t.info.Revision, func(_ []byte, r revision.Record) error {
		current := record{value: r.Value, revision: int64(r.Revision), origin: mainTree}
		kv := current.keyValue()
		if kv.Lease != 0 {
			t.leases[kv.Lease] = true
		}
		if slices.ContainsFunc(t.after, func(e tailEntry) bool { return concerns(e.request, kv) }) {
			h.records = append(h.records, current)
		}
		return nil
	})
	if err != nil {
		return 0, nil, err
	}
	r := newReplay(h, log, 0, false)
	r.counting, r.incomplete = true, false
	for _, e := range t.after {
		o := r.outcomeOf(e.request)
		if len(o.writes) > 0 && !t.mayFail(e.request) {
			return e.index, o.writes[0].key.name, nil
		}
	}
	return 0, nil, nil
}

// concerns reports whether a key can matter to a request, so that the others need no memory.
func concerns(r *pb.InternalRaftRequest, kv revision.KeyValue) bool {
	if r.GetLeaseRevoke() != nil {
		return kv.Lease == r.GetLeaseRevoke().GetID()
	}
	t := transactionOf(r)
	conditions := slices.Clone(t.GetCompare())
	for op := range operations(t) {
		put, deletion := op.GetRequestPut(), op.GetRequestDeleteRange()
		if inRange(kv.Key, put.GetKey(), nil) || inRange(kv.Key, deletion.GetKey(), deletion.GetRangeEnd()) {
			return true
		}
		conditions = append(conditions, op.GetRequestTxn().GetCompare()...)
	}
	return slices.ContainsFunc(conditions, func(c *pb.Compare) bool {
		return inRange(kv.Key, c.GetKey(), c.GetRangeEnd())
	})
}

// mayFail reports whether etcd may have answered with an error, for a lease or a revision that did not exist.
func (t *Tail) mayFail(r *pb.InternalRaftRequest) bool {
	for op := range operations(transactionOf(r)) {
		lease := op.GetRequestPut().GetLease()
		if lease != 0 && !t.leases[lease] || op.GetRequestRange().GetRevision() != 0 {
			return true
		}
	}
	return false
}
