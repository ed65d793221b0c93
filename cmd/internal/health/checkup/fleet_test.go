package checkup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
)

// A mishap happens to a healthy cluster with one backup. stranger writes with a key that is not pinned.
type mishap struct {
	state  FleetState
	says   string
	happen func(c, stranger fleetCluster, m *object.Manifest)
}

const ownFindings = "coordination/findings/m1.json"

func overwrite(key string) func(c, _ fleetCluster, _ *object.Manifest) {
	return func(c, _ fleetCluster, _ *object.Manifest) {
		repotest.PutRaw(c.t, c.Store(), key, []byte("\x1b[2J"))
	}
}

func publishing(d coord.DaemonFindings) func(c, _ fleetCluster, _ *object.Manifest) {
	return func(c, _ fleetCluster, _ *object.Manifest) { c.publish(d) }
}

var mishaps = map[string]mishap{
	"no-quorum": {FleetCritical, "quorum lost", publishing(coord.DaemonFindings{
		Host:     "m2",
		Findings: []coord.Finding{{Severity: "critical", Kind: "quorum-lost", Text: "quorum lost"}},
	})},
	"hourly": {FleetWarning, "newest backup is", publishing(coord.DaemonFindings{Host: "m2", BackupMaxAge: 3600})},
	"silent": {FleetWarning, "on m2 last reported", publishing(coord.DaemonFindings{
		Host: "m2", At: time.Now().Add(-4 * time.Hour),
	})},
	"old-daemon": {FleetWarning, "job snapshot fails", func(c, _ fleetCluster, _ *object.Manifest) {
		must(c.t, c.Marks().PutDaemon(c.t.Context(), coord.Daemon{
			Host: "m2", At: time.Now(), Failing: []coord.FailingJob{{Job: "snapshot", Reason: "disk-full"}},
		}))
	}},
	"drill":    {FleetCritical, "on m1: no", func(c, _ fleetCluster, _ *object.Manifest) { c.drill("no") }},
	"rotten":   {FleetCritical, ": rot", func(c, _ fleetCluster, m *object.Manifest) { c.verify(m, "rot") }},
	"identity": {FleetCritical, "repository.json", overwrite("repository.json")},
	"report":   {FleetWarning, "report is damaged", overwrite(ownFindings)},
	"recorder": {FleetWarning, "not being recorded", overwrite(coord.RecordedKey(firstTimeline))},
	"drills":   {FleetWarning, "damaged", overwrite("coordination/drills/0000000000000000.json")},
	"manifest": {FleetCritical, "newest backup is damaged", func(c, _ fleetCluster, _ *object.Manifest) {
		m := c.backUp(20, time.Minute)
		repotest.PutRaw(c.t, c.Store(), object.ManifestKey(firstTimeline, 20, m.ID), []byte("{}"))
	}},
	"no-data": {FleetCritical, "no backup to restore", func(c, _ fleetCluster, m *object.Manifest) {
		must(c.t, c.Store().Delete(c.t.Context(), m.Object.Key))
	}},
	"no-identity": {FleetWarning, "repository.json is missing", func(c, _ fleetCluster, _ *object.Manifest) {
		must(c.t, c.Store().Delete(c.t.Context(), "repository.json"))
	}},
	"forged-backup": {FleetWarning, "has signed the newest", func(_, s fleetCluster, _ *object.Manifest) {
		s.backUp(20, time.Minute)
	}},
	"forged-calm": {FleetWarning, "not trusted", func(_, s fleetCluster, _ *object.Manifest) {
		s.publish(coord.DaemonFindings{Host: "m1"})
	}},
	"bad-segment": {FleetCritical, "change log is damaged after", func(c, _ fleetCluster, _ *object.Manifest) {
		must(c.t, c.Marks().PutVerifiedRanges(c.t.Context(), firstTimeline, 1, []coord.VerifiedRange{
			{First: 11, Last: 20, Level: coord.LevelBytes, Problem: "rot", At: time.Now(), Host: "m1"},
		}))
	}},
	"huge-report": {FleetWarning, "report is damaged", func(c, _ fleetCluster, _ *object.Manifest) {
		repotest.PutRaw(c.t, c.Store(), ownFindings, make([]byte, 100<<10))
	}},
}

