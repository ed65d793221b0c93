package check

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/host"
)

const scheduler = `
-- etc/systemd/system/kube-scheduler.service --
[Service]
ExecStart=/usr/bin/kube-scheduler --kubeconfig=/scheduler.conf --authentication-kubeconfig=/scheduler.conf
-- ca.crt --
ca kubernetes
-- client.crt --
cert scheduler kubernetes m1
-- client.key --
key scheduler
-- proc/self/stat --
-- proc/7/cgroup --
0::/system.slice/kube-scheduler.service
-- scheduler.conf --
users:
- user:
`

// TestRenewedKubeconfig has a scheduler that started with this test's process.
func TestRenewedKubeconfig(t *testing.T) {
	const (
		embedded = "    client-certificate-data: {{base64 cert scheduler kubernetes}}\n" +
			"    client-key-data: {{base64 key scheduler}}\n"
		named = "    client-certificate: client.crt\n    client-key: client.key\n"
	)
	time.Sleep(50 * time.Millisecond) // the start of a process is known only to a clock tick
	for name, c := range map[string]struct {
		user  string
		age   time.Duration
		stale bool
	}{
		"renewed":   {embedded, 0, true},
		"restarted": {embedded, 240 * time.Hour, false},
		"reloaded":  {named, 0, false},
	} {
		root := fixture.Certified(t, txtar.Parse([]byte(scheduler+c.user)))
		fixture.Put(t, root, "proc/7/cmdline", "kube-scheduler\x00")
		fixture.Put(t, root, "proc/7/stat", string(forge.Must(os.ReadFile("/proc/self/stat"))))
		at := time.Now().Add(-c.age)
		if err := os.Chtimes(filepath.Join(root, "scheduler.conf"), at, at); err != nil {
			t.Fatal(err)
		}
		m := host.Detect(root)
		for _, roles := range [][]Role{
			CollectMachine(t.Context(), m, CollectOptions{}),
			forge.Must(CollectTargets(t.Context(), m, CollectOptions{}, false, []string{"/scheduler.conf"})),
		} {
			got := Judge(roles, time.Now())
			if len(got) != 1 || c.stale != slices.ContainsFunc(got[0].Problems, func(p Problem) bool {
				return p.Code == "not-loaded" && strings.Contains(p.Next.String(), "restart kube-scheduler")
			}) {
				t.Errorf("%s: %+v", name, got)
			}
		}
	}
}

// TestRenewalAdvice checks that a command is advised only for the certificates that it renews.
func TestRenewalAdvice(t *testing.T) {
	const serving = "var/lib/kubelet/pki/kubelet.crt"
	expired := forge.Days(-9, -2)
	ca, own := forge.New("kubernetes", nil, forge.CA), forge.New("m1-ca@1700000000", nil, forge.CA, expired)
	for _, c := range []struct {
		file, text, next string
		level            Level
	}{
		{serving, forge.New("m1@1700000000", own, expired).PEM() + own.PEM(), "restart kubelet", Info},
		{serving, forge.New("m1", nil, forge.CA, expired).PEM(), "restart kubelet", Info},
		{serving, forge.New("system:node:m1", ca, expired).PEM(), "journalctl -u kubelet", Warning},
		{"etc/kubernetes/pki/a.crt", forge.New("a", ca, expired).PEM(), "recover --kubernetes", Warning},
	} {
		root := t.TempDir()
		fixture.Put(t, root, c.file, c.text)
		roles := CollectMachine(t.Context(), host.Detect(root), CollectOptions{Thorough: true})
		got := Judge(roles, time.Now())
		if len(got) != 1 || got[0].Level() != c.level ||
			!strings.Contains(got[0].Problems[0].Next.String(), c.next) {
			t.Errorf("want %s with %q, got %+v", c.level, c.next, got)
		}
	}
}
