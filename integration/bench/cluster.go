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

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// lostCluster is a cluster of machines that is restored again and again from one backup.
type lostCluster struct {
	b       *bench
	c       *machines.Cluster
	r       *rig
	id, url string // of the backup, and of its data
}

// clusters compares `steward restore plan` and `restore run` on three masters with a script that fetches,
// decrypts and restores on all of them at once with stock tools. Both are measured from the operator's yes
// until all members have the same HashKV.
func (b *bench) clusters() {
	n := machines.Start(b, machines.Options{Count: 3})
	c := machines.Etcd(b, n, machines.EtcdOptions{
		Settings: map[string]string{"quota-backend-bytes": "8589934592", "snapshot-count": "10000"},
	})
	l := &lostCluster{b: b, c: c, r: b.equip(n, n.Machines...)}
	fill := min(b.mb, replaceMB)
	fmt.Fprintf(os.Stderr, "bench: loading %d MB into three members\n", fill)
	for _, m := range c.Members {
		c.Stop(b, m)
		lab.FillOffline(b, filepath.Join(m.Root, m.DataDir),
			lab.FillOptions{Keys: fill * 1e6 / perKey, ValueSize: valueBytes, Seed: 1})
		c.Start(b, m)
	}
	c.WaitHealthy(b)
	l.backUp()
	var ours, script, planning, total []float64
	for range b.rounds {
		plan, run := l.steward()
		ours, planning, total = append(ours, run), append(planning, plan), append(total, plan+run)
		script = append(script, l.script())
	}
	b.waited(fmt.Sprintf("restoring three masters of %d MB, until etcd runs on all with equal hashes", fill), total)
	b.ratio("the same against download, `age -d`, `zstd -d` and `etcdutl` on all at once", 0.8,
		"steward", total, "script", script)
	b.limit("the trial restore before the question, which the script lacks", 30, "s", planning)
	b.ratio("the rest against that script", 1, "steward", ours, "script", script)
}

const (
	stopByHand  = "systemctl stop etcd; mv /var/lib/etcd /var/lib/etcd.old"
	startByHand = "chown -R etcd:etcd /var/lib/etcd; systemctl start --no-block etcd"
)

func (l *lostCluster) etcdutlArgs(m *machines.Member, snapshot, data, token string) []string {
	return []string{
		"snapshot", "restore", snapshot, "--data-dir", data, "--name", m.MemberName,
		"--initial-cluster", l.c.InitialCluster(), "--initial-cluster-token", token,
		"--initial-advertise-peer-urls", m.PeerURL, "--bump-revision", "1000000000", "--mark-compacted",
	}
}

func (l *lostCluster) backUp() {
	m1 := l.c.Members[0]
	m1.Must(l.b, "steward", "backup", "create")
	var list backup.Listing
	doc := m1.Must(l.b, "steward", "backup", "list", "-o", "json")
	if err := json.Unmarshal([]byte(doc), &list); err != nil || len(list.Backups) != 1 {
		l.b.Fatalf("backup list: %v: %s", err, doc)
	}
	l.id = string(list.Backups[0].ID)
	var about backup.Description
	show := m1.Must(l.b, "steward", "backup", "show", l.id, "-o", "json")
	if err := json.Unmarshal([]byte(show), &about); err != nil || about.Data.Key == "" {
		l.b.Fatalf("backup show: %v: %s", err, show)
	}
	l.url = l.r.s3.Endpoint + "/" + strings.TrimPrefix(about.Data.Store, "s3://") + "/" + about.Data.Key
}

var restoreCode = regexp.MustCompile(`asks for this code: ([0-9A-Z-]{29})\n`)