// TestFleetMishaps checks that each problem shows in its own row, the worst first, and in no other.
func TestFleetMishaps(t *testing.T) {
	st, m1, stranger := repotest.StoreOf(t), repotest.NewHost(t, "m1"), repotest.NewHost(t, "x")
	healthy := openAs(t, st, "healthy", m1).fill()
	for name, m := range mishaps {
		c := openAs(t, st, name, m1)
		m.happen(c, openAs(t, st, name, stranger), c.fill())
	}
	before := repotest.KeysOf(t, st)
	rows := readRows(t, FleetOptions{Store: st, Trust: pinning(trust.Host, m1)})
	if len(rows) != len(mishaps)+1 || !slices.Equal(before, repotest.KeysOf(t, st)) {
		t.Fatalf("rows are missing, or the store has changed: %s", states(rows))
	}
	for _, r := range rows[:len(mishaps)] {
		if m := mishaps[r.Cluster]; r.State != m.state || !strings.Contains(fmt.Sprint(r.Findings), m.says) {
			t.Errorf("%s is %s with %v, want %s with %q", r.Cluster, r.State, r.Findings, m.state, m.says)
		}
	}
	if order := states(rows); rows[0].Backup != nil ||
		strings.LastIndex(order, "=critical") > strings.Index(order, "=warning") {
		t.Errorf("the worst is not first: %s", order)
	}
	r := rows[len(mishaps)]
	if r.State != FleetOK || r.Backup.ID != healthy.ID || r.RecordedRevision != 20 || r.Drill == nil ||
		r.Verified == nil || !r.WindowFrom.Equal(healthy.ID.Time()) || !r.WindowUntil.Equal(r.Recorded) ||
		r.Bytes < 500 || r.Objects != 8 || !slices.Equal(r.Daemons, []string{"m1"}) {
		t.Errorf("the healthy cluster: %+v", r)
	}
}

// TestFleetPins checks that only pinned keys make a cluster FleetOK, and that a cluster's list of allowed
// signers does not vouch for another one.
func TestFleetPins(t *testing.T) {
	st, m1, operator := repotest.StoreOf(t), repotest.NewHost(t, "m1"), repotest.NewHost(t, "operator")
	listed := openAs(t, st, "a", m1)
	listed.fill()
	openAs(t, st, "b", m1).fill()
	must(t, listed.Signers().Change(t.Context(), operator.Signer, false,
		func(l *trust.AllowedSigners) (bool, error) {
			l.Signers = append(l.Signers, trust.AllowedSigner{Host: "m1", Key: m1.Pin().Key, Backups: true})
			return true, nil
		}))
	wantStates(t, readRows(t, FleetOptions{Store: st, Trust: pinning(trust.Host)}), "a=unpinned b=unpinned")
	rows := readRows(t, FleetOptions{Store: st, Trust: pinning(trust.Operator, operator)})
	wantStates(t, rows, "b=warning a=ok")
	if b := rows[0]; b.Pinned || b.Backup.Signed.State != trust.Unknown ||
		b.Findings[0].Kind != kindSignature {
		t.Errorf("the claims of an unknown key: %+v", b)
	}
}

