package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const cephID = "5e1f0c0a-7c3d-4b57-9a55-0d6f3b1c2e48"

// cephConfig is a cluster of one monitor and one OSD that keeps its objects in memory. The gateway has its
// defaults.
const cephConfig = `[global]
fsid = ` + cephID + `
mon host = v2:%[1]s
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = %[2]s
crash dir = %[2]s
admin socket =
log file =
mon cluster log file = %[2]s/cluster.log
mon data = %[2]s/mon
mon data avail crit = 0
plugin dir = %[3]s/ceph
erasure code dir = %[3]s/ceph/erasure-code
osd class dir = %[3]s/rados-classes
osd data = %[2]s/osd
osd objectstore = memstore
osd crush chooseleaf type = 0
osd pool default size = 1
osd pool default pg num = 4
osd pool default pgp num = 4
rgw data = %[2]s
rgw frontends = beast endpoint=%[4]s
[osd]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
`

// cephCluster runs Debian's programs, which integration/setup has unpacked below root.
type cephCluster struct {
	t                      T
	root, libraries, state string
}

// startCeph starts a cluster, and makes the command of its gateway on addr.
func (s *S3) startCeph(addr string) {
	s.t.Helper()
	cache, _ := os.UserCacheDir()
	root := filepath.Join(cache, "etcd-steward", "radosgw")
	classes, _ := filepath.Glob(filepath.Join(root, "usr/lib/*/rados-classes"))
	if len(classes) == 0 {
		Unavailable(s.t, "Ceph is not unpacked", "make soak-setup")
		return
	}
	c := &cephCluster{t: s.t, root: root, libraries: filepath.Dir(classes[0]), state: s.Dir}
	monitor, monitors := FreeAddr(s.t), filepath.Join(c.state, "monmap")
	err := os.WriteFile(filepath.Join(c.state, "ceph.conf"),
		fmt.Appendf(nil, cephConfig, monitor, c.state, c.libraries, addr), 0o600)
	if err == nil {
		err = os.Mkdir(filepath.Join(c.state, "osd"), 0o700)
	}
	if err != nil {
		s.t.Fatalf("start Ceph: %v", err)
	}
	c.run("monmaptool", "--create", "--fsid", cephID, "--addv", "a", "[v2:"+monitor+"]", monitors)
	c.run("ceph-mon", "-i", "a", "--mkfs", "--monmap", monitors)
	s.t.Cleanup(Start(s.t, "ceph-mon", c.command("ceph-mon", "-i", "a", "-d")).Kill)
	c.run("ceph", "osd", "new", cephID)
	c.run("ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", cephID)
	s.t.Cleanup(Start(s.t, "ceph-osd", c.command("ceph-osd", "-i", "0", "-d")).Kill)
	c.createUser(s.Access, s.Secret)
	s.ceph, s.cmd, s.health = c, c.command("radosgw", "-d").Args, "/swift/healthcheck"
}

func (c *cephCluster) command(program string, args ...string) *exec.Cmd {
	return exec.Command("env", append([]string{
		"LD_LIBRARY_PATH=" + c.libraries + ":" + c.libraries + "/ceph:" +
			filepath.Join(c.root, "lib", filepath.Base(c.libraries)),
		"PYTHONPATH=" + filepath.Join(c.root, "usr/lib/python3/dist-packages"),
		"CEPH_CONF=" + filepath.Join(c.state, "ceph.conf"),
		filepath.Join(c.root, "usr/bin", program),
	}, args...)...)
}

func (c *cephCluster) run(program string, args ...string) {
	c.t.Helper()
	p := Start(c.t, program, c.command(program, args...))
	if <-p.Done(); p.Err() != nil {
		c.t.Fatalf("%s %q: %v", program, args, p.Err())
	}
}

func (c *cephCluster) createUser(access, secret string) {
	c.t.Helper()
	c.run("radosgw-admin", "user", "create", "--uid", access, "--display-name", access,
		"--access-key", access, "--secret-key", secret)
}
