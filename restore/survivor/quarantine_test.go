package survivor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

// TestBoot: one member of three that are restored, with authentication, starts on trial. It does so with the
// etcd of every version, and with the one inside this program.
func TestBoot(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	self, err := os.Executable()
	check(nil, err)
	for _, version := range lab.Versions() {
		c := lab.StartEtcd(t, lab.EtcdOptions{Version: version})
		cli := c.Client(t)
		check(cli.Put(ctx, "key", "value"))
		check(cli.UserAdd(ctx, "root", "secret"))
		check(cli.UserGrantRole(ctx, "root", "root"))
		check(cli.AuthEnable(ctx))
		c.Stop(0)
		for _, o := range []Options{
			{Programs: []string{lab.Tool(t, "etcd-"+version)}}, {Own: []string{self, "serve"}},
		} {
			p, err := restore.Prepare(ctx, restore.Options{
				File: datadir.DBPath(c.DataDir(0)), SkipHashCheck: true,
				DataDir: filepath.Join(t.TempDir(), "etcd"), Name: "a",
				InitialAdvertisePeerURLs: []string{"https://127.0.0.1:1"},
				InitialCluster:           "a=https://127.0.0.1:1,b=https://127.0.0.1:2,c=https://127.0.0.1:3",
			})
			check(nil, err)
			got, err := restore.Try(ctx, p, func(dir string, into *restore.Trial) (err error) {
				into.Etcd, err = Boot(ctx, o, dir, "a")
				return err
			})
			other := o.Own == nil && !strings.HasPrefix(got.Etcd, version)
			if err != nil || got.Built.Revision != 2 || other {
				t.Errorf("data of %s with %q: %+v, %v", version, o.Programs, got, err)
			}
		}
	}
}
