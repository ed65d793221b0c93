package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/address"
	"etcd-steward/internal/probe"
)

// wellView returns a view of three healthy members, of which the first one leads.
func wellView(at time.Time) *probe.View {
	v := &probe.View{At: at}
	var members []probe.Member
	for i := range 3 {
		members = append(members, probe.Member{
			ID: uint64(i + 1), Name: fmt.Sprint("m", i+1),
			ClientURLs: []string{fmt.Sprintf("http://10.0.0.%d:2379", i+1)},
		})
	}
	for i := range 3 {
		v.Answers = append(v.Answers, probe.Answer{
			Endpoint: members[i].ClientURLs[0], ClusterID: 7, MemberID: uint64(i + 1), Version: "3.6.16",
			Leader: 1, Term: 2, Index: 1000, Applied: 1000,
			Revision: 50, DBSize: 1 << 20, DBInUse: 1 << 20, Quota: 1 << 30, Quorum: true, Members: members,
		})
	}
	return v
}

// fullView returns a view with values for every metric.
func fullView(t *testing.T, at time.Time) (*probe.View, []health.Finding, []health.Certificate) {
	t.Helper()
	v := wellView(at)
	for i := range v.Answers {
		v.Answers[i].Members[2].Learner = true
	}
	hashes(v, 2)
	v.Answers[0].ClockKnown, v.Answers[1].Version = true, "3.6.\xff"
	ca := lab.NewCA(t)
	certificates := health.OfFiles(ca.File)
	return v, []health.Finding{{Kind: "fault-tolerance", Severity: health.Warning}}, certificates
}

// hashes gives the first n members equal hashes.
func hashes(v *probe.View, n int) *probe.View {
	v.Hashed = true
	for i := range n {
		v.Answers[i].Hash = &probe.Hash{Revision: 50, Compact: 40, Sum: 7}
	}
	return v
}

// lines are logged lines.
type lines struct{ bytes.Buffer }

func (l *lines) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(&l.Buffer,
		&slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}}))
}

// TestWhoCompares checks that of three daemons, the one beside the leader compares at every interval and the
// others rarely, and that a daemon that does not know the leader's host compares too.
func TestWhoCompares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for host, want := range map[string]int{"10.0.0.1": 12, "10.0.0.2": 3, "elsewhere": 12} {
			n := 0
			w := &watcher{
				state: newHealthState(), interval: 30 * time.Second, compare: 5 * time.Minute,
				certificates: func() []health.Certificate { return nil },
				here:         func(url string) bool { return strings.Contains(url, "//"+host+":") },
				survey: func(_ context.Context, o probe.Options) (*probe.View, error) {
					v := wellView(time.Now())
					if v.Hashed = o.Hash; o.Hash {
						n++
					}
					return v, nil
				},
			}
			for range 120 { // an hour
				w.surveyOnce(t.Context(), slog.New(slog.DiscardHandler))
				time.Sleep(30 * time.Second)
			}
			if n < want-1 || n > want+1 {
				t.Errorf("on %s: %d comparisons in an hour, want about %d", host, n, want)
			}
		}
	})
}

// TestHealthCutOff checks that a survey interrupted by the daemon's stop is not recorded, and that a failed
// one is logged.
func TestHealthCutOff(t *testing.T) {
	l := &lines{}
	ctx, cancel := context.WithCancel(t.Context())
	w := &watcher{
		state: newHealthState(), certificates: func() []health.Certificate { return nil },
		here: address.IsHere,
		survey: func(context.Context, probe.Options) (*probe.View, error) {
			cancel()
			return &probe.View{At: time.Now()}, nil
		},
	}
	w.surveyOnce(ctx, l.logger())
	if w.state.lastView() != nil || l.Len() > 0 {
		t.Errorf("recorded: %+v, %s", w.state.lastView(), l.String())
	}
	w.survey = func(context.Context, probe.Options) (*probe.View, error) {
		return nil,
			errors.New("no such thing")
	}
	w.surveyOnce(t.Context(), l.logger())
	if !strings.Contains(l.String(), "no such thing") {
		t.Errorf("not logged: %s", l.String())
	}
}

// TestDivergenceIsFound changes one member's data on disk. etcd itself does not notice; the daemon does, at
// its first comparison.
func TestDivergenceIsFound(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	lc := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	cli := lc.Client(t)
	for i := range 20 {
		if _, err := cli.Put(t.Context(), fmt.Sprint("k", i), "value"); err != nil {
			t.Fatal(err)
		}
	}
	const interval = time.Second
	c := &cluster{
		name: "main", cfg: &config.Cluster{}, log: slog.New(slog.DiscardHandler), pulse: newPulse(),
		state: newState().cluster("main"),
	}
	c.cfg.Health = config.Health{
		Enabled: true, Interval: config.Duration(interval),
		Compare: config.Duration(interval),
	}
	c.members = probe.Access{Endpoints: lc.Endpoints()[:1]}
	c.health = c.state.keepHealth(true)
	loop, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); c.watch(loop) }()
	defer func() { stop(); <-ended }()
	differs := func() *hashing {
		c.health.mu.Lock()
		defer c.health.mu.Unlock()
		return c.health.hashed
	}
	lab.Eventually(t, 20*time.Second, "the data are compared, and equal", func() error {
		if h := differs(); h == nil || !h.equal {
			return fmt.Errorf("%+v", h)
		}
		return nil
	})
	odd := (lc.Leader(t) + 1) % 3
	lc.Stop(odd)
	falsify(t, lc.DataDir(odd))
	lc.Restart(t, odd)
	lc.WaitHealthy(t, odd)
	back := time.Now()
	lab.Eventually(t, 30*time.Second, "the difference is found", func() error {
		if h := differs(); h == nil || h.equal {
			return errors.New("not found")
		}
		return nil
	})
	if took := time.Since(back); took > lab.Busy(2*interval+5*time.Second) {
		t.Errorf("found after %v", took)
	}
	c.health.mu.Lock()
	i := slices.IndexFunc(c.health.found, func(f since) bool { return f.Kind == health.Divergence })
	c.health.mu.Unlock()
	if i < 0 {
		t.Fatal("no such finding")
	}
}

// falsify changes one value in a database, but none of its revisions.
func falsify(t *testing.T, dataDir string) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dataDir, "member", "snap", "db"), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		keys := tx.Bucket([]byte("key"))
		k, v := keys.Cursor().Last()
		v = bytes.Replace(v, []byte("value"), []byte("VALUE"), 1)
		return keys.Put(bytes.Clone(k), v)
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}
