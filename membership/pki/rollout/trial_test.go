package rollout

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/crash"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/certfile"
)

// A trial is an open plan. Each command of it is a process of its own, which gets the trial as its job.
type trial struct {
	Dir, Plan, Code, Password string
	CA                        certificates
	Key                       []byte
	CSRDir                    string

	Party    string
	Host     dirhost.Host
	Rollback bool
	// Unconfirmed are the statements that the operator denies.
	Unconfirmed []Statement
	// At kills the command at those points of the runner that begin with one of Points.
	At     crash.At
	Points []string

	m    *masters
	plan *plan.Plan
}

// newSite returns a machine with the access that steward detects there.
func newSite(h dirhost.Host, password string, say func(string, ...any)) *Site {
	control := h.Control()
	m := control.Machine
	found := host.Reach(m, must(m.Etcd("")))
	a := probe.Access{Endpoints: found.Endpoints, Timeout: 6 * time.Second}
	if password != "" {
		a.Username, a.Password = "root", password
	}
	if files := found.TLS; files.CA != "" && files.Cert != "" {
		a.TLS = &tls.Config{
			MinVersion: tls.VersionTLS12, RootCAs: pki.Pool(must(certfile.ReadBundle(m, files.CA))...),
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				pair, err := tls.LoadX509KeyPair(m.Path(files.Cert), m.Path(files.Key))
				return &pair, err
			},
		}
	}
	return &Site{
		Control: control, Daemon: noDaemon, Access: a, Say: say,
		Pace: Pace{Poll: 200 * time.Millisecond, Settle: 300 * time.Millisecond, Start: 3 * time.Minute},
	}
}

// plansAt returns the plans as a machine sees them.
func plansAt(t *testing.T, dir, machine string, say func(string, ...any)) *planstore.Store {
	where := filepath.Join(dir, "store")
	if err := os.MkdirAll(where, 0o700); err != nil {
		t.Fatal(err)
	}
	st := must(store.Open(t.Context(), store.Config{URL: "file://" + where}))
	s := planstore.Open(must(repo.Open(t.Context(), st, "main")), filepath.Join(dir, "state", machine), say)
	s.Machine = plan.Machine{ID: fmt.Sprintf("%032x", machine), Host: machine}
	return s
}

// draft makes a plan on m1, and checks that machine.
func (m *masters) draft(kind string, ca *pki.Authority, o Options) (*plan.Plan, error) {
	m.plans++ // no two are the same
	o.Signer, o.Observe = "m1", max(o.Observe, 500*time.Millisecond)
	p, err := New(membership.Origin{View: m.healthy(), Host: fmt.Sprint("m1-", m.plans)}, kind, ca, o)
	if err != nil {
		return nil, err
	}
	return p, newSite(m.hosts["m1"], m.password(), m.t.Logf).Check(p, "m1")
}

// open opens a plan.
func (m *masters) open(kind string, ca *pki.Authority, o Options) trial {
	m.t.Helper()
	p, err := m.draft(kind, ca, o)
	if err != nil {
		m.t.Fatal(err)
	}
	r := must(plansAt(m.t, m.dir, "m1", m.t.Logf).Runner(m.t.Context(), p, nil))
	if err := r.Open(m.t.Context(), p); err != nil {
		m.t.Fatal(err)
	}
	tr := trial{
		Dir: m.dir, Plan: p.ID, Code: must(r.Code(p.ID)).Reveal(), Password: m.password(),
		CA: ca.Certificates(), Key: must(pki.EncodeKey(ca.Key)), m: m, plan: p,
	}
	m.t.Cleanup(func() {
		if m.t.Failed() || testing.Verbose() {
			m.t.Logf("%s:\n%s", p.ID, tr.log())
		}
	})
	return tr
}

func (tr trial) file(name string) string { return filepath.Join(tr.Dir, tr.Plan+"."+name) }

func (tr trial) exists(name string) bool {
	_, err := os.Stat(tr.file(name))
	return err == nil
}

func (tr trial) touch(name string) { _ = must(os.Create(tr.file(name))).Close() }

func (tr trial) log() string {
	text, _ := os.ReadFile(tr.file("log"))
	return string(text)
}

// awaitLine waits until a command has said something.
func (tr trial) awaitLine(text string) {
	tr.m.t.Helper()
	lab.Eventually(tr.m.t, 8*time.Minute, "a command says "+text, func() error {
		if log := tr.log(); !strings.Contains(log, text) {
			if strings.Contains(log, "gave up") {
				tr.m.t.Fatalf("a command has failed before it said %q", text)
			}
			return errors.New("not yet")
		}
		return nil
	})
}

// steps returns those with an action, in order.
func (tr trial) steps(action string) []plan.Step {
	return slices.DeleteFunc(slices.Clone(tr.plan.Steps),
		func(s plan.Step) bool { return s.Action != action })
}