// steward returns how long planning and the restore take.
func (l *lostCluster) steward() (planning, run float64) {
	m1 := l.c.Members[0]
	identity, err := os.ReadFile(l.r.identity)
	if err != nil {
		l.b.Fatalf("%v", err)
	}
	m1.WriteFile(l.b, "/root/identity", string(identity), 0o600, "")
	start := time.Now()
	first := m1.Exec(l.b, "steward", "restore", "plan", "--id", l.id, "--identity", "/root/identity", "--yes")
	awaitLine := func(what string, re *regexp.Regexp) (found []string) {
		lab.Eventually(l.b, 10*time.Minute, what, func() error {
			if found = re.FindStringSubmatch(first.Tail(64 << 10)); found != nil {
				return nil
			}
			select {
			case <-first.Done():
				l.b.Fatalf("restore plan ended: %v\n%s", first.Err(), first.Tail(4<<10))
			default:
			}
			return errors.New("not yet")
		})
		return found
	}
	code := awaitLine("the plan is open", restoreCode)[1]
	yes := time.Now()
	var others []*machines.Process
	for _, m := range l.c.Members[1:] {
		others = append(others,
			m.Exec(l.b, "env", "STEWARD_PLAN_CODE="+code, "steward", "restore", "run", "--yes"))
	}
	awaitLine("all members have the same hash", regexp.MustCompile("3 members have the hash"))
	run = time.Since(yes).Seconds()
	for _, p := range append(others, first) {
		<-p.Done()
		if err := p.Err(); err != nil {
			l.b.Fatalf("restore: %v\n%s", err, p.Tail(4<<10))
		}
	}
	l.clean()
	return yes.Sub(start).Seconds(), run
}

// script is what people have in their runbooks.
func (l *lostCluster) script() float64 {
	start := time.Now()
	var all errgroup.Group
	token := fmt.Sprint("script-", start.Unix())
	for _, m := range l.c.Members {
		m.Script(l.b, stopByHand)
	}
	for _, m := range l.c.Members {
		all.Go(func() error { return l.restoreByHand(m, token) })
	}
	if err := all.Wait(); err != nil {
		l.b.Fatalf("%v", err)
	}
	for _, m := range l.c.Members {
		m.Script(l.b, startByHand)
	}
	hashes := regexp.MustCompile(`"hash":(\d+)`)
	lab.Eventually(l.b, 10*time.Minute, "all members have the same hash", func() error {
		out, err := exec.Command(lab.Tool(l.b, "etcdctl"), "--endpoints", strings.Join(l.c.Endpoints(), ","),
			"--cacert", l.c.CA.File, "--cert", l.c.Pair.Cert, "--key", l.c.Pair.Key,
			"endpoint", "hashkv", "-w", "json").Output()
		found := hashes.FindAllStringSubmatch(string(out), -1)
		if err != nil || len(found) != 3 || found[0][1] != found[1][1] || found[0][1] != found[2][1] {
			return fmt.Errorf("%w: %s", errors.Join(err, errors.New("they differ")), out)
		}
		return nil
	})
	took := time.Since(start).Seconds()
	l.clean()
	return took
}

// restoreByHand fetches, decrypts and restores one member's data. The tools run on the host, in the machine's
// file system.
func (l *lostCluster) restoreByHand(m *machines.Member, token string) error {
	snapshot, data := filepath.Join(m.Root, "var/lib/fetched.db"), filepath.Join(m.Root, "var/lib/etcd")
	fetch := l.r.curl(l.url)
	pipe := exec.Command("bash", "-o", "pipefail", "-c", `"${@:4}" | "$1" -d -i "$2" | zstd -q -d > "$3"`, "-",
		lab.Tool(l.b, "age"), l.r.identity, snapshot)
	pipe.Args = append(pipe.Args, fetch.Args...)
	if out, err := pipe.CombinedOutput(); err != nil {
		return fmt.Errorf("fetch on %s: %w: %s", m.Name, err, out)
	}
	restore := exec.Command(lab.Tool(l.b, "etcdutl"), l.etcdutlArgs(m, snapshot, data, token)...)
	if out, err := restore.CombinedOutput(); err != nil {
		return fmt.Errorf("restore on %s: %w: %s", m.Name, err, out)
	}
	return os.Remove(snapshot)
}

// clean removes what a restore has set aside: three machines share one disk.
func (l *lostCluster) clean() {
	for _, m := range l.c.Members {
		m.Script(l.b, "rm -rf /var/lib/etcd.*")
	}
}
