package cli

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/provider"
)

// fleet is a set of real machines with systemd, steward as installed by `make install`, and a store that all
// of them reach.
type fleet struct {
	t *testing.T
	n *machines.Net
	c *machines.Cluster

	s3       *lab.S3
	identity *age.X25519Identity // decrypts the backups
	// noLock makes setUpAll use a store that ignores conditions, as Garage does.
	noLock bool
	front  *provider.Front
}

// newFleet boots machines. The first ones form a cluster; the others are prepared to join one.
func newFleet(t *testing.T, count, members int, o machines.EtcdOptions) *fleet {
	t.Helper()
	return newFleetWith(t, count, members, o, lab.S3Options{})
}

// newFleetWith is newFleet with a given S3 server.
func newFleetWith(t *testing.T, count, members int, o machines.EtcdOptions, kind lab.S3Options) *fleet {
	t.Helper()
	if testing.Short() {
		t.Skip("boots machines")
	}
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: count, IPv6: o.IPv6})}
	o.Machines = f.n.Machines[:members]
	f.c = machines.Etcd(t, f.n, o)
	kind.Host = f.n.HostIP
	s3 := lab.StartS3(t, kind)
	f.s3 = s3
	ca, err := os.ReadFile(s3.CA.File)
	if err != nil {
		t.Fatal(err)
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	f.identity = id
	for _, m := range f.n.Machines {
		m.InstallSteward(t)
		m.WriteFile(t, "/etc/steward/s3-ca.pem", string(ca), 0o644, "")
		m.WriteFile(t, "/etc/steward/credentials/s3-access-key-id", s3.Access+"\n", 0o600, "")
		m.WriteFile(t, "/etc/steward/credentials/s3-secret-access-key", s3.Secret+"\n", 0o600, "")
		m.WriteFile(t, "/etc/steward/steward.yaml", fmt.Sprintf(
			"store: %s\ns3: {endpoint: %q, ca_file: /etc/steward/s3-ca.pem}\nencryption: {recipients: "+
				"[%s]}\n",
			s3.URL(), s3.Endpoint, id.Recipient()), 0o640, "")
	}
	return f
}

// prepare prepares a machine as a deployment tool does: with a configuration, certificates, and the member
// list that the tool assumes.
func (f *fleet) prepare(machine string) *machines.Member {
	f.t.Helper()
	mem := machines.PrepareEtcd(f.t, f.c, f.n.Machine(machine))
	f.c.Configure(f.t, mem, "somebody=https://192.0.2.1:2380,"+mem.MemberName+"="+mem.PeerURL, "new")
	return mem
}

// planCodes are the codes of the plans whose commands were printed, by plan ID.
var planCodes sync.Map

var printedCode = regexp.MustCompile(`asks for this code: ([0-9A-Z-]{29})\n`)

// learnCode stores the code that a command printed for other machines.
func learnCode(text string) (id string, ok bool) {
	code := printedCode.FindStringSubmatch(text)
	if id = memberPlan.FindString(text); id == "" || code == nil {
		return id, false
	}
	planCodes.Store(id, code[1])
	return id, true
}

// stewardArgs returns the arguments that run steward as on a master, with the code of the plan that they
// name.
func stewardArgs(args ...string) []string {
	all := []string{"env", "CREDENTIALS_DIRECTORY=/etc/steward/credentials"}
	for _, arg := range args {
		if code, ok := planCodes.Load(arg); ok {
			all = append(all, "STEWARD_PLAN_CODE="+code.(string))
		}
	}
	return append(append(all, "steward"), args...)
}

// hurry shortens steward's waits on all machines.
func (f *fleet) hurry() {
	for _, m := range f.n.Machines {
		m.HurrySteward(f.t)
	}
}

// run runs steward on a machine, and expects an exit code.
func (f *fleet) run(code int, m *machines.Machine, args ...string) machines.Result {
	f.t.Helper()
	r := m.Run(f.t.Context(), stewardArgs(args...)...)
	f.t.Logf("%s# steward %s\n%s%s", m.Name, strings.Join(args, " "), r.Stdout, r.Stderr)
	learnCode(r.Stderr)
	if r.Code != code {
		f.t.Fatalf("steward %s on %s: exit code %d, want %d", strings.Join(args, " "), m.Name, r.Code, code)
	}
	return r
}

