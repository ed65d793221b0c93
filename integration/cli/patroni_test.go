package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

const patroniConfig = `scope: shop
name: %[1]s
watchdog: {mode: "off"}
restapi: {listen: %[3]q, connect_address: %[3]q}
etcd3: {hosts: %[5]q}
bootstrap:
  dcs: {loop_wait: 2, postgresql: {use_pg_rewind: true, parameters: {shared_buffers: 16MB, fsync: "off"}}}
  initdb: [data-checksums, no-sync]
  pg_hba: [local all all trust, host all all 127.0.0.0/8 trust, host replication all 127.0.0.0/8 trust]
postgresql:
  listen: %[4]q
  connect_address: %[4]q
  data_dir: %[2]s/%[1]s
  bin_dir: %[6]s
  pgpass: %[2]s/%[1]s.pgpass
  parameters: {unix_socket_directories: %[2]s, dynamic_shared_memory_type: mmap}
  authentication: {superuser: {username: postgres, password: x}, replication: {username: rep, password: x}}
`

// A database is one node of PostgreSQL below Patroni.
type database struct {
	t                     *testing.T
	name, config, address string
	patroni               *lab.Process
}

func newDatabase(t *testing.T, name, dir, etcd string) *database {
	d := &database{t: t, name: name, config: filepath.Join(dir, name+".yml"), address: lab.FreeAddr(t)}
	programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if len(programs) == 0 {
		t.Fatal("PostgreSQL is not installed: run `integration/setup soak`")
	}
	text := fmt.Appendf(nil, patroniConfig, name, dir, lab.FreeAddr(t), d.address, strings.TrimPrefix(etcd, "http://"),
		programs[0])
	err := os.WriteFile(d.config, text, 0o644) //nolint:gosec // the user postgres reads it
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *database) start() {
	cmd := exec.Command("setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "patroni", d.config)
	cmd.Dir = filepath.Dir(d.config)
	d.patroni = lab.Start(d.t, "patroni-"+d.name, cmd)
	d.t.Cleanup(d.stop) // killing Patroni would leave PostgreSQL running
}

func (d *database) stop() {
	_ = d.patroni.Signal(syscall.SIGTERM) // it may have ended
	<-d.patroni.Done()
}

func (d *database) await(query, want string) {
	d.t.Helper()
	host, port, _ := net.SplitHostPort(d.address)
	lab.Eventually(d.t, 2*time.Minute, fmt.Sprintf("%s answers %q to %s", d.name, want, query), func() error {
		out, err := exec.CommandContext(d.t.Context(), "psql", "-XqAt", "-h", host, "-p", port, "-U", "postgres",
			"-c", query).CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != want {
			time.Sleep(200 * time.Millisecond)
			return errors.Join(err, errors.New(string(out)))
		}
		return nil
	})
}

// TestPatroni restores etcd to a time before a failover, as the screens say.
func TestPatroni(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{})
	dir, work := t.TempDir(), t.TempDir()
	shell := func(line string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
		cmd.Dir, cmd.Env = work, []string{
			"PATH=" + lab.BuiltDir() + ":" + os.Getenv("PATH"), "HOME=" + work,
			"STEWARD_CONFIG=" + work + "/steward.yaml",
		}
		out, err := cmd.CombinedOutput()
		if t.Logf("$ %s\n%s", line, out); err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	shell(fmt.Sprintf(`chmod 755 %[1]s/..; chown postgres %[1]s; umask 077; mkdir store
cat >steward.yaml <<E
store: $PWD/store
encryption: {none: true}
trust: {key_file: $PWD/signing-key}
clusters: [{name: main, endpoints: [%[2]q], snapshot: {spool: $PWD/spool}}]
E`, dir, etcd.Endpoint(0)))
	a, b := newDatabase(t, "a", dir, etcd.Endpoint(0)), newDatabase(t, "b", dir, etcd.Endpoint(0))
	const rows, standsBy = "select count(*) from orders", "select pg_is_in_recovery()"
	a.start()
	a.await("create table orders (id int)", "")
	b.start()
	b.await(rows, "0")
	shell("steward backup create")

	a.stop()
	b.await("insert into orders select generate_series(1, 61)", "")
	b.stop()
	member := etcd.Members[0]
	restore := fmt.Sprintf("steward restore data-dir --data-dir %s/restored", work)
	screen := shell(restore + " --dry-run")
	advice := regexp.MustCompile(`add (--end-leases \w+)`).FindStringSubmatch(screen)
	if advice == nil || !strings.Contains(screen, `"/service/shop/leader" is gone`) {
		t.Fatal("the lock is not named")
	}
	shell(restore + " --yes " + advice[1])
	etcd.Kill(0)
	member.DataDir = work + "/restored"
	etcd.Restart(t, 0)
	b.start()
	b.await("select 1", "1")
	a.start()
	for _, d := range []*database{b, a} {
		d.await(rows, "61")
	}
	b.await(standsBy, "f")

	a.stop()
	b.stop() // a leader would write the key again
	cli := etcd.Client(t)
	const key = "/service/shop/config"
	was, err := cli.Get(t.Context(), key)
	_, deleted := cli.Delete(t.Context(), key)
	if err != nil || deleted != nil || was.Count != 1 {
		t.Fatal(was, err, deleted)
	}
	shell("steward backup create") // stewardd would have stored the change
	shell(regexp.MustCompile(`undo: (.*/config .*)`).FindStringSubmatch(shell("steward keys history --deleted"))[1] + " --yes")
	now, err := cli.Get(t.Context(), key)
	if err != nil || now.Count != 1 || string(now.Kvs[0].Value) != string(was.Kvs[0].Value) {
		t.Errorf("the configuration is %v, %v; want %v", now, err, was)
	}
}
