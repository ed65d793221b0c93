package cli

import (
	"errors"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestMachinesWithoutConfiguration sets up a new machine that has only etcd's binary, its unit or the
// kubelet, and certificates: its etcd is configured like the first member's. If certificates are missing, or
// valid for another address only, it is refused and nothing changes.
func TestMachinesWithoutConfiguration(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	for flavour, look := range map[machines.Flavour]string{
		machines.Kubespray: `sed -n 's/^ETCD_/--/p' /etc/etcd.env`,
		machines.StaticPod: `sed -n 's/^ *- --/--/p' /etc/kubernetes/manifests/etcd.yaml`,
		machines.YAML:      `awk '/^[a-z]/ {block = $1} /^[a-z].*: ./ {block = ""} /: / {sub(/^ */, ""); sub(/: /, "="); print "--" block $0}' /etc/etcd/etcd.conf.yml`,
		machines.DropIn:    `systemctl show -p ExecStart -p Environment etcd | grep -oE -- '(--|ETCD_)[^ ]*' | sed 's/^ETCD_/--/'`,
	} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, 2, 1, machines.EtcdOptions{
				Flavour: flavour,
				Settings: map[string]string{
					"quota-backend-bytes":       "3221225472",
					"auto-compaction-retention": "7",
				},
			})
			m1, first := f.n.Machines[0], f.c.Members[0]
			mem := machines.PrepareEtcd(t, f.c, f.n.Machine("m2"))
			mem.Must(t, "rmdir", mem.DataDir)
			r := f.run(0, m1, "member", "add", mem.MemberName, mem.PeerURL, "--no-wait", "--yes")
			id := memberPlan.FindString(r.Stderr)

			// the other members know it by now
			if flavour == machines.Kubespray || flavour == machines.StaticPod {
				f.refusedWithoutCertificates(mem, id)
			}
			join := mem.Exec(t, stewardArgs("member", "join", id, "--yes")...)
			lab.Eventually(t, time.Minute, "the new machine is ready", func() error {
				if text := join.Tail(64 << 10); !strings.Contains(text, "waiting for operator") {
					return errors.New(text)
				}
				return nil
			})
			f.run(0, m1, "plan", "run", id, "--party", "operator", "--yes")
			f.end(join)
			f.c.Members = append(f.c.Members, mem)
			f.c.WaitHealthy(t)
			f.want(f.c.Client(t, first.Endpoint), first.MemberName, mem.MemberName)
			r = f.run(0, m1, "defrag", "--all", "--dry-run", "--force", "two members")
			if !strings.Contains(r.Stderr, "unknown from here: "+mem.MemberName+"\n") {
				t.Errorf("defrag reports the disks as: %s", r.Stderr)
			}

			own, other := flagsIn(mem.Must(t, "sh", "-c", look)), flagsIn(m1.Must(t, "sh", "-c", look))
			swap := strings.NewReplacer(first.IP, mem.IP, first.MemberName, mem.MemberName, "-"+m1.Name,
				"-"+mem.Name)
			for flag, value := range maps.Clone(other) {
				other[flag] = swap.Replace(value)
			}
			for _, flag := range []string{"initial-cluster", "initial-cluster-state"} {
				delete(own, flag)
				delete(other, flag)
			}
			if diff := cmp.Diff(other, own); diff != "" {
				t.Errorf("it is not configured like the first member:\n%s", diff)
			}
			owner := "etcd:etcd 700"
			if flavour == machines.StaticPod {
				owner = "root:root 700"
			}
			if got := strings.TrimSpace(mem.Must(t, "stat", "-c", "%U:%G %a", mem.DataDir)); got != owner {
				t.Errorf("the data directory is %s, want %s", got, owner)
			}
			if flavour == machines.DropIn {
				f.electionIsRemembered(m1, mem)
			}
		})
	}
}

