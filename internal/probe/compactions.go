package probe

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coreos/go-semver/semver"
	dto "github.com/prometheus/client_model/go"
)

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
