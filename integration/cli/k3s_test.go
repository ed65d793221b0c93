package cli

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

const (
	k3sTLS     = "/var/lib/rancher/k3s/server/tls/etcd/"
	k3sToken   = "/var/lib/rancher/k3s/server/token"
	k3sConfig  = "/etc/rancher/k3s/config.yaml"
	k3sEtcdctl = "etcdctl --endpoints https://127.0.0.1:2379 --cacert " + k3sTLS + "server-ca.crt --cert " +
		k3sTLS + "client.crt --key " + k3sTLS + "client.key "
)

// startK3s imitates servers of k3s with real etcd 3.5, whose status has no quota.
func startK3s(t *testing.T, count int) *machines.Net {
	t.Helper()
	n, ca := machines.Start(t, machines.Options{Count: count}), lab.NewCA(t)
	script, err := os.ReadFile("testdata/k3s.sh")
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range n.Machines {
		pair, config := ca.IssueFor(t, m.Name, time.Now().Add(lab.Valid), m.IP), "cluster-init: true\n"
		if i > 0 {
			config = "server: https://" + n.Machines[0].IP + ":6443\n"
		}
		m.InstallSteward(t)
		for from, to := range map[string]string{
			lab.Tool(t, "etcd-3.5"): "/usr/bin/embedded", lab.Tool(t, "etcdctl"): "/usr/bin/etcdctl",
			lab.Tool(t, "etcdutl"): "/usr/bin/etcdutl",
			ca.File:                k3sTLS + "server-ca.crt", pair.Cert: k3sTLS + "client.crt", pair.Key: k3sTLS + "client.key",
		} {
			m.Install(t, from, to)
		}
		m.WriteFile(t, "/usr/local/lib/k3s.sh", string(script), 0o755, "")
		m.WriteFile(t, k3sToken, "K10secret\n", 0o600, "")
		m.WriteFile(t, k3sConfig, config, 0o600, "")
		m.WriteFile(t, "/etc/systemd/system/k3s.service.env", "ADDRESS="+m.IP+"\n", 0o600, "")
		m.WriteFile(t, "/etc/systemd/system/k3s.service", "[Unit]\nStartLimitIntervalSec=0\n[Service]\n"+
			"ExecStart=/usr/local/bin/k3s server\nRestart=always\nRestartSec=1\n", 0o644, "")
		// A real program is opaque to steward, which reads scripts.
		m.WriteFile(t, "/usr/local/bin/k3s", "#!/usr/bin/perl\nexec '/usr/local/lib/k3s.sh', @ARGV;\n", 0o755, "")
		m.Script(t, "chmod 600 "+k3sTLS+"client.key; chmod 700 /var/lib/rancher/k3s/server; systemctl start k3s")
		awaitShell(t, m, k3sEtcdctl+"endpoint health")
	}
	return n
}

func awaitShell(t *testing.T, m *machines.Machine, script string) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, script, func() error { return m.Run(t.Context(), "sh", "-ec", script).Err() })
}

// TestK3sOneServer checks the quota and the log, and restores a server that has lost its token.
func TestK3sOneServer(t *testing.T) {
	lab.System(t)
	t.Parallel()
	restoreK3s(t, 1)
}

// TestK3sOnSQLite has the files of a default installation, which include etcd's certificates.
func TestK3sOnSQLite(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := machines.Start(t, machines.Options{Count: 1}).Machines[0]
	m.InstallSteward(t)
	m.WriteFile(t, "/etc/systemd/system/k3s.service", "[Service]\nExecStart=/usr/local/bin/k3s server\n", 0o644, "")
	for _, file := range []string{"token", "tls/etcd/client.crt", "db/etcd/name", "db/state.db"} {
		m.WriteFile(t, "/var/lib/rancher/k3s/server/"+file, "", 0o600, "")
	}
	const store = " --store /var/tmp"
	for command, code := range map[string]int{
		"health": 2, "doctor": 2, "recover": 2, "tls check": 2, "member list": 2, "restore survivor": 2,
		"config show": 0, "restore plan" + store: 4, "setup --yes --no-encryption" + store: 2,
	} {
		if screen := wantShell(t, m, code, "SQLite", "steward "+command); strings.Contains(screen, "reset") {
			t.Errorf("%s advises a reset:\n%s", command, screen)
		}
	}
}

// TestK3sThreeServers also has daemons on servers whose etcd is stopped while the restored one runs.
func TestK3sThreeServers(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	restoreK3s(t, 3)
}