// refusedWithoutCertificates checks that nothing changes on a new machine without certificates, or with
// certificates for another address.
func (f *fleet) refusedWithoutCertificates(mem *machines.Member, id string) {
	f.t.Helper()
	before := mem.Must(f.t, "find", "/etc", "/var/lib", "-path", "*etcd*", "-not", "-path", "*/steward*")
	mem.Script(f.t, "mv "+mem.Files.Server.Cert+" /root/hidden")
	r := f.run(4, mem.Machine, "member", "join", id, "--yes")
	for _, want := range []string{
		"no certificates for the new member", mem.Files.Server.Cert, mem.IP,
		"127.0.0.1", mem.Files.CA,
	} {
		if !strings.Contains(r.Stderr, want) {
			f.t.Errorf("without certificates: no %q", want)
		}
	}
	mem.Script(f.t, "mv /root/hidden "+mem.Files.Server.Cert)
	if after := mem.Must(f.t, "find", "/etc", "/var/lib", "-path", "*etcd*", "-not", "-path",
		"*/steward*"); after != before {
		f.t.Errorf("changed:\n%s", cmp.Diff(before, after))
	}
	missing := r
	f.certifyFor(mem, "192.0.2.9")
	r = f.run(4, mem.Machine, "member", "join", id, "--yes")
	if !strings.Contains(r.Stderr, "is not for "+mem.IP) {
		f.t.Errorf("a certificate for another address: %s", r.Stderr)
	}
	if after := mem.Must(f.t, "find", "/etc", "/var/lib", "-path", "*etcd*", "-not", "-path",
		"*/steward*"); after != before {
		f.t.Errorf("changed:\n%s", cmp.Diff(before, after))
	}
	typeIssueHint(f, mem, r)
	mem.Must(f.t, "openssl", "verify", "-CAfile", mem.Files.CA, "-verify_ip", mem.IP, mem.Files.Peer.Cert)
	mem.Must(f.t, "rm", "-f", mem.Files.Server.Cert, mem.Files.Server.Key, mem.Files.Peer.Cert,
		mem.Files.Peer.Key)
	typeIssueHint(f, mem, missing)
}

// electionIsRemembered checks that no member is added for a minute after an election, which only stewardd on
// this machine has seen.
func (f *fleet) electionIsRemembered(by *machines.Machine, other *machines.Member) {
	f.t.Helper()
	add := stewardArgs("member", "add", "m9", "https://10.255.255.9:2380", "--dry-run")
	f.watchElections(by)
	f.run(0, by, add[3:]...)
	to := other.MemberName
	if f.c.Leader(f.t) == other {
		to = f.c.Members[0].MemberName
	}
	f.run(0, by, "member", "move-leader", to)
	if r := f.run(0, by, add[3:]...); !strings.Contains(r.Stderr, "the leader has just changed") {
		f.t.Errorf("it would not wait: %s", r.Stderr)
	}
}

// watchElections starts a stewardd that surveys the members every second.
func (f *fleet) watchElections(by *machines.Machine) {
	f.t.Helper()
	by.Script(f.t, "printf 'clusters: [{name: main, health: {interval: 1s}}]\n' >> /etc/steward/steward.yaml")
	daemon := by.Exec(f.t, "env", "CREDENTIALS_DIRECTORY=/etc/steward/credentials", "stewardd")
	lab.Eventually(f.t, time.Minute, "stewardd has surveyed the members", func() error {
		r := by.Run(f.t.Context(), "bash", "-c",
			`exec 3<>/dev/tcp/127.0.0.1/7379; printf "GET /metrics HTTP/1.0\r\n\r\n" >&3; grep ^steward_health_raft_term <&3`)
		if r.Code != 0 {
			return errors.New(r.Stdout + r.Stderr + daemon.Tail(4<<10))
		}
		return nil
	})
}

// certifyFor issues certificates for another address to a member.
func (f *fleet) certifyFor(m *machines.Member, address string) {
	f.t.Helper()
	pair := f.c.CA.IssueFor(f.t, "elsewhere", time.Now().Add(time.Hour), address)
	owner := strings.TrimSpace(m.Must(f.t, "stat", "-c", "%U", m.Files.Server.Cert))
	for path, from := range map[string]string{
		m.Files.Server.Cert: pair.Cert, m.Files.Server.Key: pair.Key,
		m.Files.Peer.Cert: pair.Cert, m.Files.Peer.Key: pair.Key,
	} {
		text, err := os.ReadFile(from)
		if err != nil {
			f.t.Fatal(err)
		}
		m.WriteFile(f.t, path, string(text), 0o600, owner)
	}
}

// flagsIn parses lines such as --name=m1 and --NAME=m1.
func flagsIn(text string) map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "--"), "=")
		all[strings.ToLower(strings.ReplaceAll(name, "_", "-"))] = strings.Trim(value, `"'`)
	}
	return all
}