// pauseAt makes the plan wait before a step. The result waits until it does, calls f, and lets it continue.
func (tr trial) pauseAt(s plan.Step) func(f func()) {
	tr.touch("pause-" + s.Name)
	return func(f func()) {
		tr.m.t.Helper()
		tr.awaitLine("paused before " + s.Name)
		f()
		tr.touch("continue-" + s.Name)
	}
}

// An outcome is how a command has ended.
type outcome struct {
	Code      fail.Code
	Err, Hint string
}

// start runs the command of a party, again after each kill. The result waits for its end.
func (tr trial) start(party string) func() outcome {
	tr.Party, tr.Host = party, tr.m.hosts[party]
	out := outcome{Code: -1}
	var done sync.WaitGroup
	done.Go(func() {
		for crash.Run(tr.m.t, "membership/pki/rollout", "TestCommand", tr) {
			continue
		}
		_ = json.Unmarshal(must(os.ReadFile(tr.file("outcome-"+party))), &out)
	})
	tr.m.t.Cleanup(func() {
		tr.touch("abort")
		done.Wait()
	})
	return func() outcome {
		done.Wait()
		return out
	}
}

// startAll runs the commands of all parties but some. The result waits until they have ended with a code.
func (tr trial) startAll(except ...string) func(want fail.Code) {
	ended := make(chan outcome, len(tr.m.names))
	for _, party := range tr.m.names {
		if !slices.Contains(except, party) {
			wait := tr.start(party)
			go func() { ended <- wait() }()
		}
	}
	return func(want fail.Code) {
		tr.m.t.Helper()
		for range len(tr.m.names) - len(except) {
			(<-ended).want(tr.m.t, want, "")
		}
	}
}

func (o outcome) want(t *testing.T, code fail.Code, text string) {
	t.Helper()
	if o.Code != code || !strings.Contains(o.Err+"\n"+o.Hint, text) {
		t.Fatalf("a command ended with %+v, want exit %d and %q", o, code, text)
	}
}

func (tr trial) status() *plan.Status {
	return must(plansAt(tr.m.t, tr.Dir, "m1", tr.m.t.Logf).Status(tr.m.t.Context(), tr.Plan))
}

// TestCommand is the process of one command.
func TestCommand(t *testing.T) {
	var tr trial
	crash.Job(t, &tr)
	log := must(os.OpenFile(tr.file("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	say := func(format string, a ...any) {
		_, _ = fmt.Fprintf(log, "%s %s: %s\n", time.Now().Format("15:04:05.000"), tr.Party,
			fmt.Sprintf(format, a...))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	go func() {
		tr.awaitFile(ctx, "abort")
		cancel()
	}()
	err := tr.execute(ctx, cancel, plansAt(t, tr.Dir, tr.Party, say), say)
	say("ended: %v", err)
	text := must(json.Marshal(outcome{fail.ExitCode(err), fmt.Sprint(err), fail.AdviceOf(err).String()}))
	if err := os.WriteFile(tr.file("outcome-"+tr.Party), text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func (tr trial) awaitFile(ctx context.Context, name string) {
	for !tr.exists(name) && wait.Sleep(ctx, 100*time.Millisecond) == nil {
		continue
	}
}

func (tr trial) execute(ctx context.Context, interrupt func(), plans *planstore.Store, say func(string,
	...any),
) error {
	p := must(plans.Load(ctx, tr.Plan))
	r := must(plans.Runner(ctx, p, nil))
	if err := r.Accept(ctx, p, must(plan.ParseCode(tr.Code))); err != nil {
		return err
	}
	r.Poll, r.Hook = 250*time.Millisecond, func(point string) {
		if name := strings.TrimPrefix(strings.TrimPrefix(point, "before "),
			"do "); tr.exists("pause-" + name) {
			say("paused before %s", name)
			tr.awaitFile(ctx, "continue-"+name)
		}
		if name, ok := strings.CutPrefix(point, "after do "); ok && tr.exists("interrupt-"+name) {
			interrupt()
		}
		if slices.ContainsFunc(tr.Points, func(prefix string) bool {
			return strings.HasPrefix(point,
				prefix)
		}) {
			tr.At.Reach(point)
		}
	}
	site := newSite(tr.Host, tr.Password, say)
	site.Sign = SignWith(&pki.Authority{Cert: tr.CA[0], Chain: tr.CA[1:], Key: must(pki.ParseKey(tr.Key))})
	if tr.CSRDir != "" {
		site.Sign = SignElsewhere(tr.CSRDir, say)
	}
	site.Confirm = func(_ context.Context, s Statement) (bool,
		error,
	) {
		return !slices.Contains(tr.Unconfirmed, s), nil
	}
	part, err := site.Join(ctx, r, p, tr.Party)
	if err != nil {
		return err
	}
	defer part.Close()
	if tr.Rollback {
		_, err = r.Rollback(ctx, p, tr.Party)
		return err
	}
	return part.Run(ctx)
}

// noDaemon returns the daemon's clusters on a machine without steward.yaml.
func noDaemon(*host.Machine) []host.DaemonCluster { return []host.DaemonCluster{{Name: "main"}} }
