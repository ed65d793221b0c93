package standby_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/point"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/platform"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

const oldValue, newValue = "a value in the snapshot", "a value after the check"

// withTail gives the standby a checked, compacted snapshot with oldValue far from its end, and newValue after
// it. The store has more segments, which supersede compacted records.
func (r *rig) withTail() {
	ctx := r.t.Context()
	for i := range 8 { // on several pages, so that one of them is no overflow page
		must(r.cli.Put(ctx, fmt.Sprint("old", i), strings.Repeat(oldValue, 40)))
	}
	for i := range 20 {
		must(r.cli.Put(ctx, fmt.Sprint("filler", i), strings.Repeat("x", 3000)))
	}
	must(r.cli.Compact(ctx, int64(r.write(5)), clientv3.WithCompactPhysical()))
	r.snapshot()
	r.write(20)
	r.update()
	must(r.cli.Put(ctx, "new", newValue))
	r.write(20)
	r.update()
	r.write(20)
}

// editState replaces the one match of a pattern in the state.
func (r *rig) editState(pattern, format string, a ...any) {
	r.t.Helper()
	re, state := regexp.MustCompile(pattern), must(os.ReadFile(r.file("state.json")))
	if len(re.FindAll(state, -1)) != 1 {
		r.t.Fatalf("%s does not match once: %s", pattern, state)
	}
	os.WriteFile(r.file("state.json"), re.ReplaceAllLiteral(state, fmt.Appendf(nil, format, a...)), 0o600)
}

func (r *rig) setChecked(boot string, up time.Duration) {
	r.editState(`"began":\{.*?\}`, `"began":{"boot":%q,"up":%d}`, boot, up)
}

// rot replaces the database's bytes as a disk does: the state still has the file's stamp.
func (r *rig) rot(data []byte) {
	os.WriteFile(r.file("standby.db"), data, 0o600)
	changed := must(os.Stat(r.file("standby.db"))).Sys().(*syscall.Stat_t).Ctim
	r.editState(`"changed_ns":\d+`, `"changed_ns":%d`, changed.Nano())
}

// withBadPage returns the database with invalid flags in the pages of oldValue. Every walk of all records or
// pages fails there, also bbolt's search for free pages.
func (r *rig) withBadPage() []byte {
	data, size := must(os.ReadFile(r.file("standby.db"))), os.Getpagesize()
	for at := 0; at < len(data); at += size {
		if bytes.Contains(data[at:at+size], []byte(oldValue)) {
			data[at+8] = 0x77
		}
	}
	return data
}

func (r *rig) restore(standbyDir string) restore.Result {
	r.t.Helper()
	bump := int64(1000)
	return must(must(restore.Prepare(r.t.Context(), restore.Options{
		Repo: r.Repo, Identities: r.Identities, Standby: standbyDir, Name: "m", Single: true, Clone: true,
		DataDir: filepath.Join(r.t.TempDir(), "data"), InitialClusterToken: "token", BumpRevision: &bump,
		InitialAdvertisePeerURLs: []string{"http://127.0.0.1:1"},
	})).Execute(r.t.Context()))
}

// TestTailOnlyStarts compares a data directory whose older records were not read with one from the store, and
// starts etcd on it.
func TestTailOnlyStarts(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			r := newRigOn(t, version)
			r.withTail()
			proof := r.prove()
			got, want := r.restore(r.Dir), r.restore("")
			if got.Standby == nil || got.Standby.Unread == nil || got.Rebuilt.NotCompared != proof {
				t.Fatalf("standby %+v, rebuilt %+v, notes %q", got.Standby, got.Rebuilt, got.Notes)
			}
			a, b := content(t, datadir.DBPath(got.DataDir)), content(t, datadir.DBPath(want.DataDir))
			if a != b {
				t.Errorf("\nstandby %s\nstore   %s", a, b)
			}
			cli := lab.StartEtcdOn(t, version, got.DataDir).Client(t)
			must(cli.Delete(t.Context(), "none"))
			all := func(c *clientv3.Client) string {
				return fmt.Sprint(must(c.Get(t.Context(), "", clientv3.WithPrefix())).Kvs)
			}
			if all(cli) != all(r.cli) {
				t.Error("the restored etcd has other keys than the cluster")
			}
		})
	}
}

// TestOlderPagesNotRead checks that neither a restore nor an update walks the whole file after a recent
// check, and that both do after an old one.
func TestOlderPagesNotRead(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.withTail()
	bad := r.withBadPage()
	r.rot(bad)
	if res := r.restore(r.Dir); res.Standby == nil {
		t.Errorf("the restore has read an older page: %q", res.Notes)
	}
	isBad := func() bool { return bytes.Equal(r.withBadPage(), must(os.ReadFile(r.file("standby.db")))) }
	if head := r.write(20); r.update().Revision != head || !isBad() {
		t.Error("the update has read an older page")
	}

	now := platform.CurrentMoment()
	for why, at := range map[string]platform.Moment{
		"an old check":          {Boot: now.Boot, Up: now.Up - 10*time.Minute},
		"a check in the future": {Boot: now.Boot, Up: now.Up + time.Hour},
		"an overflow":           {Boot: now.Boot, Up: -1 << 63},
		"another boot":          {Boot: "another", Up: now.Up},
	} {
		r.setChecked(at.Boot, at.Up)
		r.wantRefused(why)
	}
	r.setChecked(now.Boot, now.Up-7*time.Minute)
	if r.update(); isBad() {
		t.Error("an update has not repeated the check after seven minutes")
	}
	if r.wantEqual(point.Point{}).Unread == nil {
		t.Error("the new check does not count")
	}
}

// TestTailDamage checks damage after the last check, and a file that something else has written.
func TestTailDamage(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.withTail()
	good := must(os.ReadFile(r.file("standby.db")))
	upper := func(s string) []byte { return bytes.ReplaceAll(good, []byte(s), []byte(strings.ToUpper(s))) }
	r.rot(upper(newValue))
	r.wantRefused("a value in the tail")
	r.rot(bytes.ReplaceAll(good, []byte("peerURLs"), []byte("peerURLS")))
	r.wantRefused("the members")
	r.rot(good)
	if r.wantEqual(point.Point{}).Unread == nil {
		t.Error("an intact file is checked whole")
	}

	r.rot(upper(oldValue))
	r.editState(`"changed_ns":\d+`, `"changed_ns":1`)
	r.wantRefused("a file that was written")
	r.update() // has no new proof
	if r.wantEqual(point.Point{}).Unread == nil {
		t.Error("the update has not checked the file")
	}
}
