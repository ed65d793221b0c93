package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

func TestMain(m *testing.M) {
	if !lab.Soaking() {
		settle = poll
	}
	m.Run()
}

const password = "secret"

// masters are machines that are directories, with a running cluster that has authentication.
type masters struct {
	t     *testing.T
	dir   string // has the store and the journals
	hosts map[string]dirhost.Host
	urls  []string

	plan  *plan.Plan
	code  plan.Code
	order []string // of the restarts

	said sync.Map // lines, after the name of their party
}

func newMasters(t *testing.T, count int, version string) *masters {
	lab.SkipShort(t)
	m := &masters{t: t, dir: t.TempDir(), hosts: map[string]dirhost.Host{}}
	var peers, initial []string
	for i := range count {
		m.urls, peers = append(m.urls, "http://"+lab.FreeAddr(t)), append(peers, "http://"+lab.FreeAddr(t))
		initial = append(initial, fmt.Sprintf("m%d=%s", i+1, peers[i]))
	}
	for i := range count {
		name := fmt.Sprint("m", i+1)
		h := dirhost.New(t, name, lab.Tool(t, "etcd-"+version), fmt.Sprintf(`ETCD_NAME=%s
ETCD_DATA_DIR=/var/lib/etcd
ETCD_INITIAL_CLUSTER=%s
ETCD_LISTEN_PEER_URLS=%[3]s
ETCD_INITIAL_ADVERTISE_PEER_URLS=%[3]s
ETCD_LISTEN_CLIENT_URLS=%[4]s
ETCD_ADVERTISE_CLIENT_URLS=%[4]s
ETCD_ELECTION_TIMEOUT=5000
ETCD_BCRYPT_COST=4
ETCD_SNAPSHOT_COUNT=300
ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s
`, name, strings.Join(initial, ","), peers[i], m.urls[i]))
		h.Etcd = filepath.Join(h.Root, "usr/bin/etcd")
		fixture.Put(t, h.Root, "var/lib/.keep", "")
		m.hosts[name] = h
		m.install(name, programOf(t, version)) // not a link, whose owner may be another user
		m.control(name, control.VerbBegin)
	}
	m.healthy()
	client := m.client()
	_, added := client.UserAdd(t.Context(), "root", password)
	_, granted := client.UserGrantRole(t.Context(), "root", "root")
	_, other := client.UserAdd(t.Context(), "app", password)
	_, enabled := client.AuthEnable(t.Context())
	must(t, errors.Join(added, granted, other, enabled))
	return m
}

func (m *masters) client() *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: m.urls, Username: "root", Password: password, Logger: zap.NewNop(),
	})
	must(m.t, err)
	m.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (m *masters) control(name string, verb control.Verb) {
	m.t.Helper()
	must(m.t, m.hosts[name].Do(m.t.Context(), verb, "etcd.service"))
}

func (m *masters) access() probe.Access {
	return probe.Access{
		Endpoints: m.urls, Username: "root", Password: password, Timeout: lab.Busy(5 * time.Second),
	}
}

// healthy waits until all members follow a leader, and returns the view.
func (m *masters) healthy() (v *probe.View) {
	m.t.Helper()
	lab.Eventually(m.t, time.Minute, "all members are healthy", func() (err error) {
		if v, err = probe.Look(m.t.Context(), m.access(), probe.Options{}); err == nil {
			_, _, err = membership.Origin{View: v, Force: "versions may be mixed"}.Healthy()
		}
		return err
	})
	return v
}

// checkRunning wants a number of members with a version.
func (m *masters) checkRunning(count int, version string) {
	m.t.Helper()
	var all []string
	for _, a := range m.healthy().Answers {
		all = append(all, a.Version)
	}
	if got := strings.Join(all, " "); strings.Count(got, version+".") != count {
		m.t.Fatalf("the members run %s, want %d with %s", got, count, version)
	}
}

