package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"etcd-steward/internal/probe"
	"etcd-steward/membership/rolling"
)

// A round of empty requests is small beside etcd's limit of 5,000 entries that wait to be applied.
const senders, requestsPerSender = 16, 16

// advanceLog returns when the member has a raft snapshot that is newer than this step.
//
// A starting etcd replays its log from the last such snapshot. Each start of a member with 3.5 leaves a v2
// request there, on which 3.7.0 to 3.7.3 panic. No API asks for a snapshot: etcd takes one every
// snapshot-count entries. So the step fills the log with requests that change nothing.
func (j *job) advanceLog(ctx context.Context) error {
	dir, err := j.etcd.DataDir()
	if err != nil {
		return err
	}
	var mark uint64
	return j.Await(ctx, "waiting for a raft snapshot", rolling.WhileOpen, func() error {
		conn, err := probe.DialURL(ctx, j.access, j.own.Endpoint, uint64(j.own.ID))
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		conn.Limit = max(conn.Limit, requestLimit)
		st, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		if err != nil {
			return err
		}
		if mark == 0 {
			mark = st.GetRaftIndex()
		}
		var newest uint64
		for begun := time.Now(); time.Since(begun) < rolling.SayEvery; {
			if newest, err = newestSnapshot(j.host.Path(dir)); err != nil || newest >= mark {
				return err
			}
			if err := sendEmptyRequests(ctx, pb.NewKVClient(conn)); err != nil {
				return rolling.RefusePermission(err)
			}
		}
		return fmt.Errorf("over %d entries since the last one; snapshot-count sets the interval",
			st.GetRaftIndex()-newest)
	})
}

// newestSnapshot returns the index of the last raft snapshot in a data directory; 0 if there is none.
func newestSnapshot(dataDir string) (newest uint64, err error) {
	files, err := os.ReadDir(filepath.Join(dataDir, "member", "snap"))
	for _, f := range files {
		var term, index uint64
		if _, err := fmt.Sscanf(f.Name(), "%16x-%16x", &term, &index); err == nil &&
			strings.HasSuffix(f.Name(), ".snap") {
			newest = max(newest, index)
		}
	}
	return newest, err
}

// sendEmptyRequests deletes a key that does not exist. That passes through raft, and makes no revision.
func sendEmptyRequests(ctx context.Context, kv pb.KVClient) error {
	var all errgroup.Group
	for range senders {
		all.Go(func() (err error) {
			for i := 0; i < requestsPerSender && err == nil; i++ {
				_, err = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("/steward/upgrade/none")})
			}
			return err
		})
	}
	return all.Wait()
}
