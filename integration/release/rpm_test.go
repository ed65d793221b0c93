package release

import (
	"strings"
	"testing"

	"etcd-steward/integration/machines"
)

// rpmInMachine copies this host's rpm into the disk of a machine, with its own libraries.
const rpmInMachine = `program=$(command -v rpm)
libraries=$(ldd "$program" | grep -o '/[^ ]*')
install -Dt "$ROOT/opt/rpm" "$program" $libraries
cp -rL "$(rpm --eval '%{_rpmconfigdir}')" "$ROOT/opt/rpm/config"
install /dev/stdin "$ROOT/usr/bin/rpm" <<END
#!/bin/sh
RPM_CONFIGDIR=/opt/rpm/config exec /opt/rpm/$(basename "$(grep /ld- <<<"$libraries")") \
	--library-path /opt/rpm /opt/rpm/rpm --dbpath /var/lib/rpm --noplugins "\$@"
END`

// configureByHand starts the daemon with a configuration and a drop-in that a person has written.
const configureByHand = `install -d -o steward -g steward -m 0700 /var/backups/etcd
printf '[Service]\nReadWritePaths=/var/backups/etcd\n' |
	install -Dm 0644 /dev/stdin /etc/systemd/system/stewardd.service.d/store.conf
printf '# edited\nstore: /var/backups/etcd\nencryption: {none: true}\n' |
	install -g steward -m 0640 /dev/stdin /etc/steward/steward.yaml
systemctl daemon-reload
systemctl enable -q --now stewardd`

// keptByRPM prints what no upgrade may change. A file.rpmsave or file.rpmnew would appear in it.
const keptByRPM = `cd "$ROOT"
grep ^steward: etc/passwd
find etc/steward etc/systemd/system -path '*steward*' -printf '%p %m %U:%G %l\n' | sort
sha256sum etc/steward/steward.yaml etc/systemd/system/stewardd.service.d/* var/lib/steward/signing-key`

// rootRPM runs this host's rpm for the disk of a machine that is off, as for an image. It returns the output.
func rootRPM(s *shell, args ...string) string {
	s.t.Helper()
	out := s.run(`rpm --root "$ROOT" --dbpath /var/lib/rpm "$@" 2>&1`, args...)
	if strings.Contains(out, "scriptlet failed") { // rpm exits with 0
		s.t.Fatalf("rpm %q:\n%s", args, out)
	}
	return out
}

// liveWithRPM installs the rpm into a machine's disk, upgrades it on the running machine, downgrades it in
// the disk, and removes it. The machine's systemd is from a deb, which rpm does not know: hence --nodeps.
func liveWithRPM(t *testing.T, dir string) {
	const enabled = "/etc/systemd/system/multi-user.target.wants/stewardd.service"
	needPrograms(t, "rpm")
	m := machines.Start(t, machines.Options{}).Machines[0]
	m.Shutdown(t)
	s, first := newShell(t, "ROOT="+m.Root), only(t, dir, "*.rpm")
	contains(t, "the requirements", s.run(`rpm -qp --requires "$1"`, first), "systemd")
	rootRPM(s, "--upgrade", "--nodeps", first)
	rootRPM(s, "--verify", "--nodeps", "etcd-steward")
	for path := range strings.Lines(s.run(`rpm -qlp "$1"`, first)) {
		if !strings.Contains(path, "steward") && !strings.Contains(path, ".build-id") {
			t.Errorf("the rpm owns %s", path)
		}
	}
	checkFiles(t, m, true, "/usr/share/zsh/site-functions/_steward")
	s.run(rpmInMachine)
	m.Boot(t)
	if got := m.Must(t, "stat", "-c", "%a %U:%G", "/etc/steward"); got != "750 root:steward\n" {
		t.Errorf("/etc/steward is %s", got)
	}
	m.Script(t, "steward --version; systemd-analyze verify --man=no /usr/lib/systemd/system/steward*")
	m.Script(t, configureByHand)
	before, pid := s.run(keptByRPM), m.Property(t, "stewardd", "MainPID")
	contains(t, "the machine", before, strings.TrimPrefix(enabled, "/"))
	checkVersion := func(want string) {
		t.Helper()
		contains(t, "the packages", "\n"+rootRPM(s, "-qa", "--qf", `%{VERSION}`)+"\n", "\n"+want+"\n")
		if after := s.run(keptByRPM); after != before {
			t.Errorf("version %s changed\n%sto\n%s", want, before, after)
		}
	}

	m.Install(t, only(t, pack(t, nextVersion, "rpm"), "*.rpm"), "/root/next.rpm")
	// The scriptlets of the old package run last, and must not take the upgrade for a removal.
	if out := m.Script(t, "rpm --upgrade --nodeps /root/next.rpm 2>&1"); strings.Contains(out,
		"etcd-steward") {
		t.Errorf("the upgrade says:\n%s", out)
	}
	checkRestarted(t, m, pid)
	m.Shutdown(t)
	checkVersion("1.0.0+1.g0123abc")

	rootRPM(s, "--upgrade", "--oldpackage", "--nodeps", first)
	checkVersion("1.0.0")
	checkFiles(t, m, true)

	contains(t, "the removal", rootRPM(s, "--erase", "etcd-steward"), "kept the user steward")
	checkFiles(t, m, false, enabled)
	contains(t, "the configuration", m.ReadFile(t, "/etc/steward/steward.yaml"), "# edited")
}
