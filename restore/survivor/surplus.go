package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
)

// A Surplus is what only a data directory has. Its state is absent if nothing shows such writes, and unread
// if the cluster could not be asked.
type Surplus struct {
	fact.Status
	Dir      string
	Evidence string

	cluster  object.ClusterID
	written  time.Time // when etcd last changed the directory's database
	revision revision.Revision
}

func (s Surplus) String() string {
	if s.IsUnread() {
		return fmt.Sprintf("%s may have writes that the running cluster lacks, and could not be compared: %s", s.Dir,
			s.Reason())
	}
	return fmt.Sprintf("%s has writes that the running cluster lacks: %s", s.Dir, s.Evidence)
}

// Save returns the command that keeps the writes.
func (s Surplus) Save() hint.Text {
	return hint.F("save them first: {steward restore survivor --from %s --to survivor.db}", s.Dir)
}

// FindSurplus compares this machine's etcd, which may be nil, with the cluster of a survey. Only a directory
// with that cluster's ID can prove a loss. An etcd that answers is compared by [probe.SidesOf].
func FindSurplus(ctx context.Context, m *host.Machine, e *host.Workload, access probe.Access, v *probe.View,
) Surplus {
	none := Surplus{Status: fact.Found(false)}
	if e == nil {
		return none
	}
	id, unknown := m.Whose(e)
	dir, err := e.DataDir()
	switch {
	case unknown != nil, err != nil: // no cluster can be compared with such a directory
		return none
	case len(v.Answering()) == 0:
		return Surplus{Dir: m.Path(dir), Status: fact.Failed(errNoQuorum)}
	case id.Cluster != v.Agreed().ClusterID, v.ByID(id.Member) != nil:
		return none
	}
	wal, _ := e.WALDir() // Whose has read it
	return SurplusOf(ctx, m.Path(dir), m.Path(cmp.Or(wal, datadir.WALPath(dir))), access, v)
}

var errNoQuorum = errors.New("no member with a quorum answers")

// SurplusOf is FindSurplus for a directory that is known to be of the surveyed cluster, and whose etcd is
// stopped.
func SurplusOf(ctx context.Context, dir, wal string, access probe.Access, v *probe.View) Surplus {
	speakers := probe.SidesOf(v).Sides[0]
	i := slices.IndexFunc(speakers, func(a *probe.Answer) bool { return a.Quorum })
	if i < 0 {
		return Surplus{Dir: dir, Status: fact.Failed(errNoQuorum)}
	}
	// The directory is read first, so that a sound cluster has all of it, even if its etcd still runs.
	had := readStoppedDirectory(ctx, dir, wal)
	conn, err := probe.DialURL(ctx, access, speakers[i].Endpoint, speakers[i].MemberID)
	if err != nil {
		return Surplus{Dir: dir, Status: fact.Failed(err)}
	}
	defer func() { _ = conn.Close() }()
	conn.Limit = requestTimeout
	evidence, err := had.exceeds(ctx, conn)
	if err != nil {
		return Surplus{Dir: dir, Status: fact.Failed(err)}
	}
	return Surplus{
		Status: fact.Found(evidence != ""), Dir: dir, Evidence: evidence,
		cluster: object.ClusterID(speakers[i].ClusterID), written: had.written, revision: had.revision,
	}
}

const (
	requestTimeout = 5 * time.Second
	// sampled is how many of the oldest and of the newest writes are looked for in the cluster.
	sampled = 16
)

// A stoppedDirectory is what could be read of one. The rest is zero.
type stoppedDirectory struct {
	committed uint64
	revision  revision.Revision
	writes    []*mvccpb.KeyValue
	written   time.Time
}

func readStoppedDirectory(ctx context.Context, dir, wal string) (d stoppedDirectory) {
	d.committed = Committed(wal)
	info, err := os.Stat(datadir.DBPath(dir))
	if err == nil {
		d.written = info.ModTime()
	}
	// The log is evidence enough if the database is damaged or in use.
	_ = dbfile.Read(datadir.DBPath(dir), func(f *dbfile.File) (err error) {
		d.revision, _, err = f.Revisions()
		for _, backwards := range []bool{true, false} {
			enough := len(d.writes) + sampled
			sample := func(r revision.Record) (bool, error) {
				kv := new(mvccpb.KeyValue)
				torn := proto.Unmarshal(r.Value, kv)
				if torn == nil && !r.Tombstone && kv.ModRevision == int64(r.Revision) {
					d.writes = append(d.writes, kv)
				}
				return len(d.writes) < enough, nil
			}
			err = errors.Join(err, f.Records(ctx, 1, d.revision, backwards, sample))
		}
		return err
	})
	return d
}

// exceeds returns what the directory has and a member with a quorum lacks; "" if nothing shows that.
func (d stoppedDirectory) exceeds(ctx context.Context, conn *probe.Conn) (string, error) {
	keys := pb.NewKVClient(conn)
	_, err := keys.Range(ctx, &pb.RangeRequest{Key: []byte{0}}) // it has caught up afterwards
	if err != nil {
		return "", err
	}
	status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	now := revision.Revision(status.GetHeader().GetRevision())
	switch {
	case err != nil:
		return "", err
	case d.revision > now:
		return fmt.Sprintf("at least %d, since it is at revision %d and the cluster at %d", d.revision-now, d.revision, now), nil
	case d.revision == 0 && d.committed > status.RaftIndex: // weaker, since a restore begins a new log too
		return fmt.Sprintf("it has committed %d raft entries, and the cluster only %d", d.committed, status.RaftIndex), nil
	}
	for _, kv := range d.writes {
		isLacking, err := clusterLacks(ctx, keys, kv)
		if isLacking || err != nil {
			return fmt.Sprintf("up to %d, such as that to %.128q at revision %d", d.revision-1, kv.Key, kv.ModRevision), err
		}
	}
	return "", ctx.Err() // the end of the time also ends the reading of the directory
}

// clusterLacks reports whether a cluster certainly never had a write. It may have outgrown its revision
// since.
func clusterLacks(ctx context.Context, keys pb.KVClient, write *mvccpb.KeyValue) (bool, error) {
	then, err := keys.Range(ctx, &pb.RangeRequest{
		Key: write.Key, Revision: write.ModRevision, KeysOnly: true,
	})
	if err == nil {
		return len(then.Kvs) == 0 || then.Kvs[0].ModRevision != write.ModRevision, nil
	}
	now, err := keys.Range(ctx, &pb.RangeRequest{Key: write.Key, KeysOnly: true})
	if err != nil || len(now.Kvs) == 0 || now.Kvs[0].CreateRevision > write.ModRevision {
		return false, err // it may have been deleted since
	}
	kv := now.Kvs[0]
	return kv.CreateRevision != write.CreateRevision || kv.ModRevision < write.ModRevision, nil
}

// IsExplained reports whether a person has restored or accepted the cluster since the directory was in use.
func (s Surplus) IsExplained(ctx context.Context, open func(context.Context) (*repo.Repo, error)) bool {
	r, err := open(ctx)
	if err != nil {
		return false
	}
	inv, err := timeline.InventoryOfBackups(ctx, r)
	if err != nil {
		return false
	}
	h, err := inv.WholeHistory(ctx)
	return err == nil && h.DecidedAfter(s.cluster, s.revision, s.written)
}
