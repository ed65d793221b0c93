package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestOwnEtcdIsDead checks that a master whose own etcd is dead finds the other members without a store: by
// the initial cluster in etcd's settings, whose hosts it asks at the client port, or by stewardd's last
// survey if those settings are outdated. testdata/own-etcd-dead.txtar covers the newest backup as the source.
func TestOwnEtcdIsDead(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleet(t, 3, 3, machines.EtcdOptions{})
	dead := f.c.Members[0]
	dead.WriteFile(t, "/root/alone.yaml", "listen: 127.0.0.1:1\n", 0o600, "") // without a stewardd
	dead.WriteFile(t, "/root/daemon.yaml", "{}\n", 0o600, "")
	daemon := dead.Exec(t, "env", "CREDENTIALS_DIRECTORY=/etc/steward/credentials", "stewardd")
	lab.Eventually(t, 60*time.Second, "stewardd has surveyed the members", func() error {
		page, err := dead.Get("http://127.0.0.1:7379/status.json")
		if err == nil && strings.Count(page, `"answers":true`)+strings.Count(page, `"answers": true`) != 3 {
			err = errors.New(page + daemon.Tail(4<<10))
		}
		return err
	})
	f.c.Stop(t, dead)
	ask := func(config, says string, code int, args ...string) {
		t.Helper()
		r := f.run(code, dead.Machine, append(args, "--config", config)...)
		if text := r.Stdout + r.Stderr; !strings.Contains(text, says) {
			t.Errorf("steward %s with %s does not say %q: %s", args, config, says, text)
		}
	}
	ask("/root/alone.yaml", "3 voters, 2 up", 3, "health")
	ask("/root/alone.yaml", f.c.Members[1].MemberName, 0, "member", "list")

	f.c.Configure(t, dead, "gone=https://192.0.2.1:2380,"+dead.MemberName+"="+dead.PeerURL, "new")
	ask("/root/alone.yaml", "no member answers", 1, "health")
	ask("/root/daemon.yaml", "3 voters, 2 up", 3, "health")
	ask("/root/daemon.yaml", f.c.Members[2].MemberName, 0, "member", "list")
}
