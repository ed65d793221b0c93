package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host"
	"etcd-steward/membership/pki/certfile"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
)

// TestRestoreBeforeTLS restores a backup whose members had http at port 2380.
func TestRestoreBeforeTLS(t *testing.T) {
	const plain, secure, safe = "http://192.0.2.%d:2380", "https://192.0.2.%d:2380", "https://192.0.2.%d:2381"
	member := func(name, form string, i int) cluster.Member {
		return cluster.Member{Name: fmt.Sprint(name, i), PeerURLs: []string{fmt.Sprintf(form, i)}}
	}
	for what, c := range map[string]struct {
		name, now string // of the members in the plan
		planned   int
		answers   bool // the present cluster lists its members
		want      string
		quorum    bool
	}{
		"running":            {"m", secure, 3, true, "", false},
		"down":               {"m", secure, 3, false, "", false},
		"second port":        {"m", safe, 3, true, "", false},
		"one is left out":    {"m", safe, 2, true, "m3", false},
		"two are left out":   {"m", secure, 1, true, "m2 m3", true},
		"only another port":  {"m", "http://192.0.2.%d:2382", 3, false, "m1 m2 m3", true},
		"other names":        {"events", safe, 3, false, "m1 m2 m3", true},
		"on other addresses": {"m", "https://198.51.100.%d:2380", 3, false, "m1 m2 m3", true},
	} {
		var b cluster.Basis
		for i := 1; i <= 3; i++ {
			was, now := member("m", plain, i), member(c.name, c.now, i)
			b.AddOld(was.Name, was.PeerURLs, nil)
			if c.answers {
				b.AddOld(now.Name, now.PeerURLs, nil)
			}
			if i <= c.planned {
				b.Members = append(b.Members, now)
			}
			if all := b.OldURLs(); !slices.Contains(all, was.PeerURLs[0]) ||
				c.answers && !slices.Contains(all, now.PeerURLs[0]) {
				t.Errorf("%s: the fence checks only %q", what, all)
			}
		}
		if got := b.Outsiders(); strings.Join(got, " ") != c.want || b.CouldReturn(got) != c.quorum {
			t.Errorf("%s: %q of %d are outside, want %q, and a quorum: %t",
				what, got, len(b.Old), c.want, c.quorum)
		}
		var left []string
		for _, m := range LeftOut(b) {
			if left = append(left, m.Name); c.answers && !strings.HasPrefix(m.PeerURLs[0], "https:") {
				t.Errorf("%s: %s", what, AddCommand(m))
			}
		}
		if strings.Join(left, " ") != c.want {
			t.Errorf("%s: %q are to be added again, want %q", what, left, c.want)
		}
	}
}

// TestKitHasEtcdctlPair restores the kit of each layout of `tls enable` to an empty machine, with a map.
func TestKitHasEtcdctlPair(t *testing.T) {
	const peers = " --name=m1 --initial-advertise-peer-urls=https://192.0.2.1:2380"
	unit := func(name, more string) string {
		return "-- etc/systemd/system/" + name + ".service --\n" +
			"[Service]\nExecStart=/usr/bin/etcd" + peers + more + "\n"
	}
	for name, c := range map[string]struct{ etcd, files string }{
		"plain": {"etcd", unit("etcd", " FLAGS")},
		"second etcd": {"etcd-events", unit("etcd", " --data-dir=/var/lib/etcd") +
			unit("etcd-events", " --data-dir=/var/lib/events FLAGS")},
		"own server files": {"etcd", unit("etcd",
			" FLAGS --cert-file=/etc/etcd/s.pem --key-file=/etc/etcd/k.pem")},
		"kubespray": {"etcd", unit("etcd", " FLAGS\nEnvironmentFile=/etc/etcd.env") +
			"-- etc/etcd.env --\nA=b\n"},
		"kubespray, renamed host": {"etcd", unit("etcd", " FLAGS"+
			" --cert-file=/etc/ssl/etcd/ssl/member-old.pem --key-file=/etc/ssl/etcd/ssl/member-old-key.pem")},
		"kubeadm": {"etcd", "-- etc/kubernetes/manifests/etcd.yaml --\nkind: Pod\nmetadata: {name: etcd}\n" +
			"spec:\n  containers:\n  - command: [sh, -c, etcd" + peers + " FLAGS]\n" +
			"    volumeMounts: [{name: etc, mountPath: /etc}]\n" +
			"  volumes: [{name: etc, hostPath: {path: /etc}}]\n"},
	} {
		t.Run(name, func(t *testing.T) {
			r := &rig{t: t}
			detect := func(flags, more string) *host.Machine {
				text := strings.Replace(c.files, "FLAGS", flags, 1) + more + "-- etc/hostname --\nm1\n"
				return host.Detect(fixture.Certified(t, txtar.Parse([]byte(text+"-- usr/bin/etcd --\n"))))
			}
			m := detect("", "")
			e, err := m.Etcd(c.etcd)
			r.must(err)
			layout, err := certfile.Propose(m, e, noDaemon)
			r.must(err)
			server, _ := layout.Of(certfile.Server)
			admin, _ := layout.Of(certfile.Admin)
			k, err := kit.Collect(detect(
				"--cert-file="+server.Cert+" --key-file="+server.Key+" --trusted-ca-file="+server.CA,
				fmt.Sprintf("-- .%s --\nca ca\n-- .%s --\ncert admin ca\n-- .%s --\nkey admin\n",
					admin.CA, admin.Cert, admin.Key)), kit.Options{})
			r.must(err)
			written := restoredUnderMap(r, k)
			for _, file := range []string{admin.CA, admin.Cert, admin.Key} {
				if !slices.Contains(written, file) {
					t.Errorf("%s is not among the restored files %q", file, written)
				}
			}
		})
	}
}

// restoredUnderMap returns the files that a kit of m1 would write to an empty machine n1.
func restoredUnderMap(r *rig, k *kit.Kit) (written []string) {
	moved, err := install.ParseAddressMap([]string{"m1=n1@198.51.100.1"})
	r.must(err)
	r.must(moved.Resolve([]object.ClusterMember{{Name: "m1", PeerURLs: k.Peers}}))
	r.must((&RestoredKit{Map: moved}).adaptKit(&Node{Hostname: "n1"}, k))
	p, err := install.Prepare(k, host.Detect(r.t.TempDir()), time.Now())
	r.must(err)
	for _, f := range p.Files {
		if f.Action == install.Write {
			written = append(written, f.Path)
		}
	}
	return written
}

// noDaemon returns the daemon's clusters on a machine without steward.yaml.
func noDaemon(*host.Machine) []host.DaemonCluster { return []host.DaemonCluster{{Name: "main"}} }