func setUpK3s(t *testing.T, n *machines.Net) {
	t.Helper()
	s3, first := lab.StartS3(t, lab.S3Options{Host: n.HostIP}), n.Machines[0]
	setup := fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward setup --yes --store %s "+
		"--s3-endpoint %s --s3-ca-file /root/ca.pem ", s3.Access, s3.Secret, s3.URL(), s3.Endpoint)
	for _, m := range n.Machines {
		m.Install(t, s3.CA.File, "/root/ca.pem")
		m.WriteFile(t, "/etc/steward/steward.yaml", "clusters: [{changes: {flush: 1s}}]\n", 0o640, "")
	}
	recipient := regexp.MustCompile(`age1\w+`).FindString(wantShell(t, first, 0, "", "cd /root; steward identity new 2>&1"))
	card := wantShell(t, first, 0, k3sToken+": NOT IN THE BACKUPS", setup+"--ca-keys=false --recipient "+recipient)
	wantShell(t, first, 0, "steward setup --ca-keys",
		"sed -i 's/, kit: {ca_keys: false}//' /etc/steward/steward.yaml; steward health || test $? = 3")
	wantShell(t, first, 3, "kit is empty(.|\n)*"+k3sToken,
		"steward restore kit --yes --identity /root/steward-identity.txt")
	wantShell(t, first, 0, "node kit", "steward setup --yes --ca-keys; steward backup kit")
	for _, m := range n.Machines[1:] {
		wantShell(t, m, 0, "", "echo "+printedJoinCode.FindStringSubmatch(card)[2]+" | "+setup+"--join --code-file -")
	}
}

func restoreK3s(t *testing.T, servers int) {
	t.Helper()
	n := startK3s(t, servers)
	first, others := n.Machines[0], n.Machines[1:]
	setUpK3s(t, n)
	first.Script(t, k3sEtcdctl+"put kept good; for i in $(seq 50); do "+k3sEtcdctl+"put other $i; done")
	first.Script(t, k3sEtcdctl+"del kept; for i in $(seq 99); do head -c 200000 /dev/zero | "+k3sEtcdctl+
		"put big; if steward health | grep 'its quota'; then break; fi; done")
	screen := wantShell(t, first, 3, `its quota(.|\n)*--auto-compaction-retention`, "steward health")
	if strings.Contains(screen, "steward member") {
		t.Error("health advises a command that is refused here")
	}
	wantShell(t, first, 0, "journal of k3s", "steward doctor -o json || test $? = 3")

	const identity = " --identity /root/steward-identity.txt"
	awaitShell(t, first, "steward keys get big >/dev/null"+identity)
	export := findAdvice(t, first.Run(t.Context(), "steward", "restore", "plan"), `steward backup export .*? --to `)
	wantShell(t, first, 0, "and \\d+ segments? of the change log", export+" /root/newest.db -o wide"+identity)
	steps := first.Run(t.Context(), "sh", "-c",
		"cd /root; steward backup export --to-revision 52 --to snapshot.db --bump-revision auto"+identity)
	manual.Shows(t, "k3s-export", steps.Stdout+steps.Stderr)
	for _, m := range n.Machines {
		wantShell(t, m, 0, "", findAdvice(t, steps, `systemctl stop \S+`))
	}
	first.Script(t, "rm -r /etc/rancher "+k3sToken)
	wantShell(t, first, 0, "steward backup export", findAdvice(t, steps, `steward restore kit`)+" --yes"+identity)
	wantShell(t, first, 0, "", findAdvice(t, steps, `k3s server( --\S+)+`)+"; "+findAdvice(t, steps, `systemctl start \S+`))
	awaitShell(t, first, k3sEtcdctl+"get kept | grep good")
	wantShell(t, first, 0, "has been compacted", "timeout 10 "+k3sEtcdctl+"watch --rev 61 kept || :")
	for _, m := range n.Machines {
		screen := wantShell(t, m, 0, "backup create --adopt", "steward health || :")
		if strings.Contains(screen, "stop that etcd") {
			t.Errorf("%s is told to stop the restored etcd", m.Name)
		}
	}
	for _, m := range others {
		wantShell(t, m, 0, "", findAdvice(t, steps, `mv -T .*?; systemctl start \S+`))
		awaitShell(t, m, k3sEtcdctl+"get kept | grep good")
	}
	wantShell(t, first, 0, "", findAdvice(t, steps, `steward backup create --adopt`)+"; "+k3sEtcdctl+"put later 1")
	awaitShell(t, first, "steward keys get later"+identity)
	for _, m := range n.Machines {
		awaitShell(t, m, "! steward health | grep -i critical")
	}
}
