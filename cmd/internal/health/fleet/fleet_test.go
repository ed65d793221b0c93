package fleet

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

	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/repotest"
	"etcd-steward/backup/store"
	"etcd-steward/backup/store/faults"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
)

// A mishap happens to a healthy cluster with one backup. stranger writes with a key that is not pinned.
type mishap struct {
	state  State
	says   string
	happen func(c, stranger cluster, m *manifest.Manifest)
}

const ownFindings = "coordination/findings/m1.json"

func overwrite(key string) func(c, _ cluster, _ *manifest.Manifest) {
	return func(c, _ cluster, _ *manifest.Manifest) {
		repotest.PutRaw(c.t, c.Store(), key, []byte("\x1b[2J"))
	}
}

func publishing(d marks.DaemonFindings) func(c, _ cluster, _ *manifest.Manifest) {
	return func(c, _ cluster, _ *manifest.Manifest) { c.publish(d) }
}

var mishaps = map[string]mishap{
	"no-quorum": {Critical, "quorum lost", publishing(marks.DaemonFindings{
		Host:     "m2",
		Findings: []marks.Finding{{Severity: "critical", Kind: "quorum-lost", Text: "quorum lost"}},
	})},
	"hourly": {Warning, "newest backup is", publishing(marks.DaemonFindings{Host: "m2", BackupMaxAge: 3600})},
	"silent": {Warning, "on m2 last reported", publishing(marks.DaemonFindings{
		Host: "m2", At: time.Now().Add(-4 * time.Hour),
	})},
	"old-daemon": {Warning, "job snapshot fails", func(c, _ cluster, _ *manifest.Manifest) {
		must(c.t, c.Marks().PutDaemon(c.t.Context(), marks.Daemon{
			Host: "m2", At: time.Now(), Failing: []marks.FailingJob{{Job: "snapshot", Reason: "disk-full"}},
		}))
	}},
	"drill":    {Critical, "on m1: no", func(c, _ cluster, _ *manifest.Manifest) { c.drill("no") }},
	"rotten":   {Critical, ": rot", func(c, _ cluster, m *manifest.Manifest) { c.verify(m, "rot") }},
	"identity": {Critical, "repository.json", overwrite("repository.json")},
	"report":   {Warning, "report is damaged", overwrite(ownFindings)},
	"recorder": {Warning, "not being recorded", overwrite(marks.RecordedKey(timeline))},
	"drills":   {Warning, "damaged", overwrite("coordination/drills/0000000000000000.json")},
	"manifest": {Critical, "newest backup is damaged", func(c, _ cluster, _ *manifest.Manifest) {
		m := c.backUp(20, time.Minute)
		repotest.PutRaw(c.t, c.Store(), object.ManifestKey(timeline, 20, m.ID), []byte("{}"))
	}},
	"no-data": {Critical, "no backup to restore", func(c, _ cluster, m *manifest.Manifest) {
		must(c.t, c.Store().Delete(c.t.Context(), m.Object.Key))
	}},
	"no-identity": {Warning, "repository.json is missing", func(c, _ cluster, _ *manifest.Manifest) {
		must(c.t, c.Store().Delete(c.t.Context(), "repository.json"))
	}},
	"forged-backup": {Warning, "has signed the newest", func(_, s cluster, _ *manifest.Manifest) {
		s.backUp(20, time.Minute)
	}},
	"forged-calm": {Warning, "not trusted", func(_, s cluster, _ *manifest.Manifest) {
		s.publish(marks.DaemonFindings{Host: "m1"})
	}},
	"bad-segment": {Critical, "change log is damaged after", func(c, _ cluster, _ *manifest.Manifest) {
		must(c.t, c.Marks().PutVerifiedRanges(c.t.Context(), timeline, 1, []marks.VerifiedRange{
			{First: 11, Last: 20, Level: marks.LevelBytes, Problem: "rot", At: time.Now(), Host: "m1"},
		}))
	}},
	"huge-report": {Warning, "report is damaged", func(c, _ cluster, _ *manifest.Manifest) {
		repotest.PutRaw(c.t, c.Store(), ownFindings, make([]byte, 100<<10))
	}},
}

// TestMishaps checks that each problem shows in its own row, the worst first, and in no other.
func TestMishaps(t *testing.T) {
	st, m1, stranger := repotest.StoreOf(t), repotest.NewHost(t, "m1"), repotest.NewHost(t, "x")
	healthy := openAs(t, st, "healthy", m1).fill()
	for name, m := range mishaps {
		c := openAs(t, st, name, m1)
		m.happen(c, openAs(t, st, name, stranger), c.fill())
	}
	before := repotest.KeysOf(t, st)
	rows := read(t, Options{Store: st, Trust: pinning(trust.Host, m1)})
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
	if r.State != OK || r.Backup.ID != healthy.ID || r.RecordedRevision != 20 || r.Drill == nil ||
		r.Verified == nil || !r.WindowFrom.Equal(healthy.ID.Time()) || !r.WindowUntil.Equal(r.Recorded) ||
		r.Bytes < 500 || r.Objects != 8 || !slices.Equal(r.Daemons, []string{"m1"}) {
		t.Errorf("the healthy cluster: %+v", r)
	}
}

