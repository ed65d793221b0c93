package examiner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

// TestMisplaced: sound data in the usual place is found, unless something better is known.
func TestMisplaced(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true, Dir: root})
	forge.Must(c.Client(t).Put(t.Context(), "/a", "b"))
	c.Stop(0)
	fixture.Put(t, root, "var/lib/.keep", "")
	forge.Must(0, os.Rename(c.DataDir(0), filepath.Join(root, "var/lib/etcd")))
	own := " --initial-advertise-peer-urls " + c.PeerURL(0)
	misspelt := "--data-dir /var/lib/ectd"
	disk := Directory(t.Context(), Request{Dir: filepath.Join(root, "var/lib/etcd")}).Disk
	quorumOf := func(voters []recovery.Member, revision int64) recovery.Master {
		side := recovery.Side{Quorum: true, Cluster: disk.Cluster, Voters: voters, Revision: revision}
		return recovery.Master{Sides: []recovery.Side{side}, Store: recovery.Store{Revision: revision}}
	}
	for name, c := range map[string]struct {
		flags string
		known recovery.Master
		want  string
	}{
		"no unit":           {"", recovery.Master{}, "no unit or static pod"},
		"a misspelt path":   {misspelt + own, recovery.Master{}, "is the empty /var/lib/ectd"},
		"a new wal-dir":     {"--data-dir /var/lib/etcd --wal-dir /wal" + own, recovery.Master{}, "wal-dir has no log"},
		"no settings":       {"--debug", recovery.Master{}, "is the empty /default.etcd"},
		"of another member": {misspelt + " --initial-advertise-peer-urls http://127.0.0.1:1", recovery.Master{}, ""},
		"beside a quorum":   {misspelt + own, quorumOf(disk.Voters, 99), "is the empty /var/lib/ectd"},
		"replaced":          {misspelt + own, quorumOf(nil, 99), ""},
		"all began anew":    {misspelt + own, quorumOf(nil, 1), "is the empty /var/lib/ectd"},
		"behind the store":  {misspelt + own, recovery.Master{Store: recovery.Store{Revision: 99}}, ""},
	} {
		fixture.Put(t, root, "etc/systemd/system/etcd.service", "[Service]\nExecStart=/usr/bin/etcd "+c.flags+"\n")
		m := host.Detect(root)
		e := forge.Must(m.Etcd(""))
		if c.flags == "" {
			e = nil
		}
		got := Misplaced(t.Context(), m, e, c.known)
		if (got == nil) != (c.want == "") || (got != nil && !strings.Contains(got.Text, c.want)) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestUnreachable(t *testing.T) {
	t.Parallel()
	first := recovery.Member{ID: "a", PeerURL: "http://192.0.2.1:2380"}
	two := []recovery.Member{first, {ID: "b", PeerURL: "http://192.0.2.2:2380"}}
	local := []recovery.Member{{ID: "a", PeerURL: "http://127.0.0.1:2380"}, two[1]}
	for name, c := range map[string]struct {
		flags  string
		voters []recovery.Member
		want   bool
	}{
		"no settings":        {"", two, true},
		"no initial flags":   {"--listen-peer-urls http://0.0.0.0:2380", two, false},
		"behind a proxy":     {"--initial-advertise-peer-urls " + first.PeerURL, two, false},
		"a single member":    {"", two[:1], false},
		"listed on loopback": {"", local, false},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "etc/systemd/system/etcd.service", "[Service]\nExecStart=/usr/bin/etcd "+c.flags+"\n")
		got := Unreachable(forge.Must(host.Detect(root).Etcd("")), recovery.Disk{Member: "a"}, c.voters)
		if (got != nil) != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
