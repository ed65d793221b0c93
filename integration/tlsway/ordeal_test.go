package tlsway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/integration/machines"
	"etcd-steward/membership/pki/rollout"
)

// An ordeal is a way whose plans are disturbed. The package comment has the method.
type ordeal struct {
	*way
	random *rand.Rand
	daemon bool
	// reader is a client that all members accept now.
	reader client
	active map[client]*load.Writer
	// counted is the number of writers whose reports have been collected.
	counted int
}

// The flavours of the three masters.
var (
	allUnits = slices.Repeat([]machines.Flavour{machines.Kubespray}, 3)
	allPods  = slices.Repeat([]machines.Flavour{machines.StaticPod}, 3)
	assorted = []machines.Flavour{machines.StaticPod, machines.Kubespray, machines.DropIn}
)

var planKinds = []string{rollout.Enable, rollout.RotateLeaf, rollout.RotateCA}

const (
	// electionTimeout is kubespray's. With etcd's own, an overloaded host causes elections.
	electionTimeout = 5 * time.Second
	safeFlags       = " --safe --peer-port 2390"
)

func newOrdeal(t *testing.T, version string, flavours []machines.Flavour) *ordeal {
	w := &way{t: t, dir: t.TempDir(), net: machines.Start(t, machines.Options{Count: 3})}
	c := &machines.Cluster{Opts: machines.EtcdOptions{
		Version: version, PlainHTTP: true, Token: "ordeal", Settings: map[string]string{
			"election-timeout": fmt.Sprint(electionTimeout.Milliseconds()), "heartbeat-interval": "250",
			"snapshot-count": "10000",
		},
	}}
	for i, m := range w.net.Machines {
		m.InstallSteward(t)
		m.Install(t, machines.TestsOf(t, "cmd/steward"), "/usr/local/bin/mortal-steward")
		c.Opts.Flavour = flavours[i]
		c.Members = append(c.Members, machines.PrepareEtcd(t, c, m))
	}
	for i, m := range c.Members {
		c.Opts.Flavour = flavours[i]
		c.Configure(t, m, c.InitialCluster(), "new")
		c.Start(t, m)
	}
	w.cluster = c
	w.configureSteward()
	w.net.Machines[0].Install(t, lab.Tool(t, "age-keygen"), "/usr/local/bin/age-keygen")
	w.net.Machines[0].Script(t, `cd /root; age-keygen -o key.txt; ln -s key.txt new-key.txt
for ca in etcd-ca new-ca; do steward tls init $ca --recipient "$(age-keygen -y key.txt)"; done`)
	c.WaitHealthy(t)
	w.issueClients()
	return &ordeal{way: w, random: rand.New(rand.NewPCG(lab.Seed(t), 0)), active: map[client]*load.Writer{}}
}

// withDaemon starts stewardd. Most ordeals omit it, since etcd waits 14 s for its watch before it stops.
func (o *ordeal) withDaemon() *ordeal {
	o.net.Machines[1].Systemctl(o.t, "start", "stewardd")
	o.daemon = true
	return o
}

func (o *ordeal) logf(format string, a ...any) {
	o.t.Helper()
	o.t.Logf(time.Now().Format("15:04:05.000 ")+format, a...)
}

// writeAs starts writers for these clients, and then stops all others.
func (o *ordeal) writeAs(clients ...client) {
	for _, c := range clients {
		if o.reader = c; o.active[c] == nil {
			o.active[c] = o.startWriter(c)
		}
	}
	for c, writer := range o.active {
		if !slices.Contains(clients, c) {
			writer.Stop()
			delete(o.active, c)
		}
	}
}

// followPlan gives the writers other files when docs/operate/tls.md asks for it.
func (o *ordeal) followPlan(p point) {
	switch p.moment + " " + p.step.Action {
	case "before do " + rollout.ActionSwitchClients:
		o.writeAs(plaintext, oldOnly)
	case "before do " + rollout.ActionAwaitClients, "before undo " + rollout.ActionConfirmTrust:
		o.writeAs(oldOnly)
	case "before undo " + rollout.ActionServe:
		o.writeAs(plaintext)
	case "before do " + rollout.ActionConfirmTrust:
		o.writeAs(client{"both", "old"})
	case "before do " + rollout.ActionConfirmCertificates:
		o.writeAs(client{"both", "new"})
	}
}

