package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/copies"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/integration/manual"
	"etcd-steward/internal/fail"
)

var descName = regexp.MustCompile(`fqName: "([^"]+)", help: "([^"]*)"`)

// descLabels returns the labels of a metric, in the order of its declaration.
func descLabels(d *prometheus.Desc) []string {
	return strings.Split(regexp.MustCompile(`variableLabels: \{([^}]*)\}`).FindStringSubmatch(d.String())[1], ",")
}

// TestMetricsDocumented generates the table of metrics. Descriptors have no type, so it scrapes them.
func TestMetricsDocumented(t *testing.T) {
	families, err := completeState(t).registry().Gather()
	if err != nil {
		t.Fatal(err)
	}
	labels := map[string][]string{}
	for _, d := range descs {
		labels[descName.FindStringSubmatch(d.String())[1]] = descLabels(d)
	}
	// integration/compat reads the first two columns.
	rows := [][]string{{"Metric", "Labels", "Type", "Meaning"}}
	for _, f := range families {
		if names, ours := labels[f.GetName()]; ours {
			kind := strings.ToLower(f.GetType().String())
			rows = append(rows, []string{"`" + f.GetName() + "`", strings.Join(names, ", "), kind, f.GetHelp()})
			delete(labels, f.GetName())
		}
	}
	if len(labels) > 0 {
		t.Fatalf("completeState lacks the metrics %v", labels)
	}
	manual.Table(t, "docs/reference/metrics.md", "metrics", rows)
}

// completeState returns a state that has every metric.
func completeState(t *testing.T) *state {
	t.Helper()
	s := newState()
	s.setReload(true)
	c := s.cluster("main")
	c.keepRenewal("main", true)
	c.channels.configure(&channels{pingErr: errors.New("invalid")}, "")
	now := time.Now()
	m := &object.Manifest{
		ID:       object.NewSnapshotID(now.Add(-time.Minute)),
		Database: object.Database{Revision: 7, Keys: 3, Size: 100}, Object: object.DataObject{Size: 50},
	}
	v := &coord.Verification{ID: m.ID, Level: coord.LevelDeep, OK: true, At: now, RestoreSeconds: 2}
	c.storeFailed(&store.Error{Kind: store.Unavailable})
	c.storeAnswered(holding{
		backups: 1, objects: 2, bytes: 60, newest: m, verified: v, backup: heldSince(now).backup,
		drills: []coord.Drill{{At: now, OK: true}},
	})
	c.maxAge = time.Hour
	c.standby.status = checkup.StandbyOf(standby.Status{Revision: 7, Updated: now, Proven: now})
	c.copies = map[string]copyState{"second": {limit: time.Hour, asked: true, lag: &copies.Lag{}}}
	j := c.job("snapshot")
	j.start()
	j.fail("other", errors.New("no"))
	j.succeed(time.Second)
	j.setNext(now)
	ch := c.keepChanges(true)
	ch.attach(func() recorder.Status {
		return recorder.Status{
			State: recorder.Recording, Received: 8, Through: 7, ThroughTime: now, Proof: 5,
			ProofTime: now,
		}
	}, func() {})
	ch.countStored(object.Segment{}, 3*time.Second)
	ch.setMark(coord.Recorded{Gaps: []coord.RecordedGap{{Time: now}}})
	v1, found, certificates := fullView(t, now)
	h := c.keepHealth(true)
	h.recordSurvey(v1, found, certificates)
	v2, found, certificates := fullView(t, now)
	v2.Answers[0].Term++ // an election
	h.recordSurvey(v2, found, certificates)
	return s
}

// TestMetricsContent checks that a scrape of a complete state is valid.
func TestMetricsContent(t *testing.T) {
	s := completeState(t)
	registry := s.registry()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var steward []*dto.MetricFamily
	for _, f := range families {
		if strings.HasPrefix(f.GetName(), "steward_") {
			steward = append(steward, f)
		}
	}
	problems, err := promlint.NewWithMetricFamilies(steward).Lint()
	if err != nil || len(problems) != 0 {
		t.Errorf("promlint: %v %v", problems, err)
	}
	s.keep(map[string]bool{})
	if n := count(t, registry, "steward_backup_revision"); n != 0 {
		t.Errorf("a removed cluster is still shown")
	}
}