var memberPlan = regexp.MustCompile(`member-[a-z]+-[0-9a-f]{16}`)

// begin runs a command that makes a plan in the background, and returns once the plan is open.
func (f *fleet) begin(m *machines.Machine, args ...string) (op *machines.Process, id string) {
	f.t.Helper()
	op = m.Exec(f.t, stewardArgs(append(args, "--yes")...)...)
	lab.Eventually(f.t, time.Minute, "a plan is open", func() error {
		var ok bool
		id, ok = learnCode(op.Tail(64 << 10))
		select {
		case <-op.Done():
			f.t.Fatalf("steward %s: %v\n%s", strings.Join(args, " "), op.Err(), op.Tail(4<<10))
		default:
		}
		if !ok {
			return errors.New("none yet")
		}
		return nil
	})
	return op, id
}

// end waits for a command, which must succeed.
func (f *fleet) end(op *machines.Process) {
	f.t.Helper()
	select {
	case <-op.Done():
	case <-time.After(4 * time.Minute):
		f.t.Fatalf("it is still running:\n%s", op.Tail(8<<10))
	}
	f.t.Log(op.Tail(8 << 10))
	if err := op.Err(); err != nil {
		f.t.Fatalf("%v", err)
	}
}

// bring adds a new member with a command on one machine and its own part on the other.
func (f *fleet) bring(by *machines.Machine, mem *machines.Member, args ...string) {
	f.t.Helper()
	op, id := f.begin(by, args...)
	f.run(0, mem.Machine, "member", "join", id, "--yes")
	f.end(op)
	if !slices.Contains(f.c.Members, mem) {
		f.c.Members = append(f.c.Members, mem)
	}
	f.c.WaitHealthy(f.t)
}