// collectWrites stops the writers, and returns the sum of their reports. A lost write fails the test.
func (o *ordeal) collectWrites() (sum load.Report) {
	o.writeAs()
	cli := o.connect(o.reader)
	defer func() { _ = cli.Close() }()
	for _, writer := range o.writers[o.counted:] {
		r := writer.Stop()
		if lost := r.Lost(o.t, cli); len(lost) > 0 {
			o.t.Errorf("lost %d writes, first %s", len(lost), lost[0])
		}
		sum.Acknowledged, sum.Failed = sum.Acknowledged+r.Acknowledged, append(sum.Failed, r.Failed...)
	}
	o.counted = len(o.writers)
	// The keys slow every restart down. A compaction would make stewardd start over.
	if lab.Soaking() && !o.daemon {
		gone, err := cli.Delete(o.t.Context(), "/load/", clientv3.WithPrefix())
		must(o.t, err)
		_, err = cli.Compact(o.t.Context(), gone.Header.Revision, clientv3.WithCompactPhysical())
		must(o.t, err)
	}
	return sum
}

// wantNoFailure logs a result, and fails the test if a write has failed since the last one.
func (o *ordeal) wantNoFailure(result string) {
	o.t.Helper()
	r := o.collectWrites()
	o.logf("result: %s; %d writes, %d failed", result, r.Acknowledged, len(r.Failed))
	if len(r.Failed) > 0 {
		o.t.Errorf("failed writes: %v", r.Failed[:min(len(r.Failed), 20)])
	}
}

// askMember makes a linearizable read at one member, over a new connection, and reports whether it leads.
func (o *ordeal) askMember(c client, m *machines.Member, limit time.Duration) (leads bool, err error) {
	cfg := o.clientConfig(c)
	cfg.Endpoints = []string{c.endpoint(m)}
	cli, err := clientv3.New(cfg)
	must(o.t, err)
	defer func() { _ = cli.Close() }()
	ctx, cancel := context.WithTimeout(o.t.Context(), limit)
	defer cancel()
	if _, err := cli.Get(ctx, "health"); err != nil {
		return false, err
	}
	st, err := cli.Status(ctx, c.endpoint(m))
	return err == nil && st.Leader == st.Header.MemberId, err
}

// awaitMember repeats askMember until it succeeds.
func (o *ordeal) awaitMember(c client, m *machines.Member) (leads bool) {
	o.t.Helper()
	lab.Eventually(o.t, patience, fmt.Sprint(m.Name, " serves the client ", c), func() (err error) {
		leads, err = o.askMember(c, m, lab.Busy(3*time.Second))
		return err
	})
	return leads
}

// wantServed checks that every member serves one client and not the other, and that stewardd works.
func (o *ordeal) wantServed(accepted, rejected client) {
	o.t.Helper()
	for _, m := range o.cluster.Members {
		o.awaitMember(accepted, m)
		if _, err := o.askMember(rejected, m, time.Second/2); err == nil {
			o.t.Errorf("%s serves the client %v", m.Name, rejected)
		}
	}
	if o.daemon {
		o.awaitDaemon(accepted, "received")
	}
}

// snapshot lists the members, the arguments of their processes, and the owner, mode and hash of the files in
// /etc. It leaves out the copies that steward keeps, and the annotation by which it restarts a pod.
func (o *ordeal) snapshot() (lines []string) {
	for _, m := range o.net.Machines {
		for line := range strings.Lines(m.Script(o.t, `pgrep -ax etcd | cut -d ' ' -f 2-
files() { find /etc '(' -name '*.steward-*' -o -name '*.undone-tls-*' ')' -prune -o "$@"; }
files ! -type d -printf '%p %u:%g %M %l\n'
files -type f ! -name etcd.yaml -exec md5sum {} +
files -name etcd.yaml -exec grep -v etcd-steward/restarted {} + | md5sum`)) {
			lines = append(lines, m.Name+": "+line)
		}
	}
	cli := o.connect(o.reader)
	defer func() { _ = cli.Close() }()
	list, err := cli.MemberList(o.t.Context())
	must(o.t, err)
	for _, m := range list.Members {
		lines = append(lines, m.String())
	}
	return slices.Sorted(slices.Values(lines))
}
