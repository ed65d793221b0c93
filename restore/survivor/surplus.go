package survivor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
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
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/datadir"
)

// A Surplus is what only a data directory has. Its state is absent if nothing shows such writes, and unread
// if the cluster could not be asked.
type Surplus struct {
	fact.Status
	Dir      string
	Evidence string
	// Dispensable is why the directory may be set aside. That nothing shows a surplus is no such reason.
	Dispensable disk.Reason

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

// FindSurplus compares this machine's etcd, which may be nil, with the cluster of a survey. An etcd that
// answers is compared by [probe.SidesOf].
func FindSurplus(ctx context.Context, m *host.Machine, e *host.Workload, access probe.Access, v *probe.View,
) Surplus {
	none := Surplus{Status: fact.Found(false)}
	if e == nil {
		return none
	}
	id, unknown := m.Whose(e)
	dir, err := e.DataDir()
	// A copy of a directory has the IDs of a member that answers elsewhere.
	isCopy := func(m probe.Member) bool { return m.ID == id.Member && m.Name != e.Member() }
	a := v.ByID(id.Member)
	answers := a != nil && a.ClusterID == id.Cluster &&
		(e.Serves([]string{a.Endpoint}) || !slices.ContainsFunc(a.Members, isCopy))
	if err != nil || answers || unknown != nil && !disk.Exists(datadir.DBPath(m.Path(dir))) {
		return none
	}
	wal, _ := e.WALDir() // if it is unclear, the database is evidence enough
	return SurplusOf(ctx, m.Path(dir), m.Path(cmp.Or(wal, datadir.WALPath(dir))), id, access, v)
}

var errNoQuorum = errors.New("no member with a quorum answers")

// SurplusOf is FindSurplus for a directory whose etcd is stopped. id is zero if its log does not tell. A
// directory of another cluster may prove to be dispensable, but is no sign that this cluster has lost data.
func SurplusOf(ctx context.Context, dir, wal string, id host.Identity, access probe.Access, v *probe.View,
) Surplus {
	speakers := probe.SidesOf(v).Sides[0]
	i := slices.IndexFunc(speakers, func(a *probe.Answer) bool { return a.Quorum })
	// The directory is read first, so that a sound cluster has all of it, even if its etcd still runs.
	had := readStoppedDirectory(ctx, dir, wal)
	found, err := comparison{}, errNoQuorum
	if i >= 0 {
		found, err = had.compare(ctx, access, speakers[i])
	}
	agreed := v.Agreed()
	cluster := agreed.ClusterID
	isStranger := id.Cluster != 0 && cluster != 0 && id.Cluster != cluster
	isListed := slices.ContainsFunc(agreed.Members, func(m probe.Member) bool { return m.ID == id.Member })
	s := Surplus{
		Status: fact.Found(false), Dir: dir, cluster: object.ClusterID(cluster), written: had.written,
		revision: had.revision,
	}
	switch {
	case isStranger && (err != nil || !found.isProven):
	case err != nil:
		s.Status = fact.Failed(err)
	case found.lacking != "":
		s.Status, s.Evidence = fact.Found(true), found.lacking
	case found.isProven, isListed: // raft keeps a member's writes; force-new-cluster would remove it
		s.Dispensable = disk.Contained
	case id.Cluster == 0:
		s.Dispensable = disk.Damaged
	}
	return s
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
	// writes begin with the newest. A deletion has the version 0.
	writes  []*mvccpb.KeyValue
	written time.Time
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
				if r.Tombstone {
					kv.ModRevision = int64(r.Revision)
				}
				if torn == nil && kv.ModRevision == int64(r.Revision) {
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

// A comparison is that of a directory with a member that has a quorum.
type comparison struct {
	// lacking is what only the directory has; "" if nothing shows that.
	lacking string
	// isProven reports that the member has the directory's last put at the same revision, and so its past.
	isProven bool
}

func (d stoppedDirectory) compare(ctx context.Context, access probe.Access, with *probe.Answer,
) (c comparison, _ error) {
	conn, err := probe.DialURL(ctx, access, with.Endpoint, with.MemberID)
	if err != nil {
		return c, err
	}
	defer func() { _ = conn.Close() }()
	conn.Limit = requestTimeout
	keys := pb.NewKVClient(conn)
	_, err = keys.Range(ctx, &pb.RangeRequest{Key: []byte{0}}) // it has caught up afterwards
	if err != nil {
		return c, err
	}
	status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	now := revision.Revision(status.GetHeader().GetRevision())
	switch {
	case err != nil:
	case d.revision > now:
		c.lacking = fmt.Sprintf("at least %d, since it is at revision %d and the cluster at %d", d.revision-now, d.revision, now)
	case d.revision == 0 && d.committed > status.RaftIndex: // weaker, since a restore begins a new log too
		c.lacking = fmt.Sprintf("it has committed %d raft entries, and the cluster only %d", d.committed, status.RaftIndex)
	default:
		c, err = d.compareWrites(ctx, keys, int64(now))
	}
	return c, cmp.Or(err, ctx.Err()) // the end of the time also ends the reading of the directory
}

func (d stoppedDirectory) compareWrites(ctx context.Context, keys pb.KVClient, now int64,
) (c comparison, _ error) {
	read := func(key []byte, at int64) (*mvccpb.KeyValue, error) {
		found, err := keys.Range(ctx, &pb.RangeRequest{Key: key, Revision: at, Serializable: true})
		return append(found.GetKvs(), new(mvccpb.KeyValue))[0], err
	}
	// In a restored cluster, the oldest revision has the state that was restored.
	oldest := int64(sort.Search(int(now), func(before int) bool {
		_, err := read([]byte{0}, int64(before)+1)
		return err == nil
	})) + 1
	isLast, later := true, map[string]bool{}
	for _, write := range d.writes {
		if later[string(write.Key)] {
			continue
		}
		later[string(write.Key)] = true
		then, errThen := read(write.Key, max(oldest, write.ModRevision))
		present, err := read(write.Key, 0)
		if err = cmp.Or(errThen, err); err != nil {
			return comparison{}, err
		}
		// A member that has skipped writes has the same values at other revisions.
		isKept := (present.Version == 0) == (write.Version == 0) && bytes.Equal(present.Value, write.Value)
		switch {
		case !contradicts(then, write, oldest):
		case !isKept:
			const text = "up to %d, such as that to %.128q at revision %d"
			return comparison{lacking: fmt.Sprintf(text, d.revision-1, write.Key, write.ModRevision)}, nil
		case c.lacking == "":
			c.lacking = fmt.Sprintf("possibly, since their histories differ at revision %d", write.ModRevision)
		}
		if isLast && write.Version > 0 {
			c.isProven, isLast = isSameWrite(then, write), false
		}
	}
	c.isProven = c.isProven && c.lacking == ""
	return c, nil
}

func isSameWrite(a, b *mvccpb.KeyValue) bool {
	return a.ModRevision == b.ModRevision && a.CreateRevision == b.CreateRevision &&
		bytes.Equal(a.Value, b.Value)
}

// contradicts reports whether a cluster certainly never had a write. then is its key at the write's revision,
// or at the oldest one if that is later.
func contradicts(then, write *mvccpb.KeyValue, oldest int64) bool {
	isLater := then.Version == 0 || then.CreateRevision > write.ModRevision // it may have been deleted since
	switch {
	case write.Version == 0:
		return !isLater
	case oldest <= write.ModRevision, then.ModRevision == write.ModRevision:
		return !isSameWrite(then, write)
	}
	return !isLater && (then.CreateRevision != write.CreateRevision || then.ModRevision < write.ModRevision)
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
