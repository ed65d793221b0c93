package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// blindRuns is how often a cluster is asked for its health of which two members swallow every packet.
const blindRuns = 5

// health measures how long `steward health` takes while two of five members swallow every packet.
func (b *bench) health() {
	n := machines.Start(b, machines.Options{Count: 5})
	c := machines.Etcd(b, n, machines.EtcdOptions{})
	for _, m := range n.Machines[3:] {
		m.Blackhole(b, n.HostIP)
	}
	var took []float64
	for range blindRuns {
		cmd := exec.Command(filepath.Join(lab.Root(), "bin", "steward"), "health", "-o", "json",
			"--endpoints", strings.Join(c.Endpoints(), ","),
			"--cacert", c.CA.File, "--cert", c.Pair.Cert, "--key", c.Pair.Key)
		start := time.Now()
		out, err := cmd.Output()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 3 {
			b.Fatalf("steward health: %v, want exit code 3: %s", err, out)
		}
		took = append(took, time.Since(start).Seconds())
	}
	b.limit("`steward health` of five members, two of which swallow every packet", 5, "s", took)
}

// master is a cluster of machines, of which the last loses its disk again and again.
type master struct {
	b    *bench
	c    *machines.Cluster
	lost *machines.Member
}

// replaceMB bounds the database: three machines share one disk.
const replaceMB = 2000

// rejoinLimit is how much longer than the script `steward recover` may take.
const rejoinLimit = 1.5

// replaces compares `steward recover` on a wiped member with a script of etcdctl: snapshot, remove, add as a
// learner, configure, start, promote, until all are healthy. steward's time includes watching the learner
// keep up, and comparing the data of all members.
func (b *bench) replaces() {
	n := machines.Start(b, machines.Options{Count: 3})
	c := machines.Etcd(b, n, machines.EtcdOptions{
		Settings: map[string]string{"quota-backend-bytes": "8589934592", "snapshot-count": "10000"},
	})
	m := &master{b: b, c: c, lost: c.Members[2]}
	b.equip(n, n.Machines[0], m.lost.Machine)
	fill := min(b.mb, replaceMB)
	fmt.Fprintf(os.Stderr, "bench: loading %d MB into three members\n", fill)
	lab.Fill(b, c.Client(b), lab.FillOptions{Keys: fill * 1e6 / perKey, ValueSize: valueBytes, Seed: 1})
	b.startDaemons(n.Machines[0], m.lost.Machine)
	var ours, script []float64
	runs := []func(){
		func() { m.lose(); ours = append(ours, b.recovers(m.lost.Machine, "steward recover", whole)) },
		func() { m.lose(); script = append(script, m.script()) },
	}
	earlier := make([][]float64, len(b.releases))
	for i, dir := range b.releases {
		program, err := os.ReadFile(lab.Path(dir + "/steward"))
		if err != nil {
			b.Fatalf("read a release: %v", err)
		}
		path := "/opt/" + filepath.Base(dir) + "/steward"
		m.lost.WriteFile(b, path, string(program), 0o755, "")
		runs = append(runs, func() {
			m.lose()
			earlier[i] = append(earlier[i], b.recovers(m.lost.Machine, path+" recover", whole))
		})
	}
	b.inTurn(runs...)
	b.waited(fmt.Sprintf("`steward recover` on a wiped member of %d MB, until the cluster is whole", fill), ours)
	b.ratio("the same against a script of etcdctl", rejoinLimit, "steward", ours, "script", script)
	for i, dir := range b.releases {
		name := filepath.Base(dir)
		b.ratio("release "+name+" against that script", 0, name, earlier[i], "script", script)
	}
}

// equip installs steward on machines, with a store in S3. The rig that it returns has that and the identity.
func (b *bench) equip(n *machines.Net, on ...*machines.Machine) *rig {
	s3 := lab.StartS3(b, lab.S3Options{Host: n.HostIP})
	r := &rig{dir: b.TempDir(), s3: s3}
	r.newIdentity(b)
	ca, err := exec.Command("cat", s3.CA.File).Output()
	if err != nil {
		b.Fatalf("read the store's CA: %v", err)
	}
	for _, x := range on {
		x.InstallSteward(b)
		x.WriteFile(b, "/etc/steward/s3-ca.pem", string(ca), 0o644, "")
		x.WriteFile(b, "/etc/steward/credentials/s3-access-key-id", s3.Access+"\n", 0o600, "")
		x.WriteFile(b, "/etc/steward/credentials/s3-secret-access-key", s3.Secret+"\n", 0o600, "")
		x.WriteFile(b, "/etc/steward/steward.yaml", fmt.Sprintf(
			"store: %s\ns3: {endpoint: %q, ca_file: /etc/steward/s3-ca.pem}\nencryption: {recipients: "+
				"[%s]}\n",
			s3.URL(), s3.Endpoint, r.recipient), 0o640, "")
	}
	return r
}