func count(t *testing.T, g prometheus.Gatherer, name string) int {
	t.Helper()
	families, err := g.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return len(f.GetMetric())
		}
	}
	return 0
}

// heldSince returns a repository with a backup of that time, which was verified just now.
func heldSince(taken time.Time) holding {
	now := time.Now()
	return holding{backup: health.Backup{Read: now, Newest: taken, Verified: now, VerifiedOK: true}}
}

// TestLabelIsText checks that a member's name cannot control the terminal of somebody who reads /metrics.
func TestLabelIsText(t *testing.T) {
	if got := label("m\x1b[2J\u202e\r\xffé"); got != "m?[2J???é" {
		t.Errorf("got %q", got)
	}
}

// TestNotReady checks each reason alone.
func TestNotReady(t *testing.T) {
	now := time.Now()
	at := func(age time.Duration) holding { return heldSince(now.Add(-age)) }
	for _, c := range []struct {
		name   string
		change func(*state, *clusterState)
		want   []string
	}{
		{"all well", func(*state, *clusterState) {}, nil},
		{
			"not read yet", func(s *state, _ *clusterState) { s.cluster("events") },
			[]string{"events: store: not read yet"},
		},
		{
			"store", func(_ *state, c *clusterState) { c.storeFailed(errors.New("list: unreachable")) },
			[]string{"main: store: list: unreachable"},
		},
		{
			"none", func(_ *state, c *clusterState) { c.storeAnswered(holding{}) },
			[]string{"main: no backup yet"},
		},
		{
			"old", func(_ *state, c *clusterState) { c.storeAnswered(at(3 * time.Hour)) },
			[]string{"main: the newest backup is 3h0m0s old (limit 2h0m0s)"},
		},
		{
			"dated ahead", func(_ *state, c *clusterState) {
				c.held.backup.Ahead, c.held.backup.OnlyAhead = now.Add(300*time.Hour), true
			},
			[]string{
				"main: the newest backup is dated 300h0m0s ahead: check the clocks of this host and of ",
			},
		},
		{"old, but this daemon takes none", func(_ *state, c *clusterState) {
			c.maxAge = 0
			c.storeAnswered(at(300 * time.Hour))
		}, nil},
		{"damaged", func(_ *state, c *clusterState) {
			c.held.backup.Damaged = []health.DamagedBackup{{ID: "01J", Problem: "a block"}}
		}, []string{"main: backup 01J is damaged: a block"}},
		{
			"config", func(s *state, _ *clusterState) { s.setReload(false) },
			[]string{"config: the file on disk is invalid; the previous config is still in use"},
		},
	} {
		s := newState()
		s.setReload(true)
		cl := s.cluster("main")
		cl.maxAge = 2 * time.Hour
		cl.storeAnswered(at(time.Hour))
		c.change(s, cl)
		if diff := cmp.Diff(c.want, s.notReady(now)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

// TestReason checks the label and the hint of a failure, however deeply its cause is wrapped.
func TestReason(t *testing.T) {
	denied := &store.Error{Op: "put", Kind: store.Denied}
	for _, c := range []struct {
		err          error
		reason, hint string
	}{
		{errors.New("x"), "other", ""},
		{etcdError{fail.Hint(errors.New("refused connection"), "look at etcd")}, "etcd", "look at etcd"},
		{etcdError{fmt.Errorf("upload: %w", denied)}, "store-access-denied", store.HintFor(denied).String()},
		{etcdError{fail.Refused(errors.New("another cluster"), "no")}, "refused", "no"},
		{etcdError{&os.PathError{Op: "write", Err: syscall.ENOSPC}}, "disk-full", ""},
		{etcdError{&os.PathError{Op: "open", Err: syscall.EACCES}}, "permission", ""},
		{fmt.Errorf("work: %w", context.DeadlineExceeded), "timeout", ""},
		{fmt.Errorf("%w: x", coord.ErrLeaseLost), "lease-lost", ""},
		{fail.New(fail.Wanting, errors.New("damage"), ""), "found-wanting", ""},
	} {
		if got := reason(c.err); got != c.reason {
			t.Errorf("reason of %v: got %s, want %s", c.err, got, c.reason)
		}
		if got := hintOf(c.err); got.String() != c.hint {
			t.Errorf("hint of %v: got %q, want %q", c.err, got, c.hint)
		}
	}
}
