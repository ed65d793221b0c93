package release

import (
	"debug/buildinfo"
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// nextVersion is what the packages are upgraded to.
const nextVersion = "v1.0.0-1-g0123abc"

// TestPackages makes all packages once, and examines each.
func TestPackages(t *testing.T) {
	lab.System(t)
	t.Parallel()
	dir := pack(t, "v1.0.0", "tar", "deb", "rpm", "sbom")
	for name, check := range map[string]func(*testing.T, string){
		"again": packAgain, "sbom": checkSBOM, "deb": liveWithDeb, "rpm": liveWithRPM,
	} {
		t.Run(name, func(t *testing.T) {
			if name == "again" {
				lab.Soak(t)
			}
			check(t, dir)
		})
	}
}

// packAgain packs a copy of the sources: later, in another directory, and with another umask and time zone.
func packAgain(t *testing.T, dir string) {
	s := newShell(t, "VERSION=v1.0.0", "SOURCE_DATE_EPOCH="+epoch, "LEVEL=1", "TZ=Asia/Tokyo")
	s.run(`umask 077
		cp -r "$TOP"/{Makefile,LICENSE,docs,systemd} .
		ln -s "$TOP"/{bin,integration} .
		systemd/package/pack "$(go env GOARCH)" bin out tar deb rpm sbom
		diff -r "$1" out`, dir)
}

// checkSBOM compares the SBOM and the licenses with what the programs say about themselves.
func checkSBOM(t *testing.T, dir string) {
	s, sbom := newShell(t), only(t, dir, "*.cdx.json")
	licenses := s.run(`tar -xzOf "$1" --wildcards '*/THIRD-PARTY-LICENSES'`, only(t, dir, "*.tar.gz"))
	for _, name := range []string{"steward", "stewardd"} {
		info, err := buildinfo.ReadFile(lab.Path("bin/" + name))
		if err != nil || len(info.Deps) == 0 {
			t.Fatalf("build information of %s: %v, %v", name, info, err)
		}
		want := "stdlib " + strings.TrimPrefix(info.GoVersion, "go") + "\n"
		for _, d := range info.Deps {
			if d.Replace != nil {
				d = d.Replace
			}
			if !strings.Contains(licenses, "======== "+d.Path+": ") {
				t.Errorf("the packages have no license of %s", d.Path)
			}
			want += d.Path + " " + d.Version + "\n"
		}
		got := s.run(`jq -r --arg name "$1" '(.components | INDEX(.["bom-ref"])) as $all
			| .dependencies[] | select(.ref == $name) | $all[.dependsOn[]] | "\(.name) \(.version)"' "$2"`,
			name, sbom)
		if got != want {
			t.Errorf("the SBOM lists for %s:\n%swant:\n%s", name, got, want)
		}
		s.run(`jq -r --arg name "$1" '.components[] | select(.name == $name) | .hashes[0].content' "$2" |
			sed "s|$|  $TOP/bin/$1|" | sha256sum --check`, name, sbom)
	}
}

// installedFiles are in both packages.
var installedFiles = []string{
	"/usr/bin/steward", "/usr/bin/stewardd", "/usr/lib/systemd/system/stewardd.service",
	"/usr/lib/systemd/system/steward-kit.timer", "/usr/share/man/man8/steward.8.gz",
	"/usr/share/man/man8/stewardd.8.gz", "/usr/share/bash-completion/completions/steward",
	"/usr/share/fish/vendor_completions.d/steward.fish", "/usr/share/doc/etcd-steward/start/install.md",
	"/usr/share/doc/etcd-steward/README.md", "/usr/share/doc/etcd-steward/reference/performance.json",
}

func checkFiles(t *testing.T, m *machines.Machine, want bool, further ...string) {
	t.Helper()
	for _, path := range append(further, installedFiles...) {
		if m.Exists(t, path) != want {
			t.Errorf("%s exists: %v, want %v", path, !want, want)
		}
	}
}

// installDeb copies a deb to the machine and installs it. It returns the output.
func installDeb(t *testing.T, m *machines.Machine, dir string) string {
	t.Helper()
	m.Install(t, only(t, dir, "*.deb"), "/root/etcd-steward.deb")
	return m.Script(t, "apt install -y /root/etcd-steward.deb 2>&1")
}

func awaitBackup(t *testing.T, m *machines.Machine, flags ...string) {
	t.Helper()
	lab.Eventually(t, 3*time.Minute, "the daemon takes a backup", func() error {
		r := m.Run(t.Context(), append([]string{"steward", "backup", "show", "newest"}, flags...)...)
		if r.Code != 0 {
			return errors.New(r.Stderr + m.Run(t.Context(), "journalctl", "-n20", "-ocat").Stdout)
		}
		return nil
	})
}

// liveWithDeb installs, upgrades and removes the deb on a master.
func liveWithDeb(t *testing.T, dir string) {
	const unit = "stewardd.service"
	n := machines.Start(t, machines.Options{})
	m := n.Machines[0]
	machines.Etcd(t, n, machines.EtcdOptions{Flavour: machines.StaticPod})
	contains(t, "the installation", installDeb(t, m, dir), "to begin: steward setup")
	checkFiles(t, m, true, "/usr/share/zsh/vendor-completions/_steward")
	if got := m.Script(t, "stat -c '%a %U:%G' /etc/steward; dpkg --verify etcd-steward") +
		m.Property(t, unit, "UnitFileState"); got != "750 root:steward\ndisabled" {
		t.Errorf("after the installation: %s", got)
	}
	m.Script(t, "steward setup --store /var/backups/etcd --new-identity /root/identity.txt --yes")
	const kept = "sha256sum /etc/steward/steward.yaml /var/lib/steward/signing-key; id steward"
	before, pid := m.Script(t, kept), m.Property(t, unit, "MainPID")
	m.Script(t, "steward member add m2 https://192.0.2.2:2380 --no-wait --yes --timeout 5m")

	out := installDeb(t, m, pack(t, nextVersion, "deb"))
	if strings.Contains(out, "etcd-steward: ") || !strings.Contains(out, "1 upgraded") {
		t.Errorf("the upgrade says:\n%s", out)
	}
	now := checkRestarted(t, m, pid)
	contains(t, "the plan that was open during the upgrade", m.Script(t, "steward plan status"),
		"open", "authenticated with the plan's code")

	contains(t, "the removal", m.Must(t, "dpkg", "--purge", "etcd-steward"), "kept the user steward")
	checkFiles(t, m, false, "/etc/systemd/system/multi-user.target.wants/"+unit, "/proc/"+now)
	if left := m.Systemctl(t, "list-units", "--no-legend", "steward*"); left != "" {
		t.Errorf("units are left:\n%s", left)
	}
	if after := m.Script(t, kept); after != before {
		t.Errorf("the configuration, the key or the user changed from\n%sto\n%s", before, after)
	}

	replaceTarball(t, m, dir)
}

// checkRestarted checks that an upgrade has replaced the daemon's process, and returns the new one.
func checkRestarted(t *testing.T, m *machines.Machine, pid string) string {
	t.Helper()
	now := m.Property(t, "stewardd", "MainPID")
	if now == pid || now == "0" || m.Must(t, "readlink", "/proc/"+now+"/exe") != "/usr/bin/stewardd\n" {
		t.Errorf("process %s was not replaced by the new program: %s", pid, now)
	}
	m.Systemctl(t, "is-enabled", "stewardd")
	m.Systemctl(t, "is-active", "steward-kit.timer")
	return now
}

// replaceTarball installs the deb over the tarball, and follows docs/reference/upgrading.md.
func replaceTarball(t *testing.T, m *machines.Machine, dir string) {
	m.Install(t, only(t, dir, "*.tar.gz"), "/root/etcd-steward.tar.gz")
	m.Script(t, "tar -xzf /root/etcd-steward.tar.gz -C /; systemctl enable -q stewardd")
	contains(t, "the installation over the tarball", installDeb(t, m, dir),
		"/usr/local/bin/steward overrides this package", "systemctl enable --now stewardd")
	m.Must(t, "bash", "-ec", block(t, "docs/reference/upgrading.md", "sh override"))
	if got := m.Script(t, `find /etc/systemd/system -maxdepth 1 -type f -name 'steward*'
		readlink -e /proc/$(pgrep -x stewardd)/exe /etc/systemd/system/*.wants/stewardd.service`); got !=
		"/usr/bin/stewardd\n/usr/lib/systemd/system/stewardd.service\n" {
		t.Errorf("the tarball's files are still in use:\n%s", got)
	}
}

// TestVersions: dpkg and rpm sort the versions of packages as git's history does.
func TestVersions(t *testing.T) {
	t.Parallel()
	needPrograms(t, "dpkg", "rpm")
	s, last := newShell(t, "SOURCE_DATE_EPOCH="+epoch), "0"
	for _, c := range []struct{ described, want string }{
		{"abc1234-dirty", "0.0.0+20231114221320.abc1234.dirty"},
		{"0.4.0", "0.4.0"},
		{"0.4.0-dirty", "0.4.0+dirty"},
		{"v1.2.3-rc.1", "1.2.3~rc.1"},
		{"v1.2.3-rc.1-2-gfff1234", "1.2.3~rc.1+2.gfff1234"},
		{"v1.2.3", "1.2.3"},
		{"v1.2.3-9-gfff1234", "1.2.3+9.gfff1234"},
		{"v1.2.3-10-gabc1234-dirty", "1.2.3+10.gabc1234.dirty"},
		{"1.10.0", "1.10.0"},
	} {
		got := strings.TrimSpace(s.run(`"$TOP/systemd/package/version" "$1"`, c.described))
		if got != c.want {
			t.Errorf("%s is version %s, want %s", c.described, got, c.want)
		}
		s.run(`dpkg --compare-versions "$1" lt "$2"
			[ "$(rpm --eval "%{lua:print(rpm.vercmp('$1', '$2'))}")" = -1 ]`, last, got)
		last = got
	}
}

// TestInstallWithoutGo: `make install` starts no Go, and the daemon's man page has all that its help has.
func TestInstallWithoutGo(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	s := newShell(t)
	s.run(`printf '#!/bin/sh\ntouch "$0.started"\nexit 1\n' | install -D /dev/stdin trap/go
		PATH=$PWD/trap:$PATH MAKEFLAGS= make -C "$TOP" install DESTDIR="$PWD/root"
		test ! -e trap/go.started
		root/usr/local/bin/steward --version`)
	page := read(t, filepath.Join(s.dir, "root/usr/local/share/man/man8/stewardd.8"))
	help := s.run("stewardd --help; stewardd check-config --help; stewardd version --help")
	_, commands, _ := strings.Cut(help, "COMMANDS:\n")
	commands, _, _ = strings.Cut(commands, "\n\n")
	want := regexp.MustCompile(`--[a-z-]+`).FindAllString(help, -1)
	for line := range strings.Lines(commands) {
		want = append(want, ".B "+strings.Fields(line)[0])
	}
	if len(want) < 5 {
		t.Fatalf("found only %q in:\n%s", want, help)
	}
	contains(t, "stewardd.8", strings.ReplaceAll(page, `\-`, "-"), want...)
}

// TestInstalledManual: all of docs/ is installed, and other files name its pages by their installed paths.
func TestInstalledManual(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	if wrong := newShell(t).run(`MAKEFLAGS= make -s -C "$TOP" install DESTDIR="$PWD" PREFIX=/opt >&2
		docs=opt/share/doc/etcd-steward
		others="etc opt/share/man $docs/steward.yaml.example $docs/monitoring/alerts.yaml"
		find "$TOP/docs" -type f ! -name '*.go' -printf "/$docs/%P\n" >named
		grep -rhoE '[A-Za-z0-9/\\-]+\.md\b' $others | tr -d '\\' >>named
		while read -r path; do [ -f "./$path" ] || echo "$path"; done <named`); wrong != "" {
		t.Errorf("not found after the installation:\n%s", wrong)
	}
}
