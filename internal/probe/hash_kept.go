package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/coreos/go-semver/semver"
	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/wait"
)

// A compaction hashes the keys at its revision, and all changes since the compaction before. Since 3.5.5, a
// member keeps the last ten of these hashes until it restarts (server/v3 storage/mvcc/hash.go, HashByRev).
//
// Asking for a past compaction is always harmless: a member without the hash refuses the revision. But etcd
// names only the newest compaction, and a member without that hash computes one. So the newest is asked for
// only if no past one serves, and only of members whose metrics show that they have finished it.

// compareKept gives a cluster's voters their hashes of one compaction: the first that shows a difference, or
// else the one that most have.
func (l *looker) compareKept(ctx context.Context, voters []*asked) {
	best, most := make([]*Hash, len(voters)), 0
	conclusive := func() bool {
		n, differ := 0, !sameHashes(voters)
		for _, s := range voters {
			if s.Hash != nil {
				n++
			}
		}
		for i, s := range voters {
			if n > most || differ {
				best[i] = s.Hash
			}
			s.Hash = nil
		}
		most = max(most, n)
		return differ || n == len(voters)
	}
	past := l.options.Compaction
	if past == 0 {
		past = voters[0].kubernetesCompaction(ctx)
	}
	if readPast(ctx, voters, past); !conclusive() {
		if before := l.readNewest(ctx, voters); !conclusive() && before != past {
			readPast(ctx, voters, before)
			conclusive()
		}
	}
	for i, s := range voters {
		if s.Hash = best[i]; s.Hash != nil {
			s.HashErr = nil
		} else {
			s.HashErr = cmp.Or(s.HashErr, errNotKept)
		}
	}
}

// readCompactKey returns the revision in the key where Kubernetes' API servers announce each compaction. It
// reads the key as it was at a revision, or as it is for 0.
func (s *asked) readCompactKey(ctx context.Context, at int64) (announced int64, err error) {
	err = s.withUser(ctx, func(ctx context.Context) error {
		r, err := pb.NewKVClient(s.conn).Range(ctx,
			&pb.RangeRequest{Key: []byte("compact_rev_key"), Revision: at, Serializable: true})
		if len(r.GetKvs()) > 0 {
			announced, _ = strconv.ParseInt(string(r.GetKvs()[0].GetValue()), 10, 64)
		}
		return err
	})
	return announced, err
}

// kubernetesCompaction returns the last but one compaction of Kubernetes, or 0. Each is at a revision at
// which the one before was announced (k8s.io/apiserver pkg/storage/etcd3/compact.go).
func (s *asked) kubernetesCompaction(ctx context.Context) (past int64) {
	if newest, _ := s.readCompactKey(ctx, 0); newest > 0 {
		past, _ = s.readCompactKey(ctx, newest)
	}
	return past
}

// readPast asks for the hashes of a past compaction, if at is positive.
func readPast(ctx context.Context, voters []*asked, at int64) {
	inTurn(ctx, voters, func(s *asked) {
		if at <= 0 || s.mayKeepWrongHash() {
			return
		}
		// A member that can still read the revision would compute its hash.
		if _, err := s.readCompactKey(ctx, at); errors.Is(err, rpctypes.ErrCompacted) {
			s.noteRefusal(ctx, s.hashAt(ctx, at))
		}
	})
}

// readNewest asks for the hashes of the newest compaction, and returns the compaction before it, which they
// name.
func (l *looker) readNewest(ctx context.Context, voters []*asked) (before int64) {
	var at int64
	var pause time.Duration
	for _, s := range voters {
		if s.HashErr = s.doubtNewest(); s.HashErr == nil {
			at, pause = max(at, s.Metrics.Compacted), max(pause, s.Metrics.indexTime())
		}
	}
	if at == 0 || at == l.options.Unkept {
		return 0
	}
	deadline, _ := ctx.Deadline()
	waited := pause < time.Until(deadline)-repeatWithin && wait.Sleep(ctx, pause) == nil
	for _, s := range voters {
		switch {
		case s.HashErr != nil:
		case !waited || !s.isDoneWith(ctx, at):
			s.HashErr = ErrCompacting
		default:
			s.HashErr = s.hashAt(ctx, at)
			s.noteRefusal(ctx, s.HashErr)
			// No metric shows that a compaction was requested during another. Spare the other members.
			if s.Hash != nil && s.Hash.Compact >= at {
				s.Hash, s.HashErr, l.unkept = nil, errComputed, at
				return before
			}
		}
		if s.Hash != nil {
			before = s.Hash.Compact
		}
	}
	return before
}

// indexTime returns how long to wait for a compaction that has just been requested to count as begun. Unless
// a request is unaccounted for, there can be one only if the member has also resumed one, which is rare.
func (m *Metrics) indexTime() time.Duration {
	d := hashPause + time.Duration(m.Keys)*time.Microsecond
	if m.Compactions.Requested > m.Compactions.Finished {
		return d
	}
	return min(d, time.Second)
}

// isDoneWith reads the metrics again, and reports whether the member's newest compaction is still this one
// and nothing has begun. One page does not show that, since its values are not of one instant.
func (s *asked) isDoneWith(ctx context.Context, at int64) bool {
	m := s.metricsNow(ctx)
	return m != nil && m.Compacted == at && s.Metrics.Compacted == at &&
		m.Compactions == s.Metrics.Compactions
}