// TestPins checks that only pinned keys make a cluster OK, and that a cluster's list of allowed signers does
// not vouch for another one.
func TestPins(t *testing.T) {
	st, m1, operator := repotest.StoreOf(t), repotest.NewHost(t, "m1"), repotest.NewHost(t, "operator")
	listed := openAs(t, st, "a", m1)
	listed.fill()
	openAs(t, st, "b", m1).fill()
	must(t, listed.Signers().Change(t.Context(), operator.Signer, false,
		func(l *trust.AllowedSigners) (bool, error) {
			l.Signers = append(l.Signers, trust.AllowedSigner{Host: "m1", Key: m1.Pin().Key, Backups: true})
			return true, nil
		}))
	wantStates(t, read(t, Options{Store: st, Trust: pinning(trust.Host)}), "a=unpinned b=unpinned")
	rows := read(t, Options{Store: st, Trust: pinning(trust.Operator, operator)})
	wantStates(t, rows, "b=warning a=ok")
	if b := rows[0]; b.Pinned || b.Backup.Signed.State != trust.Unknown ||
		b.Findings[0].Kind != kindSignature {
		t.Errorf("the claims of an unknown key: %+v", b)
	}
}

// TestUnreadable checks that clusters that fail, hang or are too large are Unknown, and hide no other.
func TestUnreadable(t *testing.T) {
	st, m1 := repotest.StoreOf(t), repotest.NewHost(t, "m1")
	for _, name := range []string{"denied", "fine", "marks", "newer", "unlisted"} {
		openAs(t, st, name, m1).fill()
	}
	const identity = "newer/repository.json"
	repotest.PutRaw(t, st, identity, repotest.Reseal(t, repotest.GetRaw(t, st, identity), "y/1", "y/2"))
	o := Options{Trust: pinning(trust.Host, m1), Expected: []string{"fine", "wiped"}}
	o.Store = faults.Wrap(st, faults.Hooks{Before: func(_ context.Context, op, key string) error {
		if op == "list" && key == "unlisted/" {
			return faults.Dead(op, key)
		}
		if strings.HasPrefix(key, "denied/") || strings.HasPrefix(key, "marks/coordination/drills/") {
			return &store.Error{Op: op, Key: key, Kind: store.Denied, Err: errors.New("no")}
		}
		return nil
	}})
	wantStates(t, read(t, o),
		"wiped=critical denied=unknown newer=unknown unlisted=unknown marks=unknown fine=ok")

	o.Expected, o.limit = nil, time.Millisecond
	o.Store = faults.Wrap(st, faults.Hooks{Before: func(context.Context, string, string) error {
		<-t.Context().Done() // as a mount that hangs
		return os.ErrClosed
	}})
	wantStates(t, read(t, o), "denied=unknown fine=unknown marks=unknown newer=unknown unlisted=unknown")
}

// TestNested checks that repositories are found below prefixes, and that other directories are no clusters.
func TestNested(t *testing.T) {
	st, dir := repotest.FileStore(t)
	m1 := repotest.NewHost(t, "m1")
	for _, parent := range []string{"", "eu", "us/east"} {
		must(t, os.MkdirAll(filepath.Join(dir, parent), 0o700))
		inner, err := store.Open(t.Context(), store.Config{URL: filepath.Join(dir, parent)})
		must(t, err)
		openAs(t, inner, "main", m1).fill()
	}
	repotest.PutRaw(t, st, "logs/2026/12/25/x", nil)
	o := Options{Store: st, Trust: pinning(trust.Host, m1)}
	wantStates(t, read(t, o), "eu/main=ok main=ok us/east/main=ok")
	o.Only = "other"
	wantStates(t, read(t, o), "")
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

// TestRequests checks the cost in S3: a listing, six documents, and one for each daemon.
func TestRequests(t *testing.T) {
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
		c.publish(marks.DaemonFindings{Host: "m2"})
		c.publish(marks.DaemonFindings{Host: "m3"})
	}
	requests.Store(0)
	progress := ""
	wantStates(t, read(t, Options{
		Store: st, Trust: pinning(trust.Host, m1),
		Progress: func(done, total int) { progress += fmt.Sprintf("%d/%d ", done, total) },
	}), "c0=ok c1=ok c2=ok")
	if n := requests.Load(); n != 1+clusters*each || progress != "1/3 2/3 3/3 " {
		t.Errorf("%d requests, want %d; progress %s", n, 1+clusters*each, progress)
	}
}
