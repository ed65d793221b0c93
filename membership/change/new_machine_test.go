package change

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-semver/semver"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// operate opens the addition, and executes the operator's party in the background until it is done.
func (a *addition) operate() (p *plan.Plan, done func() error) {
	a.t.Helper()
	p, op := a.open(a.origin("").Add(membership.Newcomer{Name: a.name, PeerURL: a.url}))
	op.AwaitRepair = true
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = op.Run(a.t.Context(), p, membership.Operator)
	}()
	a.t.Cleanup(func() { <-ended })
	return p, func() error { <-ended; return err }
}

func (a *addition) joinBy(s *Site, p *plan.Plan) error {
	return a.invited(p, "host-"+a.name, s.Actions()).Run(within(a.t, 2*time.Minute), p, a.name)
}

func TestAllProblemsAtOnce(t *testing.T) {
	slow(t)
	t.Parallel()
	a := newAddition(t, 1)
	a.root = dirhost.New(t, a.name, lab.Tool(t, "etcd-3.5"), a.env).Root
	fixture.Put(t, a.root, "var/lib/etcd/precious", "")
	taken, err := net.Listen("tcp", strings.TrimPrefix(a.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	p, _ := a.operate()
	err = a.joinBy(a.siteOn(nil), p)
	if fail.ExitCode(err) != fail.Unsafe {
		t.Fatalf("got %v, want a refusal", err)
	}
	for problem, advice := range map[string]string{
		"3 problems": "(3) ", "is not empty": "--set-aside", "port in use": "ss -ltnp",
		"cannot join a cluster of etcd 3.6": "install etcd 3.6",
	} {
		if !strings.Contains(err.Error(), problem) || !strings.Contains(fail.AdviceOf(err).String(), advice) {
			t.Errorf("want %q with %q: %v\nhint: %s", problem, advice, err, fail.AdviceOf(err).String())
		}
	}
	a.want(a.ClientOf(t, 0), "m0")
}

func TestVersionThatJoins(t *testing.T) {
	for have, joins := range map[string]bool{"3.4.23": false, "3.5.0": true, "3.6.5": true, "3.7.0": false} {
		if err := checkVersion(*semver.New(have), "3.5.21"); (err == nil) != joins {
			t.Errorf("%s: %v", have, err)
		}
	}
}

// TestStrayEtcd: the new machine's etcd serves a cluster of its own, which steward detects as its endpoint.
func TestStrayEtcd(t *testing.T) {
	slow(t)
	t.Parallel()
	a := newAddition(t, 1)
	appendTo(t, filepath.Join(a.root, "etc/etcd.env"), "ETCD_LISTEN_PEER_URLS="+a.url+
		"\nETCD_INITIAL_ADVERTISE_PEER_URLS="+a.url+"\nETCD_INITIAL_CLUSTER=default="+a.url+"\n")
	stray := dirhost.Host{Root: a.root, Etcd: lab.Tool(t, "etcd-3.6")}
	endpoints := host.Detect(a.root).Etcds[0].ClientURLs()
	cli, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err = errors.Join(err, stray.Do(t.Context(), control.VerbStart, "")); err != nil {
		t.Fatal(err)
	}
	defer cli.Close()
	if _, err := cli.Put(within(t, time.Minute), "key", "value"); err != nil {
		t.Fatal(err)
	}
	pid, questions := stray.PID(), 0
	answering := func(yes bool) *Site {
		s := a.siteOn(nil)
		s.Access.Endpoints = endpoints
		s.Ask = func(context.Context, string) bool { questions++; return yes }
		return s
	}
	p, done := a.operate()
	wantRefused(t, "no", a.joinBy(answering(false), p), fail.Unsafe, "data of another cluster", "--set-aside")
	if stray.PID() != pid {
		t.Error("it was stopped without consent")
	}
	if err := a.joinBy(answering(true), p); err != nil {
		t.Fatal(err)
	}
	kept, _ := filepath.Glob(filepath.Join(a.root, "var/lib/etcd.bak-*/member/snap/db"))
	if err := done(); err != nil || len(kept) != 1 || questions != 2 {
		t.Errorf("%v; %d questions in two runs; kept %q", err, questions, kept)
	}
	a.want(a.ClientOf(t, 0), "m0", "m1")
}

// TestReplaceStartedEmpty: a member has lost its data, and has founded a cluster at its own addresses.
func TestReplaceStartedEmpty(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, lab.EtcdOptions{Members: 3})
	r.Kill(2)
	peer, client, local := r.PeerURL(2), r.Endpoint(2), "http://"+lab.FreeAddr(t)
	stray := dirhost.New(t, "m2", lab.Tool(t, "etcd-3.6"), strings.Join([]string{
		"ETCD_NAME=m2", "ETCD_DATA_DIR=/var/lib/etcd", "ETCD_INITIAL_CLUSTER=m2=" + peer,
		"ETCD_LISTEN_PEER_URLS=" + peer, "ETCD_INITIAL_ADVERTISE_PEER_URLS=" + peer,
		"ETCD_LISTEN_CLIENT_URLS=" + local + "," + client, "ETCD_ADVERTISE_CLIENT_URLS=" + client, "",
	}, "\n"))
	if err := stray.Do(t.Context(), control.VerbStart, ""); err != nil {
		t.Fatal(err)
	}
	var draft plan.Plan
	lab.Eventually(t, time.Minute, "both clusters answer", func() (err error) {
		o := r.origin("")
		if len(o.View.Answering()) < 3 {
			return errors.New(o.View.Silence())
		}
		draft, err = o.Replace(membership.Replacement{Who: "m2"})
		return err
	})
	p, op := r.open(draft, nil)
	a := &addition{rig: r, name: "m2", root: stray.Root}
	site := a.siteOn(nil)
	site.Access.Endpoints, site.Host.SetAside = []string{local}, true
	done := make(chan error, 1)
	go func() { done <- op.Run(within(t, 2*time.Minute), p, membership.Operator) }()
	if err := errors.Join(a.joinBy(site, p), <-done); err != nil {
		t.Fatal(err)
	}
	r.want(r.ClientOf(t, 2), "m0", "m1", "m2")
}

// givingUp is a systemd that does not restart a unit.
type givingUp struct{ control.Services }

func (g givingUp) State(ctx context.Context, unit string) (control.UnitState, error) {
	st, err := g.Services.State(ctx, unit)
	if st.PID == 0 {
		st.Active = "failed"
	}
	return st, err
}

// TestResumeStartsEtcd: the repeated command waited for an etcd that nobody started. The machine also has a
// setting that etcd refuses beside initial-cluster.
func TestResumeStartsEtcd(t *testing.T) {
	slow(t)
	t.Parallel()
	a := newAddition(t, 1)
	appendTo(t, filepath.Join(a.root, "etc/etcd.env"),
		"ETCD_ELECTION_TIMEOUT=1000\nETCD_DISCOVERY_SRV=nowhere..invalid\n")
	p, done := a.operate()
	broken := a.siteOn(map[string]string{"election-timeout": "1"})
	broken.Host.Control.Services = givingUp{broken.Host.Control.Services}
	err := a.joinBy(broken, p)
	wantRefused(t, "a bad setting", err, fail.Failed, "--election-timeout", "the same command")
	if err != nil && strings.Contains(err.Error(), "gave up after") {
		t.Errorf("it has waited for a failed unit: %v", err)
	}
	if err := a.joinBy(a.siteOn(nil), p); err != nil {
		t.Fatal(err)
	}
	if err := done(); err != nil {
		t.Fatal(err)
	}
	a.want(a.ClientOf(t, 0), "m0", "m1")
}
