package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/datadir"
)

// A memoryFault is the error for a mapped page that the kernel cannot provide. It says nothing about the
// page's content: a full tmpfs cannot even map a hole of a sparse file.
type memoryFault interface {
	error
	Addr() uintptr
}

var errUnmapped = errors.New("a page cannot be read: the file system is full, or its disk fails")

// Glance checks what etcd's start depends on: the database's pages and records, the log's checksums, and that
// the two fit each other. Unlike [Examine], it compares no values and salvages nothing, so it is quick enough
// for every start. Of Info it sets only Revision. An error means that the directory could not be checked.
func Glance(ctx context.Context, s Source) (*Directory, error) {
	d := &Directory{Path: s.Path, files: findFiles(s.Path, s.WALDir)}
	var log raftLog
	var logErr error
	readOwnLog := sync.OnceFunc(func() { log, logErr = readLog(d.wal, d.Applied.Index, Position{}) })
	err := dbfile.Read(d.db, func(f *dbfile.File) error {
		raft, err := f.Raft()
		if err != nil {
			return err
		}
		d.Applied, d.Members = Position{raft.Term, raft.Index}, raft.Members
		go readOwnLog()
		d.Info.Revision, _, err = f.Revisions()
		if err != nil {
			return err
		}
		return checkRecords(ctx, f)
	})
	readOwnLog()
	_, isUnmapped := errors.AsType[memoryFault](err)
	switch {
	case isUnmapped:
		return nil, &fs.PathError{Op: "map", Path: d.db, Err: errUnmapped}
	case errors.Is(err, dbfile.ErrDamaged), errors.Is(err, fs.ErrNotExist):
		d.Damage = err.Error()
	case err != nil:
		return nil, err
	}
	_, isUnread := errors.AsType[*fs.PathError](logErr)
	if isUnread && !errors.Is(logErr, fs.ErrNotExist) {
		return nil, logErr
	}
	d.judgeLog(&log, logErr)
	return d, nil
}

func checkRecords(ctx context.Context, f *dbfile.File) error {
	var malformed error
	err := f.CheckRecords(ctx, func(r revision.Record) {
		_, err := revision.ParseKeyValue(r.Value)
		if err != nil && malformed == nil {
			malformed = fmt.Errorf("%w: revision %d: %w", dbfile.ErrDamaged, r.Revision, err)
		}
	})
	return errors.Join(err, malformed)
}

// judgeLog is the part of [Glance] that follows from the log.
func (d *Directory) judgeLog(log *raftLog, unreadable error) {
	d.Cluster, d.Member = object.ClusterID(log.cluster), datadir.MemberID(log.member)
	d.Last = log.last
	d.hasWrites = log.v2.v3 || log.v2.keys
	d.findV2Keys(log.v2)
	d.Commit = max(log.commit, d.Applied.Index)
	segments, _ := filepath.Glob(filepath.Join(d.wal, "*.wal")) // a name that is no pattern has none
	switch {
	case unreadable != nil && len(segments) == 0:
		d.Flaw = "it has no write-ahead log"
	case unreadable != nil:
		d.LogDamage = unreadable.Error()
	case log.last.Index < d.Applied.Index:
		d.Flaw = fmt.Sprintf("its write-ahead log ends at index %d, before the database (%d)", log.last.Index,
			d.Applied.Index)
	case d.Damage == "":
		d.Obstacle = d.findObstacle(log, d.newestSnapshot(log))
	}
}

// LogHasWrites reports whether [Glance] has seen a client's write in the log.
func (d *Directory) LogHasWrites() bool { return d.hasWrites }

// BeganAloneWith reports whether a write-ahead log is that of a cluster which began empty, added no member or
// user, and has itself accepted only writes that are expected, in the order of the log. etcd may be running
// on it.
//
// kubeadm's first member gets its former IDs again. If the others' log is young, their leader then appends
// its entries to the wrong ones. Those are the others' too, and do not count.
func BeganAloneWith(walDir string, isExpected func(key string, value []byte) bool) bool {
	errOther, errAbsorbed := errors.New("it has another past"), errors.New("it has got the others' members")
	var log raftLog
	last := uint64(0)
	log.visit = func(e *raftpb.Entry) error {
		isOwn := log.vote == log.member || log.term <= 1 || e.GetTerm() > log.term
		isGap := e.GetIndex() > last+1 // the log was cut, or a leader has replaced the database
		last = e.GetIndex()
		changesMembers := e.GetType() != raftpb.EntryNormal
		isFounding := isOwn && adds(e, log.member)
		switch {
		case isGap, last == 1 && !isFounding, last > 1 && isOwn && changesMembers:
			return errOther
		case changesMembers && !isOwn:
			return errAbsorbed
		case changesMembers, !isOwn, asksOnly(e.GetData(), isExpected):
			return nil
		}
		return errOther
	}
	err := log.read(walDir)
	// A restore puts a raft snapshot directly after the entries that name the members.
	isRestored := slices.ContainsFunc(log.snapshots, func(at Position) bool { return at.Index == 1 })
	return (err == nil || errors.Is(err, errAbsorbed)) && last > 0 && !isRestored
}