// dateHashes sets HashedAt. Kept hashes are no newer than the last compaction of their members.
func (v *View) dateHashes() {
	times := []time.Time{v.At}
	for _, a := range v.Answers {
		if v.Kept && a.Hash != nil && a.Metrics != nil && !a.Metrics.Compactions.Last.IsZero() {
			times = append(times, a.Metrics.Compactions.Last.Add(-a.Clock.Truncate(time.Second)))
		}
	}
	v.HashedAt = slices.MinFunc(times, time.Time.Compare)
}

// Compared returns the number of voters whose hashes cover the same revisions, and the last of these.
func (v *View) Compared() (voters int, revision int64) {
	n, agreed := map[[2]int64]int{}, v.Agreed()
	for _, m := range agreed.Members {
		a := v.ByID(m.ID)
		if m.Learner || m.Name == "" || a == nil || a.ClusterID != agreed.ClusterID || a.Hash == nil {
			continue
		}
		covers := [2]int64{a.Hash.Revision, a.Hash.Compact}
		if n[covers]++; n[covers] > voters {
			voters, revision = n[covers], a.Hash.Revision
		}
	}
	return voters, revision
}

// Compactions is what a member's metrics say about its compactions since it started.
type Compactions struct {
	// Requested includes requests for a revision that was compacted already. It lacks a compaction that the
	// member resumed when it started. Begun counts those that are done with the index in memory.
	Requested, Begun, Finished uint64
	Took                       time.Duration // all finished ones together
	Last                       time.Time     // when the last one finished, by the member's clock
	// Replaced reports that the leader has sent the member a database, which may have been compacted further.
	Replaced bool
}

const (
	metricRequests = "etcd_server_apply_duration_seconds"
	metricBegun    = "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds"
	metricFinished = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds"
	metricLast     = "etcd_debugging_mvcc_db_compaction_last"
	metricReceived = "etcd_snap_db_save_total_duration_seconds"
)

// compactionMetrics are the lines of those families that are parsed. Without its type, each part of a
// histogram is a family of its own.
var compactionMetrics = []string{
	metricRequests + `_count{op="Compaction",success="true"`, metricBegun + "_count",
	metricFinished + "_count", metricFinished + "_sum", metricLast, metricReceived + "_count",
}

func compactionsOf(families map[string]*dto.MetricFamily) Compactions {
	value := func(name string) uint64 { return uint64(max(valueOf(families[name]), 0)) }
	c := Compactions{
		Requested: value(metricRequests + "_count"), Begun: value(metricBegun + "_count"),
		Finished: value(metricFinished + "_count"), Replaced: value(metricReceived+"_count") > 0,
		Took: time.Duration(value(metricFinished+"_sum")) * time.Millisecond,
	}
	if at := value(metricLast); at > 0 {
		c.Last = time.Unix(int64(at), 0)
	}
	return c
}

// ErrCompacting is the HashErr of a member that may have a hash once its compaction has finished.
var ErrCompacting = errors.New("a compaction may still be running")

var (
	errNotKept  = errors.New("no hash kept of the compaction")
	errComputed = errors.New("no hash kept of the last compaction, which overlapped another")
)

// keptMax is how many hashes a member keeps.
const keptMax = 10

func (a *Answer) olderThan(minor, patch int64) bool {
	v, err := semver.NewVersion(a.Version)
	return err != nil || v.LessThan(semver.Version{Major: 3, Minor: minor, Patch: patch})
}

// mayKeepWrongHash reports whether one of the member's hashes may be of a resumed compaction. Early releases
// of 3.5 keep it, although it lacks the records that were removed before the interruption (etcd#15919).
func (a *Answer) mayKeepWrongHash() bool {
	m := a.Metrics
	return a.olderThan(6, 0) &&
		(m == nil || m.Compactions.Begun > m.Compactions.Requested && m.Compactions.Finished <= keptMax)
}

// doubtNewest returns why the member may not have the hash of its newest compaction; nil if it should.
func (a *Answer) doubtNewest() error {
	switch m := a.Metrics; {
	case a.olderThan(5, 5):
		return fmt.Errorf("etcd %s keeps no hashes", a.Version)
	case m == nil || a.Proxy:
		return errors.New("its metrics cannot be read")
	case m.Compacted == 0:
		return errors.New("never compacted")
	case m.Compactions.Requested == 0:
		return errors.New("not compacted since its start")
	}
	switch c := a.Metrics.Compactions; {
	case c.Finished == 0 || c.Begun != c.Finished:
		return ErrCompacting
	case c.Replaced:
		return errors.New("has received its database from the leader")
	case c.Finished > 1 && c.Took > c.Last.Add(time.Second).Sub(a.Metrics.Started)/2:
		return errors.New("compacts most of the time, so its compactions may overlap")
	}
	return nil
}

// A new hash takes a pass over the index and one over the database. The times are those of a slow machine.
const (
	quickHash     = 50 * time.Millisecond
	hashPerByte   = time.Nanosecond
	hashPerKey    = 400 * time.Nanosecond
	smallestEntry = 100 // bytes, assumed if the number of keys is unknown
)

// HashesQuickly reports whether a new hash would delay the member's writes by about 50 ms at most.
func (a *Answer) HashesQuickly() bool {
	keys := a.DBInUse / smallestEntry
	if a.Metrics != nil {
		keys = a.Metrics.Keys
	}
	return float64(a.DBInUse)*float64(hashPerByte)+float64(keys)*float64(hashPerKey) <= float64(quickHash)
}

func (l *looker) hasLargeVoter() bool {
	return slices.ContainsFunc(l.all,
		func(s *asked) bool { return s.Err == nil && !s.Learner && !s.HashesQuickly() })
}