// names returns the names of the members, with a star for learners.
func (f *fleet) want(cli *clientv3.Client, want ...string) {
	f.t.Helper()
	list, err := cli.MemberList(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	var got []string
	for _, m := range list.Members {
		name := m.Name
		if m.IsLearner {
			name += "*"
		}
		got = append(got, name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		f.t.Errorf("the members are %q, want %q", got, want)
	}
}

// stallMax is how long writes may be blocked: an election on a busy machine.
var stallMax = lab.Busy(8 * time.Second)

// TestMachinesGrowAndShrink grows a kubespray cluster from one master to three, and shrinks it again, under a
// constant write load.
func TestMachinesGrowAndShrink(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	f := newFleet(t, 3, 1, machines.EtcdOptions{})
	m1 := f.n.Machines[0]
	cli := f.c.Client(t, f.c.Members[0].Endpoint)
	w := machines.Write(t, f.c.ClientConfig(t), machines.WriterOptions{})
	late := f.brokenOff(m1, f.prepare("m2"))
	f.want(cli, "etcd1")
	for i, name := range []string{"m2", "m3"} {
		mem := late
		if i > 0 {
			mem = f.prepare(name)
		}
		f.bring(m1, mem, "member", "add", mem.MemberName, mem.PeerURL)
		f.want(cli, []string{"etcd1", "etcd2", "etcd3"}[:i+2]...)
		w.SetEndpoints(f.c.Endpoints()...)
	}
	f.run(4, m1, "member", "remove", "etcd3", "--yes")
	r := f.run(0, m1, "member", "remove", "etcd3", "--force", "the test shrinks it", "--yes")
	w.SetEndpoints(f.c.Endpoints()[:2]...)
	f.run(0, f.n.Machine("m2"), "member", "remove", "etcd2", "--yes") // on its own machine
	w.SetEndpoints(f.c.Endpoints()[:1]...)
	f.want(cli, "etcd1")
	m3 := f.n.Machine("m3") // late, but its data still identify it as the removed member
	f.run(0, m3, "plan", "run", memberPlan.FindString(r.Stderr), "--party", "etcd3", "--yes")
	m3.Must(t, "sh", "-c",
		"test ! -e /var/lib/etcd/member && ls -d /var/lib/etcd.bak-* && ! systemctl is-active etcd")
	w.Finish(t, cli).Check(t, stallMax)
}

// brokenOff begins an addition whose new machine cannot start etcd and loses its power, and interrupts it
// with Ctrl-C: no learner may be left. The machine is unchanged after it has booted again.
func (f *fleet) brokenOff(by *machines.Machine, mem *machines.Member) *machines.Member {
	f.t.Helper()
	before := mem.ReadFile(f.t, mem.Files.Config)
	const broken = "/etc/systemd/system/etcd.service.d/broken.conf" // no check can know
	mem.WriteFile(f.t, broken, "[Service]\nExecStartPre=/bin/false\n", 0o644, "")
	op, id := f.begin(by, "member", "add", mem.MemberName, mem.PeerURL)
	join := mem.Exec(f.t, stewardArgs("member", "join", id, "--yes")...)
	lab.Eventually(f.t, time.Minute, "the new machine waits for its etcd", func() error {
		if text := join.Tail(64 << 10); !strings.Contains(text, "wait-started: wait until") {
			return errors.New(text)
		}
		return nil
	})
	mem.PowerCut(f.t)
	if err := op.Signal(unix.SIGINT); err != nil {
		f.t.Fatal(err)
	}
	// the signal ends nsenter first, and steward later
	lab.Eventually(f.t, time.Minute, "the learner is removed again", func() error {
		if text := op.Tail(64 << 10); !strings.Contains(text, "steward: interrupted") ||
			!strings.Contains(text, "removed the learner; ") {
			return errors.New(text)
		}
		return nil
	})
	mem.Boot(f.t)
	// A rollback of the plan is no consent to undo the changes here, and neither is the --yes of the first
	// command.
	written := mem.ReadFile(f.t, mem.Files.Config)
	r := f.run(4, mem.Machine, "member", "join", id, "--yes")
	if want := "\nhint: steward plan rollback " + id + " --party " + mem.MemberName +
		"\n"; !strings.Contains(r.Stderr, want) {
		f.t.Errorf("no %q in %s", want, r.Stderr)
	}
	if after := mem.ReadFile(f.t, mem.Files.Config); after != written || after == before {
		f.t.Errorf("before it rejoined, the configuration was\n%s\nand now it is\n%s", written, after)
	}
	// its first step preceded the operator's: each waits for the other
	back := mem.Exec(f.t, stewardArgs("plan", "rollback", id, "--party", mem.MemberName, "--yes")...)
	f.run(0, by, "plan", "rollback", id, "--party", "operator", "--yes")
	f.end(back)
	if after := mem.ReadFile(f.t, mem.Files.Config); after != before {
		f.t.Errorf("the configuration is\n%s\nwant\n%s", after, before)
	}
	mem.Script(f.t, "rm "+broken+"; systemctl daemon-reload")
	return mem
}

// wipe deletes a machine's disk. Its etcd then crash-loops with the old identity and no data.
func (f *fleet) wipe(m *machines.Member) {
	f.t.Helper()
	f.c.Stop(f.t, m)
	m.Script(f.t, fmt.Sprintf("mv %s %s.lost", m.DataDir, m.DataDir))
	f.c.Start(f.t, m)
}

// TestMachinesReplace replaces a master with a lost disk at its own address, with a power failure in the
// middle, and a permanently lost one at another address and by another name, which comes back too late. All
// this under a constant write load.
func TestMachinesReplace(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 4, 3, machines.EtcdOptions{Flavour: machines.DropIn})
	f.hurry()
	m1, lost, burnt := f.n.Machines[0], f.c.Members[2], f.c.Members[1]
	cli := f.c.Client(t, f.c.Members[0].Endpoint)
	w := machines.Write(t, f.c.ClientConfig(t, f.c.Endpoints()[:2]...), machines.WriterOptions{})
	f.wipe(lost)
	lab.Eventually(t, time.Minute, "the wiped member does not answer", func() error {
		if r := m1.Run(t.Context(), stewardArgs("member", "replace", "m3", "--dry-run")...); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	op, id := f.begin(m1, "member", "replace", "m3")
	join := lost.Exec(t, stewardArgs("member", "join", id, "--yes")...)
	lab.Eventually(t, 3*time.Minute, "the learner is added", func() error {
		if text := join.Tail(64 << 10); !strings.Contains(text, "start: start etcd") {
			return errors.New(text)
		}
		return nil
	})
	lost.PowerCut(t)
	lost.Boot(t)
	planCodes.Delete(id) // the machine has stored the code, and does not ask again
	f.run(0, lost.Machine, "member", "join", id, "--yes")
	<-op.Done()
	// a power cut does not hit all processes at once: a survivor may have reported its step as failed
	if op.Err() != nil {
		if text := op.Tail(64 << 10); !strings.Contains(text, "failed on m3") {
			t.Fatalf("member replace: %v\n%s", op.Err(), text)
		}
		f.run(0, m1, "plan", "run", id, "--party", "operator", "--yes")
	}
	f.c.WaitHealthy(t)
	f.want(cli, "m1", "m2", "m3")

	// etcd replaces its peers when it takes the leader's snapshot, as a new member does, and may count a
	// connection too many from then on. The next death could not be confirmed without --force.
	lost.Systemctl(t, "restart", "etcd")
	f.c.WaitHealthy(t)

	burnt.PowerCut(t)
	w.SetEndpoints(f.c.Endpoints()[0], f.c.Endpoints()[2])
	mem := f.prepare("m4")
	f.c.Members = []*machines.Member{f.c.Members[0], lost}
	lab.Eventually(t, time.Minute, "the dead member is reported", func() error {
		if r := m1.Run(t.Context(), stewardArgs("member", "replace", "m2", "--peer-url", mem.PeerURL,
			"--dry-run")...); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	op, id = f.begin(m1, "member", "replace", burnt.PeerURL, "--peer-url", mem.PeerURL, "--name", "m4")
	f.run(0, mem.Machine, "member", "join", id, "--yes")
	f.end(op)
	f.c.Members = append(f.c.Members, mem)
	f.c.WaitHealthy(t)
	f.want(cli, "m1", "m3", "m4")
	// etcd finds that it was removed, and exits; systemd restarts it until steward stops the unit
	burnt.Boot(t)
	f.run(0, burnt.Machine, "plan", "run", id, "--party", "old-m2", "--yes")
	if state := burnt.Property(t, "etcd", "ActiveState"); state != "inactive" {
		t.Errorf("etcd of the removed member is %s", state)
	}
	burnt.Must(t, "sh", "-c", "test ! -e /var/lib/etcd/member && ls -d /var/lib/etcd.bak-*")
	w.Finish(t, cli).Check(t, stallMax)
}

// TestMachinesStaticPods replaces a live kubeadm master with IPv6 at its own address, with --force, and
// removes it. The API server on the machine of the command learns about the removal.
func TestMachinesStaticPods(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{Flavour: machines.StaticPod, IPv6: true})
	m1, sick := f.n.Machines[0], f.c.Members[2]
	cli := f.c.Client(t, f.c.Members[0].Endpoint)
	w := machines.Write(t, f.c.ClientConfig(t, f.c.Endpoints()[:2]...), machines.WriterOptions{})
	r := f.run(4, m1, "member", "replace", sick.MemberName, "--yes")
	if !strings.Contains(r.Stderr, "only a dead member is replaced") ||
		!strings.Contains(r.Stderr, "--force") {
		t.Errorf("a live member is replaced: %s", r.Stderr)
	}
	f.bring(m1, sick, "member", "replace", sick.MemberName, "--force", "its disk is slow")
	f.want(cli, "m1", "m2", "m3")
	m1.WriteFile(t, "/etc/kubernetes/manifests/kube-apiserver.yaml", fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: kube-apiserver, namespace: kube-system}
spec:
  hostNetwork: true
  containers:
  - name: kube-apiserver
    image: registry.k8s.io/kube-apiserver:v1.33.0
    command:
    - kube-apiserver
    # all masters
    - --etcd-servers=%s,%s
    - --secure-port=6443
`, f.c.Members[0].Endpoint, sick.Endpoint), 0o600, "")
	f.run(0, m1, "member", "remove", sick.MemberName, "--force", "the test shrinks it", "--yes")
	if text := m1.ReadFile(t, "/etc/kubernetes/manifests/kube-apiserver.yaml"); strings.Contains(text,
		sick.Endpoint) || !strings.Contains(text, "--etcd-servers="+f.c.Members[0].Endpoint) {
		t.Errorf("the API server asks %s", text)
	}
	w.Finish(t, cli).Check(t, stallMax)
}
