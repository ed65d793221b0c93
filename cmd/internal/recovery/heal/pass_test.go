package heal

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host"
	"etcd-steward/restore/datadir"
)

func TestMountOf(t *testing.T) {
	unmounted := t.TempDir()
	link := filepath.Join(unmounted, "etcd")
	err := os.Symlink("/proc/missing/etcd", link)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"/proc", "/proc/missing/etcd", link} {
		got := mountOf(dir)
		if got != "/proc" {
			t.Errorf("%s is on %q, want /proc", dir, got)
		}
	}
	if mountOf(unmounted) == unmounted {
		t.Error("a plain directory counts as a mount point")
	}
}

// A firstMaster has founded its cluster alone, as kubeadm's does, and knows the members that have joined.
type firstMaster struct {
	*pass
	t    *testing.T
	etcd *lab.Cluster
}

func newFirstMaster(t *testing.T, version string) *firstMaster {
	root := t.TempDir()
	c := lab.StartEtcd(t, lab.EtcdOptions{Version: version, Dir: root, UnsafeNoFsync: true})
	fixture.Put(t, root, "etc/systemd/system/etcd.service",
		"[Service]\nExecStart=/usr/bin/etcd --name m0 --data-dir /m0 --listen-client-urls "+c.Endpoint(0)+"\n")
	detect := func() *host.Machine { return host.Detect(root) }
	cfg := forge.Must(config.ResolveText("steward.yaml", []byte("clusters: [{endpoints: ['"+c.Endpoint(0)+"']}]")))
	s := session.New(session.Env{Machine: detect}).With(cfg)
	return &firstMaster{&pass{Session: s, journal: &journal{file: "/journal.json"}}, t, c}
}

// knows waits until the member works, and the journal has so many members.
func (f *firstMaster) knows(members int) {
	f.t.Helper()
	lab.Eventually(f.t, 20*time.Second, "the member works", func() error {
		c := f.judgeMember(f.t.Context())
		if c.Action != recovery.Nothing || len(f.journal.Endpoints) != members {
			return fmt.Errorf("%q, with %v", c.Found, f.journal.Endpoints)
		}
		return nil
	})
}

// doubts wants a reason to wait, or no verdict for "", and that the journal stays as it is.
func (f *firstMaster) doubts(reason string) {
	f.t.Helper()
	known := slices.Clone(f.journal.Endpoints)
	c := f.judgeMember(f.t.Context())
	isRight := c.Action == recovery.Refuse && strings.Contains(c.Found, reason)
	if reason == "" {
		isRight = c.Action == ""
	}
	if !isRight || !slices.Equal(known, f.journal.Endpoints) {
		f.t.Errorf("got %q and %v, want %q and %v", c.Found, f.journal.Endpoints, reason, known)
	}
}

func (f *firstMaster) put(key string) {
	forge.Must(f.etcd.ClientOf(f.t, 0).Put(f.t.Context(), key, "x"))
}

func (f *firstMaster) restart(flags ...string) {
	f.etcd.Kill(0)
	f.etcd.RestartWith(f.t, 0, flags...)
	f.etcd.WaitHealthy(f.t, 0)
}

func (f *firstMaster) empty() { forge.Must(0, os.RemoveAll(f.etcd.DataDir(0))) }

// peerLosses are the ways in which the first master's only peer can vanish from its list.
var peerLosses = map[string]func(*firstMaster){
	"emptied": func(f *firstMaster) {
		f.empty()
		f.doubts("has no log")
		f.restart()
		f.put("/registry/namespaces/default")
		f.doubts("")
		f.put("/registry/configmaps/shop/cart")
		f.doubts("no longer lists m1")
		forge.Must(f.etcd.ClientOf(f.t, 0).UserAdd(f.t.Context(), "root", "secret"))
		f.restart()
		f.doubts("no longer lists m1")
		f.journal = &journal{} // the hint moves the file away
		f.knows(1)
	},
	"removed": func(f *firstMaster) {
		cli := f.etcd.ClientOf(f.t, 0)
		for _, m := range forge.Must(cli.MemberList(f.t.Context())).Members {
			if m.GetName() == "m1" {
				forge.Must(cli.MemberRemove(f.t.Context(), m.GetID()))
			}
		}
		f.knows(1)
	},
	"forced": func(f *firstMaster) {
		f.restart("--force-new-cluster")
		f.knows(1)
	},
	"restored": func(f *firstMaster) {
		f.etcd.Stop(0)
		dir := f.etcd.DataDir(0)
		forge.Must(0, os.Rename(dir, dir+".old"))
		lab.Etcdutl(f.t, "snapshot", "restore", datadir.DBPath(dir+".old"), "--skip-hash-check", "--data-dir", dir,
			"--name", "m0", "--initial-cluster", "m0="+f.etcd.PeerURL(0),
			"--initial-advertise-peer-urls", f.etcd.PeerURL(0))
		f.restart()
		f.knows(1)
	},
}

// TestVanishedPeers: the journal forgets a peer only if the log shows that somebody has meant that.
func TestVanishedPeers(t *testing.T) {
	for name, lose := range peerLosses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFirstMaster(t, "")
			f.put("/registry/configmaps/shop/cart")
			f.knows(1)
			f.etcd.AddLearner(t)
			f.knows(2)
			f.etcd.Kill(1)
			lose(f)
		})
	}
}

// TestUncomparedData: the others' leader appends to the log of an emptied first master, which then lists them
// again. Their client ports cannot be reached, so no hash shows that the data differs.
func TestUncomparedData(t *testing.T) {
	lab.Soak(t)
	f := newFirstMaster(t, "3.5")
	c, cli := f.etcd, f.etcd.ClientOf(t, 0)
	for i := range 20 {
		f.put(fmt.Sprint("/shop/", i))
	}
	for range 2 {
		joined := c.ClientOf(t, c.AddLearner(t))
		id := forge.Must(joined.Status(t.Context(), joined.Endpoints()[0])).Header.GetMemberId()
		lab.Eventually(t, time.Minute, "the promotion", func() error {
			_, err := cli.MemberPromote(t.Context(), id)
			return err
		})
	}
	f.knows(3)
	c.Kill(0)
	c.WaitHealthy(t, 1, 2)
	c.Stop(1)
	c.Stop(2)
	f.empty()
	f.restart()
	f.put("/shop/alone")
	for i := 1; i < 3; i++ {
		c.RestartWith(t, i, "--listen-client-urls", "http://"+lab.FreeAddr(t))
	}
	lab.Eventually(t, time.Minute, "the first master follows the others", func() error {
		a := askOwn(t.Context(), forge.Must(ownAccess(f.Session)))
		if a == nil || len(a.Members) < 3 {
			return fmt.Errorf("it answers %+v", a)
		}
		return nil
	})
	f.doubts("cannot be compared")
}
