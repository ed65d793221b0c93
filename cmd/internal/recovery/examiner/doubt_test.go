package examiner

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
)

func foundingAt(dataDir string) Founding {
	return readFounding(dataDir+"/member", dataDir+"/member/wal")
}

// TestFounding: the log of every version tells when its cluster began, also in a copy and after a restart.
func TestFounding(t *testing.T) {
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			before := time.Now().Add(-time.Second)
			c := lab.StartEtcd(t, lab.EtcdOptions{Version: version, Members: 2, UnsafeNoFsync: true})
			forge.Must(c.Client(t).Put(t.Context(), "/a", "b"))
			after, first := time.Now(), foundingAt(c.DataDir(0))
			isShared := first.Request == foundingAt(c.DataDir(1)).Request
			if first.At.Before(before) || first.At.After(after) || !isShared {
				t.Fatalf("got %+v and %+v, want one between %v and %v", first, foundingAt(c.DataDir(1)), before, after)
			}
			tomorrow := after.Add(24 * time.Hour)
			forge.Must(0, os.Chtimes(c.DataDir(0)+"/member", tomorrow, tomorrow))
			if got := foundingAt(c.DataDir(0)); got.At.Before(before) || got.At.After(after) {
				t.Errorf("a copy began at %v", got.At)
			}
			snapshot, restored := t.TempDir()+"/file.db", t.TempDir()+"/data"
			run(t, lab.Tool(t, "etcdctl"), "--endpoints", c.Endpoint(0), "snapshot", "save", snapshot)
			run(t, lab.Tool(t, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", restored)
			if got := foundingAt(restored); got != (Founding{}) {
				t.Errorf("a restored member: %+v", got)
			}
		})
	}
}

func TestFoundingOfLearner(t *testing.T) {
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	joined := c.AddLearner(t)
	if got := foundingAt(c.DataDir(joined)); got != (Founding{}) {
		t.Errorf("got %+v", got)
	}
}

func run(t *testing.T, program string, args ...string) {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
}

// twoLives returns the data of one member before and after it began anew. The later one has more writes.
func twoLives(t *testing.T) (dir string, c *lab.Cluster) {
	dir, c = t.TempDir(), lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	for i, name := range []string{"earlier", "later"} {
		for range 5 + 10*i {
			forge.Must(c.Client(t).Put(t.Context(), "/"+name, "v"))
		}
		c.Stop(0)
		forge.Must(0, os.Rename(c.DataDir(0), filepath.Join(dir, name)))
		if i == 0 {
			c.Restart(t, 0)
			c.WaitHealthy(t)
		}
	}
	return dir, c
}

func TestDoubt(t *testing.T) {
	t.Parallel()
	lives, c := twoLives(t)
	const aged = "touch -d '8 days ago' etcd/member; "
	const fstab = "echo '/dev/sdb /var/lib/etcd ext4 nofail 0 2' >../../etc/fstab; "
	for name, x := range map[string]struct {
		script, dataDir, flags string
		isRemembered           bool
		want                   string
	}{
		"nothing":                {},
		"beside":                 {script: "cp -r $OLD etcd.bak", want: "recover --from-file /var/lib/etcd.bak"},
		"a person's suffix":      {script: "cp -r $OLD etcd.bak-20260101", want: "/var/lib/etcd.bak-20260101 has"},
		"another name":           {script: "cp -r $OLD old", want: "/var/lib/old has"},
		"member.old":             {script: "cp -r $OLD/member etcd/member.old", want: "/var/lib/etcd/member.old has"},
		"member, moved out":      {script: "cp -r $OLD/member etcd-backup", want: "/var/lib/etcd-backup has"},
		"Debian's, beside":       {script: "mkdir etcd.bak; cp -r $OLD etcd.bak/default", dataDir: "etcd/default", want: "/var/lib/etcd.bak/default has"},
		"a usual place":          {script: "cp -r $OLD etcd", dataDir: "x/y/z", want: "/var/lib/etcd has"},
		"damaged":                {script: "cp -r $OLD etcd.bak; truncate -s 5000 etcd.bak/member/snap/db", want: "survivor --from /var/lib/etcd.bak"},
		"a missing mount":        {script: fstab, want: "nothing is mounted"},
		"two":                    {script: "cp -r $OLD a; cp -r $OLD b", want: "/var/lib/a has this member's earlier data, at revision 6; /var/lib/b"},
		"the accident, repaired": {script: "mv etcd etcd.empty; cp -r $OLD etcd"},
		"a copy of itself":       {script: "cp -r etcd etcd.bak"},
		"set aside":              {script: "cp -r $OLD etcd.bak-20260101T000000Z-abcdef; cp -r $OLD etcd/bak-20260101T000000Z"},
		"another member's":       {script: "cp -r $OLD etcd-events", flags: "--name other --initial-advertise-peer-urls http://127.0.0.1:1"},
		"after a week":           {script: aged + fstab + "cp -r $OLD etcd.bak"},
		"the daemon's memory":    {script: aged, isRemembered: true, want: "stewardd remembers"},
	} {
		root, dataDir := t.TempDir(), cmp.Or(x.dataDir, "etcd")
		flags := cmp.Or(x.flags, "--initial-advertise-peer-urls "+c.PeerURL(0))
		fixture.Put(t, root, "etc/systemd/system/etcd.service",
			"[Service]\nExecStart=/usr/bin/etcd --data-dir /var/lib/"+dataDir+" "+flags+"\n")
		run(t, "sh", "-ec", fmt.Sprintf("OLD=%s/earlier; mkdir -p %s/var/lib/%s; cd %[2]s/var/lib; cp -r %[1]s/later/member %[3]s; %s",
			lives, root, dataDir, x.script))
		m := host.Detect(root)
		s := Suspect{Machine: m, Etcd: forge.Must(m.Etcd("")), StateDir: t.TempDir()}
		s.Founding = FoundingOf(m, s.Etcd)
		if x.isRemembered {
			s.Remembered = object.NewSnapshotID(s.Founding.At.Add(-time.Second))
		}
		got := s.Doubt(t.Context()).Cause
		if (got == nil) != (x.want == "") || !strings.Contains(fmt.Sprint(got), x.want) {
			t.Errorf("%s: got %+v, want %q", name, got, x.want)
		}
		forge.Must(0, s.Founding.Accept(s.StateDir))
		if got := s.Doubt(t.Context()).Cause; got != nil {
			t.Errorf("%s, accepted: got %+v", name, got)
		}
	}
}