// HasOnly is [BeganAloneWith] for any number of founders. Members that have begun anew and found no quorum
// have no write at all.
func HasOnly(walDir string, isExpected func(key string, value []byte) bool) bool {
	var log raftLog
	last := uint64(0)
	log.visit = func(e *raftpb.Entry) error {
		isWrite := e.GetType() == raftpb.EntryNormal && !asksOnly(e.GetData(), isExpected)
		if e.GetIndex() > last+1 || isWrite {
			return errors.New("it has another past")
		}
		last = e.GetIndex()
		return nil
	}
	_, isFounder := FirstRequest(walDir)
	return isFounder && log.read(walDir) == nil
}

// ExplainsFewerMembers reports whether a write-ahead log shows why its cluster can have lost members: one was
// removed, as force-new-cluster does too, or the member list came with a restore or with a leader's snapshot.
// A cluster that has begun anew shows none of these. etcd may be running on the log.
func ExplainsFewerMembers(walDir string) bool {
	errShown := errors.New("the log shows it")
	var log raftLog
	var last, founders uint64
	log.visit = func(e *raftpb.Entry) error {
		var change raftpb.ConfChange
		isChange := e.GetType() == raftpb.EntryConfChange && proto.Unmarshal(e.GetData(), &change) == nil
		isSkipped := e.GetIndex() > max(last+1, log.named) // a purged log begins where its name says
		if isSkipped || (isChange && change.GetType() == raftpb.ConfChangeRemoveNode) {
			return errShown
		}
		last = e.GetIndex()
		if isChange && last == founders+1 {
			founders = last
		}
		return nil
	}
	err := log.read(walDir)
	isRestore := func(at Position) bool { return at.Index > 0 && at.Index == founders }
	return errors.Is(err, errShown) || slices.ContainsFunc(log.snapshots, isRestore)
}

// adds is false for the first entry of a member that has joined, which names the founder.
func adds(e *raftpb.Entry, member uint64) bool {
	var change raftpb.ConfChange
	err := proto.Unmarshal(e.GetData(), &change)
	return err == nil && e.GetType() == raftpb.EntryConfChange && change.GetNodeId() == member
}

func asksOnly(request []byte, isExpected func(key string, value []byte) bool) bool {
	var r pb.InternalRaftRequest
	err := proto.Unmarshal(request, &r)
	if err != nil { // etcd 3.5 also logs its own attributes, in the format of the v2 API
		return true
	}
	if r.GetAuthUserAdd() != nil || r.GetAuthRoleAdd() != nil {
		return false
	}
	return putsOnly(r.GetPut(), r.GetTxn(), isExpected)
}

// putsOnly accepts nil for both requests.
func putsOnly(put *pb.PutRequest, txn *pb.TxnRequest, isExpected func(key string, value []byte) bool) bool {
	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		if !putsOnly(op.GetRequestPut(), op.GetRequestTxn(), isExpected) {
			return false
		}
	}
	return put == nil || isExpected(string(put.GetKey()), put.GetValue())
}

// FirstRequest reports whether a write-ahead log is that of a member which has founded an empty cluster, and
// returns the ID of that cluster's first request; 0 if it has had none. Every copy of the log has the same
// ID. The result is false for a member that was restored or has joined, and once etcd has purged the log's
// first segment. etcd may be running on the log, of which only the beginning is read.
func FirstRequest(walDir string) (id uint64, isFounder bool) {
	errDone := errors.New("the founding is over")
	var log raftLog
	var founders uint64
	log.visit = func(e *raftpb.Entry) error {
		// Each founder writes the same entries in term 1, and the first election ends that term.
		if e.GetTerm() == 1 && e.GetIndex() == founders+1 {
			founders++
			isFounder = isFounder || adds(e, log.member)
			return nil
		}
		if e.GetType() == raftpb.EntryNormal {
			id = requestID(e.GetData())
		}
		if id != 0 || !isFounder {
			return errDone
		}
		return nil
	}
	_ = log.read(walDir) // an error before the founding leaves isFounder false, and a later one is harmless
	// A restore puts a raft snapshot directly after the entries that name the members.
	isRestore := func(at Position) bool { return at.Index == founders }
	if !isFounder || slices.ContainsFunc(log.snapshots, isRestore) {
		return 0, false
	}
	return id, true
}

// requestID returns 0 for an entry without a request.
func requestID(data []byte) uint64 {
	// Up to etcd 3.5, members announce themselves in the format of the v2 API, which begins with the ID.
	field, kind, n := protowire.ConsumeTag(data)
	if n > 0 && field == 1 && kind == protowire.VarintType {
		id, _ := protowire.ConsumeVarint(data[n:])
		if id != 0 {
			return id
		}
	}
	var r pb.InternalRaftRequest
	if proto.Unmarshal(data, &r) != nil {
		return 0
	}
	return cmp.Or(r.GetID(), r.GetHeader().GetID())
}