// TestFleetUnreadable checks that clusters that fail, hang or are too large are FleetUnknown, and hide no
// other.
func TestFleetUnreadable(t *testing.T) {
	st, m1 := repotest.StoreOf(t), repotest.NewHost(t, "m1")
	for _, name := range []string{"denied", "fine", "marks", "newer", "unlisted"} {
		openAs(t, st, name, m1).fill()
	}
	const identity = "newer/repository.json"
	repotest.PutRaw(t, st, identity, repotest.Reseal(t, repotest.GetRaw(t, st, identity), "y/1", "y/2"))
	o := FleetOptions{Trust: pinning(trust.Host, m1), Expected: []string{"fine", "wiped"}}
	o.Store = storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
		if op == "list" && key == "unlisted/" {
			return storetest.DeadError(op, key)
		}
		if strings.HasPrefix(key, "denied/") || strings.HasPrefix(key, "marks/coordination/drills/") {
			return &store.Error{Op: op, Key: key, Kind: store.Denied, Err: errors.New("no")}
		}
		return nil
	}})
	wantStates(t, readRows(t, o),
		"wiped=critical denied=unknown newer=unknown unlisted=unknown marks=unknown fine=ok")

	o.Expected, o.limit = nil, time.Millisecond
	o.Store = storetest.WithHooks(st, storetest.Hooks{Before: func(context.Context, string, string) error {
		<-t.Context().Done() // as a mount that hangs
		return os.ErrClosed
	}})
	wantStates(t, readRows(t, o), "denied=unknown fine=unknown marks=unknown newer=unknown unlisted=unknown")
}

// TestFleetNested checks that repositories are found below prefixes, and that other directories are no
// clusters.
func TestFleetNested(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1 := repotest.NewHost(t, "m1")
	for _, parent := range []string{"", "eu", "us/east"} {
		must(t, os.MkdirAll(filepath.Join(dir, parent), 0o700))
		inner, err := store.Open(t.Context(), store.Config{URL: filepath.Join(dir, parent)})
		must(t, err)
		openAs(t, inner, "main", m1).fill()
	}
	repotest.PutRaw(t, st, "logs/2026/12/25/x", nil)
	o := FleetOptions{Store: st, Trust: pinning(trust.Host, m1)}
	wantStates(t, readRows(t, o), "eu/main=ok main=ok us/east/main=ok")
	o.Only = "other"
	wantStates(t, readRows(t, o), "")
	if _, err := directories(t.Context(), st, "", 3); !errors.Is(err, store.TooLarge) {
		t.Errorf("4 directories with a limit of 3: %v", err)
	}
}

type counting struct {
	next     http.RoundTripper
	requests *atomic.Int64
}

func (c counting) RoundTrip(r *http.Request) (*http.Response, error) {
	c.requests.Add(1)
	return c.next.RoundTrip(r)
}

// TestFleetRequests checks the cost in S3: a listing, six documents, and one for each daemon.
func TestFleetRequests(t *testing.T) {
	const clusters, each = 3, 1 + 6 + 3
	cfg, m1 := lab.StartS3(t, lab.S3Options{}).StoreConfig(), repotest.NewHost(t, "m1")
	var requests atomic.Int64
	cfg.S3.Transport = func(next http.RoundTripper) http.RoundTripper { return counting{next, &requests} }
	st, err := store.Open(t.Context(), cfg)
	must(t, err)
	for i := range clusters {
		c := openAs(t, st, fmt.Sprint("c", i), m1)
		c.verify(c.backUp(5, 9*time.Hour), "")
		c.fill()
		c.backUp(20, time.Minute)
		c.publish(coord.DaemonFindings{Host: "m2"})
		c.publish(coord.DaemonFindings{Host: "m3"})
	}
	requests.Store(0)
	progress := ""
	wantStates(t, readRows(t, FleetOptions{
		Store: st, Trust: pinning(trust.Host, m1),
		Progress: func(done, total int) { progress += fmt.Sprintf("%d/%d ", done, total) },
	}), "c0=ok c1=ok c2=ok")
	if n := requests.Load(); n != 1+clusters*each || progress != "1/3 2/3 3/3 " {
		t.Errorf("%d requests, want %d; progress %s", n, 1+clusters*each, progress)
	}
}
