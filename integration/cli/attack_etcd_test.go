package cli

import (
	"errors"
	"strings"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// harass repeats a script as etcd's user in a directory until stop is called, which reports whether it ever
// succeeded.
func (b *battle) harass(m *machines.Machine, dir, script string) (stop func() bool) {
	b.t.Helper()
	const hits = "/tmp/hits"
	m.Script(b.t, "rm -f "+hits)
	loop := "cd " + dir + "; while :; do { " + script + "; } && echo >>" + hits + "; done 2>/dev/null"
	p := m.Exec(b.t, "setpriv", "--reuid", "etcd", "--regid", "etcd", "--clear-groups", "sh", "-c", loop)
	return func() bool {
		p.Kill()
		return m.Run(b.t.Context(), "test", "-s", hits).Code == 0
	}
}

// swaps are scripts that etcd's user repeats beside the target of a restore.
var swaps = map[string]string{
	"the working directory for a link": `for d in data.steward-*.partial; do
		[ -d "$d" ] && [ ! -L "$d" ] && mv "$d" stolen.$$ && ln -s /srv/precious "$d"; done`,
	"the target for a link": "ln -s /srv/precious data",
	"the target for a pipe": "mkfifo data",
}

// restoreUnderAttack restores into a directory whose parent belongs to etcd's user, who swaps the files that
// root works on. Root's files must stay unchanged. A restore that fails names the path; any other one must be
// complete.
func (b *battle) restoreUnderAttack(m *machines.Machine) {
	b.t.Helper()
	const peer, home = "https://127.0.0.1:2380", "/var/lib/etcd/restored"
	restore := stewardArgs("restore", "data-dir", "--yes", "--identity", "/root/identity", "--name", "m1",
		"--initial-cluster", "m1="+peer, "--initial-advertise-peer-urls", peer, "--data-dir", home+"/data")
	for what, script := range swaps {
		lab.Eventually(b.t, 2*time.Minute, "a restore meets "+what, func() error { // each takes 40 ms
			m.Script(b.t, "rm -rf "+home+"; install -d -o etcd -g etcd "+home)
			stop := b.harass(m, home, script)
			r := m.Run(b.t.Context(), append([]string{"timeout", "300"}, restore...)...)
			met := stop()
			b.t.Logf("%s: %+v", what, r)
			switch whole := m.Run(b.t.Context(), "test", "-f", home+"/data/member/snap/db"); {
			case r.Code == 0 && whole.Code != 0:
				b.t.Errorf("%s: the restore reports success without a database", what)
			case r.Code != 0 && !strings.Contains(r.Stderr, home):
				b.t.Errorf("%s: not reported: exit code %d", what, r.Code)
			}
			b.unharmed(what)
			if !met {
				return errors.New("it was over before")
			}
			return nil
		})
	}
}

// removeUnderAttack removes a member on its own machine while etcd's user swaps its data.
func (b *battle) removeUnderAttack(m *machines.Machine, name string) {
	b.t.Helper()
	const swap = `mv member stolen && ln -s /srv/precious member && rm -f member && mv stolen member`
	stop := b.harass(m, "/", "cd /var/lib/etcd && { "+swap+"; }")
	remove := append([]string{"timeout", "300"}, stewardArgs("member", "remove", name, "--yes")...)
	r := m.Run(b.t.Context(), remove...)
	if !stop() {
		b.t.Errorf("never succeeded: %s", swap)
	}
	b.t.Logf("%+v", r)
	if r.Code != 0 && (r.Code == 124 || !strings.Contains(r.Stderr, "steward: ")) {
		b.t.Errorf("member remove: exit code %d without a reason", r.Code)
	}
	b.unharmed("the removal of a member")
}
