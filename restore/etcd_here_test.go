package restore

import (
	"os"
	"path/filepath"
	"testing"

	"etcd-steward/internal/host"
)

// TestEtcdHere: on a rebuilt machine, the files belong to the user that its etcd will run as.
func TestEtcdHere(t *testing.T) {
	const passwd = "root:x:0:0::/:/bin/sh\netcd:x:4711:4712::/:/bin/false\n"
	unit := func(user, dir string) string {
		return "[Service]\n" + user + "ExecStart=/usr/bin/etcd --data-dir=" + dir + "\n"
	}
	for name, c := range map[string]struct {
		units   map[string]string
		dataDir string
		uid     int
		why     string // "": no etcd is meant
	}{
		"the unit's user": {
			map[string]string{"etcd": unit("User=etcd\n", "/var/lib/etcd")},
			"/var/lib/etcd/", 4711, "etcd runs as etcd",
		},
		"another directory": {
			map[string]string{"etcd": unit("User=etcd\n", "/var/lib/etcd")},
			"/srv/new",
			4711, "etcd runs as etcd",
		},
		"a unit without User=": {
			map[string]string{"etcd": unit("", "/var/lib/etcd")},
			"/var/lib/etcd", os.Geteuid(), // only root can give files to root
			"etcd runs as root",
		},
		"one of two": {map[string]string{
			"etcd-a": unit("", "/a"),
			"etcd-b": unit("User=etcd\n", "/b"),
		}, "/b", 4711, "etcd-b runs as etcd"},
		"none of two": {map[string]string{
			"etcd-a": unit("", "/a"),
			"etcd-b": unit("User=etcd\n", "/b"),
		}, "/c", 0, ""},
		"no etcd": {nil, "/var/lib/etcd", 0, ""},
		"a user to be made": {
			map[string]string{"etcd": unit("User=nobody-yet\n", "/var/lib/etcd")},
			"/var/lib/etcd", os.Geteuid(),
			"etcd (etcd.service) runs as user nobody-yet: no such user; create it, then chown -R the result",
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			files := map[string]string{"etc/passwd": passwd}
			for unit, text := range c.units {
				files["etc/systemd/system/"+unit+".service"] = text
			}
			for path, text := range files {
				if err := os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(filepath.Join(root, path), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			e := EtcdHere(host.Detect(root), "", c.dataDir)
			switch {
			case e == nil && c.why == "":
			case e == nil || c.why == "":
				t.Errorf("got %+v", e)
			case e.Owner.UID != c.uid || e.Owner.Why != c.why:
				t.Errorf("got %+v, want %d, %s", e.Owner, c.uid, c.why)
			}
		})
	}
}