func (m *masters) runner(machine string) *plan.Runner {
	ctx, where := m.t.Context(), filepath.Join(m.dir, "store")
	must(m.t, os.MkdirAll(where, 0o700))
	st, err := store.Open(ctx, store.Config{URL: "file://" + where})
	must(m.t, err)
	repository, err := repo.Open(ctx, st, "main")
	must(m.t, err)
	plans := planstore.Open(repository, filepath.Join(m.dir, machine), m.sayAs(machine))
	plans.Machine = plan.Machine{ID: fmt.Sprintf("%032x", machine), Host: machine}
	r, err := plans.Runner(ctx, m.plan, nil)
	must(m.t, err)
	r.Poll = 100 * time.Millisecond
	return r
}

func (m *masters) sayAs(party string) func(string, ...any) {
	return func(format string, a ...any) {
		line := party + ": " + fmt.Sprintf(format, a...)
		m.t.Log(time.Now().Format(time.TimeOnly), line)
		m.said.Store(line, true)
	}
}

func (m *masters) hasSaid(prefix string) (found bool) {
	for line := range m.said.Range {
		found = found || strings.HasPrefix(fmt.Sprint(line), prefix)
	}
	return found
}

func (m *masters) open(version string) {
	to, err := ParseVersion(version)
	must(m.t, err)
	m.plan, err = New(membership.Origin{View: m.healthy(), Host: "m1"},
		Options{To: to, NoHold: true})
	must(m.t, err)
	r := m.runner("m1")
	must(m.t, r.Open(m.t.Context(), m.plan))
	m.code, err = r.Code(m.plan.ID)
	must(m.t, err)
	m.order = nil
	for _, s := range m.plan.Steps {
		if s.Action == ActionRestart {
			m.order = append(m.order, s.Party)
		}
	}
}

// join begins a command. Each edit changes its flags.
func (m *masters) join(party string, s Source, edits ...func(*Site)) *Part {
	site := &Site{
		Control: m.hosts[party].Control(), Access: m.access(), Source: s, Say: m.sayAs(party),
		Output: io.Discard,
		Backup: func(context.Context, func(string, ...any)) (string, error) { return "none", nil },
	}
	for _, edit := range edits {
		edit(site)
	}
	r := m.runner(party)
	must(m.t, r.Accept(m.t.Context(), m.plan, m.code))
	p, err := site.Join(r, m.plan, "")
	must(m.t, err)
	m.t.Cleanup(p.Close)
	return p
}

// perform does or undoes one step of a part, whatever the others have done.
func (p *Part) perform(ctx context.Context, action string, undo bool) error {
	steps := p.plan.Of(p.Party())
	step := steps[slices.IndexFunc(steps, func(s plan.Step) bool { return s.Action == action })]
	task, f := &plan.Task{Plan: p.plan, Step: step}, p.runner.Actions[action].Do
	task.SayTo(func(line string) { p.site.Say("%s", line) })
	if undo {
		f = p.runner.Actions[action].Undo
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	return f(ctx, task)
}

// runAll executes the plan on all machines. The first error ends all commands.
func (m *masters) runAll(s Source) {
	m.t.Helper()
	ctx, cancel := context.WithCancelCause(m.t.Context())
	defer cancel(nil)
	var all sync.WaitGroup
	for party := range m.hosts {
		p := m.join(party, s)
		all.Go(func() {
			if err := p.Run(ctx); err != nil {
				cancel(err)
			}
		})
	}
	all.Wait()
	must(m.t, context.Cause(ctx))
}

func programOf(t *testing.T, version string) []byte {
	text, err := os.ReadFile(lab.Tool(t, "etcd-"+version))
	must(t, err)
	return text
}

// install replaces the program of a machine, as a person would.
func (m *masters) install(party string, program []byte) {
	must(m.t, os.Remove(m.hosts[party].Etcd))
	must(m.t, os.WriteFile(m.hosts[party].Etcd, program, 0o700))
}

func wantError(t *testing.T, err error, code fail.Code, text string) {
	t.Helper()
	got := fmt.Sprint(err, "; ", fail.AdviceOf(err).String())
	if fail.ExitCode(err) != code || !strings.Contains(got, text) {
		t.Fatalf("got exit %d: %s\nwant exit %d and %q", fail.ExitCode(err), got, code, text)
	}
}
