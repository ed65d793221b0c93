package checkup

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
)

const (
	// dropShown is how long a drop is reported after the first snapshot without the keys.
	dropShown = 24 * time.Hour
	// A member's writes wait while it counts its keys. So it counts only in a tiny database, or to locate a
	// drop from at most countedMax keys.
	tinyDatabase = 4 << 20
	countedMax   = 100_000
	countLimit   = time.Second // for all counts together
)

// readDrop compares the numbers of keys in the recent snapshots of the newest backup's timeline.
func (r reader) readDrop() {
	if r.Newest == nil {
		return
	}
	for _, row := range r.Listing.Backups {
		if row.Timeline != r.Newest.Timeline || !row.Good() || !r.repo.Trust().Decides(row.Signed) {
			continue
		}
		r.counts = append(r.counts, KeyCount{Revision: row.Revision, Keys: row.Keys})
		if r.Backup.Read.Sub(row.Time) > dropShown {
			break
		}
	}
	r.setDrop(KeyDropAmong(r.counts))
}

// countLive finds a drop since the last snapshot, and its exact revision while a member still has that.
func (f *Facts) countLive(ctx context.Context, a probe.Access, v *probe.View) {
	member := f.memberToCount(v)
	if member == nil {
		return
	}
	now := KeyCount{Revision: object.Revision(member.Revision), Keys: member.Metrics.Keys}
	d := KeyDropAmong(append([]KeyCount{now}, f.counts...))
	if now.Keys > 0 { // a missing metric is 0, too
		f.setDrop(d)
	}
	if member.DBInUse > tinyDatabase && (d == nil || d.Before.Keys > countedMax) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, countLimit)
	defer cancel()
	conn, err := probe.Dial(ctx, a, v, member.MemberID)
	if err != nil {
		return // the other counts stand
	}
	defer func() { _ = conn.Close() }()
	live := KeyCounter{Compacted: object.Revision(member.Metrics.Compacted), Revision: now.Revision}
	answered := false
	live.Count = func(rev object.Revision) (int64, bool) {
		all, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{
			Key: []byte{0}, RangeEnd: []byte{0}, Revision: int64(rev), CountOnly: true, Serializable: true,
		})
		answered = answered || err == nil
		return all.GetCount(), err == nil
	}
	d = live.Search(f.counts)
	if answered {
		f.setDrop(d)
	}
}

// memberToCount prefers a follower. It returns nil unless a member continues the newest backup.
func (f *Facts) memberToCount(v *probe.View) (chosen *probe.Answer) {
	if v == nil || f.Newest == nil || len(f.Backup.Breaks) > 0 {
		return nil
	}
	for _, a := range v.Answering() {
		ours := a.Quorum && object.ClusterID(a.ClusterID) == f.Newest.Timeline.Cluster
		if ours && a.Metrics != nil && (chosen == nil || a.MemberID != a.Leader) {
			chosen = a
		}
	}
	return chosen
}

func (f *Facts) setDrop(d *KeyDrop) {
	f.Backup.Drop = nil
	if d != nil {
		f.Backup.Drop = &health.KeyDrop{
			Timeline: f.Newest.Timeline.String(), Revision: int64(d.Before.Revision),
			Keys: d.Before.Keys, Left: d.Left,
		}
	}
}
