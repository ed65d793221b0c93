package rolling

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/internal/probe"
)

// The schemes that members serve on their client port. Sessions use the first.
var schemesOf = map[string][]string{"plaintext": {"http"}, "mixed": {"https", "http"}, "tls": {"https"}}

// A rig is a cluster with a session for each member.
type rig struct {
	*lab.Cluster
	t        *testing.T
	schemes  []string
	ids      []uint64
	sessions []*MoveSession
	said     []string
	password string // of root
	runs     int
	peerTLS  [3]bool
}

func needNftables(t *testing.T) {
	t.Helper()
	lab.SkipShort(t)
	lab.NeedRoot(t)
}

func newRig(t *testing.T, version, serves string, members int, flags ...string) *rig {
	t.Helper()
	needNftables(t)
	ca := lab.NewCA(t)
	peer := ca.Issue(t, "peer", time.Now().Add(lab.Valid))
	r := &rig{t: t, schemes: schemesOf[serves], Cluster: lab.StartEtcd(t, lab.EtcdOptions{
		Version: version, Members: members, TLS: serves != "plaintext", UnsafeNoFsync: !lab.Soaking(),
		ExtraArgs: append([]string{
			"--peer-cert-file", peer.Cert, "--peer-key-file", peer.Key, "--peer-trusted-ca-file", ca.File,
		}, flags...),
	})}
	for i := range members {
		st, err := r.ClientOf(t, i).Status(t.Context(), r.Endpoint(i))
		if err != nil {
			t.Fatal(err)
		}
		r.ids = append(r.ids, st.Header.MemberId)
		if serves == "mixed" {
			r.restart(i, "--listen-client-urls", r.Endpoint(i)+","+r.config("http").Endpoints[i])
		}
	}
	return r
}

func (r *rig) port(i int) int {
	_, addr, _ := strings.Cut(r.Endpoint(i), "://")
	return int(netip.MustParseAddrPort(addr).Port())
}

func (r *rig) config(scheme string) clientv3.Config {
	conf := clientv3.Config{Logger: zap.NewNop()}
	for i := range r.Members {
		conf.Endpoints = append(conf.Endpoints, fmt.Sprintf("%s://127.0.0.1:%d", scheme, r.port(i)))
	}
	if scheme == "https" {
		conf.TLS = r.TLSConfig(r.t)
	}
	if r.password != "" {
		conf.Username, conf.Password = "root", r.password
	}
	return conf
}

func (r *rig) connect(scheme string) *clientv3.Client {
	cli, err := clientv3.New(r.config(scheme))
	r.must(err)
	r.t.Cleanup(func() { _ = cli.Close() })
	return cli
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) access(scheme string) probe.Access {
	c := r.config(scheme)
	return probe.Access{
		Endpoints: c.Endpoints, TLS: c.TLS, Username: c.Username, Password: c.Password, Timeout: time.Minute,
	}
}

// startSessions replaces all sessions.
func (r *rig) startSessions(off bool) {
	for _, s := range r.sessions {
		s.Close()
	}
	r.sessions = nil
	a := r.access(r.schemes[0])
	for i, id := range r.ids {
		s := StartMoveSession(MoveOptions{
			Plan: "test", Member: id, Ports: []int{r.port(i)}, Off: off,
			Access: func() (probe.Access, error) { return a, nil },
			Say:    func(format string, a ...any) { r.said = append(r.said, fmt.Sprintf(format, a...)) },
		})
		r.t.Cleanup(s.Close)
		r.sessions = append(r.sessions, s)
	}
}

func (r *rig) leader() (i int) {
	lab.Eventually(r.t, time.Minute, "a member leads", func() error {
		v, err := probe.Settled(r.t.Context(), r.access(r.schemes[0]), probe.Options{})
		r.must(err)
		if i = slices.Index(r.ids, v.Agreed().Leader); i < 0 {
			return fmt.Errorf("the leader is %x", v.Agreed().Leader)
		}
		return nil
	})
	return i
}

func (r *rig) follower() int { return (r.leader() + 1) % len(r.ids) }

func (r *rig) moveLeader() {
	from := r.leader()
	to := (from + 1) % len(r.ids)
	r.must(r.sessions[from].MoveLeader(r.t.Context(), r.ids[to]))
	if now := r.leader(); now != to {
		r.t.Errorf("member %d leads, want %d", now, to)
	}
}

func (r *rig) restart(i int, flags ...string) {
	r.must(r.Members[i].Proc.Signal(syscall.SIGTERM))
	<-r.Members[i].Proc.Done()
	r.RestartWith(r.t, i, flags...)
	r.WaitHealthy(r.t, i)
	time.Sleep(time.Second) // the clients' backoff: they should be connected at the next restart
}

func (r *rig) restartFollower() { r.restart(r.follower()) }

// restartWatched restarts a follower that has a watch for each scheme.
func (r *rig) restartWatched() {
	i := r.follower()
	for _, scheme := range r.schemes {
		conf := r.config(scheme)
		conf.Endpoints = conf.Endpoints[i : i+1]
		cli, err := clientv3.New(conf)
		r.must(err)
		defer func() { _ = cli.Close() }()
		<-cli.Watch(r.t.Context(), "/load/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	}
	r.restart(i)
}

// underLoad repeats an operation while one client for each scheme writes. It returns the failed writes.
func (r *rig) underLoad(name string, rounds, rate int, operation func()) (failed int) {
	r.t.Helper()
	var writers []*load.Writer
	for _, scheme := range r.schemes {
		r.runs++
		writers = append(writers, load.Start(r.t, r.config(scheme),
			load.Options{Prefix: fmt.Sprintf("/load/%d/", r.runs), Rate: rate}))
	}
	writers[0].Await(r.t, rate/2)
	times := []time.Time{time.Now()}
	for range rounds {
		operation()
		writers[0].Await(r.t, rate/4)
		times = append(times, time.Now())
	}
	for i, w := range writers {
		report, bad := w.Stop(), 0
		for n := range rounds {
			bad += min(1, len(report.Between(times[n], times[n+1]).Failed))
		}
		r.t.Logf("%s, %s: failures in %d of %d rounds of %.1f s: %v %q", name, r.schemes[i], bad, rounds,
			times[rounds].Sub(times[0]).Seconds()/float64(rounds), report, r.said)
		cli := r.connect(r.schemes[0])
		if lost := report.Lost(r.t, cli); len(lost) > 0 {
			r.t.Errorf("%s: lost %q", name, lost)
		}
		_ = cli.Close()
		failed += len(report.Failed)
	}
	return failed
}