// startDaemons returns once the store has a backup, and a change log that is current.
func (b *bench) startDaemons(on ...*machines.Machine) {
	var setup struct {
		JoinCode string `json:"join_code"`
	}
	err := json.Unmarshal([]byte(on[0].Must(b, "steward", "setup", "--yes", "-o", "json")), &setup)
	if err != nil {
		b.Fatalf("read the answer of setup: %v", err)
	}
	for _, m := range on[1:] {
		m.WriteFile(b, "/root/code", setup.JoinCode, 0o600, "")
		m.Must(b, "steward", "setup", "--join", "--code-file", "/root/code", "--yes")
	}
	lab.Eventually(b, 10*time.Minute, "the daemon has a backup and records", func() error {
		return on[0].Run(b.Context(), "sh", "-c",
			`steward health -o json | grep -c -e '"recorded_through"' -e '"newest_id"' | grep -x 2`).Err()
	})
}

// whole ends every finished recovery.
const whole = "The cluster is whole"

// recovers returns the seconds that a `steward recover` takes, which must print some words.
func (b *bench) recovers(m *machines.Machine, command, want string) float64 {
	start := time.Now()
	op := m.Exec(b, "bash", "-o", "pipefail", "-c",
		command+` --yes 2>&1 | while read -r line; do echo "$SECONDS s: $line"; done`)
	<-op.Done()
	took, screen := time.Since(start).Seconds(), op.Tail(32<<10)
	if op.Err() != nil || !strings.Contains(screen, want) {
		b.Fatalf("recover has not finished: %v\n%s", op.Err(), screen)
	}
	fmt.Fprintf(os.Stderr, "bench: %s\n%s\n", command, screen) // to see which step took the time
	return took
}

// lose kills the last member and takes its disk away, and waits until the others agree on a leader.
func (m *master) lose() {
	m.lost.Script(m.b, fmt.Sprintf(
		"systemctl kill -s KILL etcd || true; systemctl stop etcd; "+
			"systemctl disable -q etcd; rm -r %s", m.lost.DataDir))
	rest := m.c.Members[:2]
	m.c.WaitHealthy(m.b, rest...)
	lab.Eventually(m.b, time.Minute, "the others agree on a leader", func() error {
		var leaders []uint64
		for _, x := range rest {
			cli := m.c.Client(m.b, x.Endpoint)
			st, err := cli.Status(m.b.Context(), x.Endpoint)
			_ = cli.Close()
			if err != nil {
				return err
			}
			leaders = append(leaders, st.Leader)
		}
		if leaders[0] == 0 || leaders[0] != leaders[1] {
			return fmt.Errorf("%x", leaders)
		}
		return nil
	})
}

// script is what people have in their runbooks.
func (m *master) script() float64 {
	start := time.Now()
	survivors := strings.Join(m.c.Endpoints()[:2], ",")
	etcdctl := func(args ...string) (string, error) {
		cmd := exec.Command(lab.Tool(m.b, "etcdctl"), append([]string{
			"--endpoints", survivors, "--cacert", m.c.CA.File, "--cert", m.c.Pair.Cert,
			"--key", m.c.Pair.Key,
		}, args...)...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	must := func(args ...string) string {
		out, err := etcdctl(args...)
		if err != nil {
			m.b.Fatalf("etcdctl %s: %v: %s", strings.Join(args, " "), err, out)
		}
		return out
	}
	if out, err := exec.Command(lab.Tool(m.b, "etcdctl"), "--endpoints", m.c.Endpoints()[0], "--cacert",
		m.c.CA.File, "--cert", m.c.Pair.Cert, "--key", m.c.Pair.Key,
		"snapshot", "save", filepath.Join(m.b.TempDir(), "before.db")).CombinedOutput(); err != nil {
		m.b.Fatalf("snapshot save: %v: %s", err, out)
	}
	old := ""
	for line := range strings.Lines(must("member", "list")) {
		if f := strings.Split(line, ", "); len(f) > 2 && f[2] == m.lost.MemberName {
			old = f[0]
		}
	}
	must("member", "remove", old)
	var added string
	// it wants its members to have been connected for 5 s
	lab.Eventually(m.b, time.Minute, "etcd takes a learner", func() (err error) {
		added, err = etcdctl("member", "add", m.lost.MemberName, "--learner", "--peer-urls", m.lost.PeerURL)
		return err
	})
	initial := regexp.MustCompile(`ETCD_INITIAL_CLUSTER="(.*)"`).FindStringSubmatch(added)
	id := regexp.MustCompile(`Member\s+([0-9a-f]+) added`).FindStringSubmatch(added)
	if initial == nil || id == nil {
		m.b.Fatalf("etcdctl member add printed %s", added)
	}
	m.lost.Script(m.b, "install -d -o etcd -g etcd -m 0700 "+m.lost.DataDir)
	m.c.Configure(m.b, m.lost, initial[1], "existing")
	m.c.Start(m.b, m.lost)
	lab.Eventually(m.b, 5*time.Minute, "the learner is promoted", func() error {
		out, err := etcdctl("member", "promote", id[1])
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	m.c.WaitHealthy(m.b)
	return time.Since(start).Seconds()
}
