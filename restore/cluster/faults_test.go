package cluster

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
)

// faulty runs all parts of a plan in this process. It returns the first error, and ends the other parts then.
func (j trial) faulty(t *testing.T, hook func(point string)) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), lab.Busy(time.Minute))
	defer cancel()
	var first error
	var once sync.Once
	j.Patience = time.Second
	if hook == nil {
		hook = func(string) {}
	}
	j.parts(ctx, t, hook, func(_ string, err error) {
		// A part that waits can report another one's failure before that one has returned it.
		if err != nil && !strings.Contains(err.Error(), "which comes before") {
			once.Do(func() { first = err })
			cancel()
		}
	})
	return first
}

// untouched wants nothing of the old cluster to have changed.
func (m *masters) untouched(what string, before map[string]map[string]string) {
	m.t.Helper()
	for _, name := range m.names {
		if got := m.files(name); !maps.Equal(got, before[name]) {
			m.t.Errorf("%s: %s has %v, want %v", what, name, got, before[name])
		}
	}
}

// TestFaults: what is wrong on one machine stops a restore before anything has changed on any, and what
// fails later can be continued.
func TestFaults(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	before := map[string]map[string]string{}
	for _, name := range m.names {
		before[name] = m.files(name)
	}
	conf := filepath.Join(m.hosts["m2"].Root, "etc/etcd.env")
	env := m.hosts["m2"].Env(t)
	for name, c := range map[string]struct{ more, want string }{
		"no certificate": {"ETCD_PEER_CERT_FILE=/etc/p.pem\n", "peer certificate /etc/p.pem"},
		"small quota":    {"ETCD_QUOTA_BACKEND_BYTES=4096\n", "does not fit the quota"},
		"another member": {"ETCD_INITIAL_ADVERTISE_PEER_URLS=http://10.0.0.9:2380\n", "not m2 at"},
	} {
		fixture.Put(t, m.hosts["m2"].Root, "etc/etcd.env", env+c.more)
		j := m.begin()
		err := j.faulty(t, nil)
		if err == nil || !strings.Contains(err.Error(), c.want) || fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("%s: got %v, want it to be refused with %q", name, err, c.want)
		}
		if err := os.WriteFile(conf, []byte(env), 0o600); err != nil {
			t.Fatal(err)
		}
		if j.Back = true; j.faulty(t, nil) != nil {
			t.Errorf("%s: it cannot be rolled back", name)
		}
		m.untouched(name, before)
	}

	j := m.begin()
	stored, away := filepath.Join(m.dir, "store"), filepath.Join(m.dir, "away")
	for _, point := range []string{
		"m1 before do rebuild-m1", "m2 before do fence-m2", "m3 after do replace-m3",
		"m1 before do verify-m1",
	} {
		var once sync.Once
		err := j.faulty(t, func(at string) {
			if at == point {
				once.Do(func() { _ = os.Rename(stored, away) })
			}
		})
		if err == nil || os.Rename(away, stored) != nil {
			t.Fatalf("without a store from %q on: %v", point, err)
		}
	}
	if err := j.faulty(t, nil); err != nil {
		t.Fatalf("with its store again: %v", err)
	}
	for _, name := range m.names {
		m.serves(name, "good")
	}
}

func siteOf(h dirhost.Host, r *repo.Repo) *Site {
	return &Site{
		Repo: r, Machine: host.Detect(h.Root), Control: h.Control(), Pace: hurry,
		Identities: func(context.Context, *plan.Plan) ([]age.Identity, error) { return nil, nil },
		Backup:     func(context.Context, func(string, ...any)) (string, error) { return "none", nil },
	}
}
