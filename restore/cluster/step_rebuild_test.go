package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/fixture"
	"etcd-steward/internal/host/disk"
)

// TestInterrupted arranges what a kill inside a step leaves behind. The resumed run and the rollback remove
// their own temporary files, the new cluster is recorded, and data that have disappeared are noticed.
func TestInterrupted(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	j, root := m.begin(), m.hosts["m1"].Root
	runTo := func(point string) {
		t.Helper()
		if j.Point = point; j.run(t) != (point != "") {
			t.Fatalf("the run did not end at %q", point)
		}
	}
	runTo("m1 after do rebuild-m1")
	next, err := filepath.Glob(filepath.Join(root, "var/lib/etcd.new-*"))
	if err != nil || len(next) != 1 {
		t.Fatalf("the new data are %q, %v", next, err)
	}
	id := string(object.NewSnapshotID(time.Now()))
	stays := map[string]bool{
		"etc/.etcd.env.tmp-1": false, "etc/.etcd.env.steward-" + j.Plan + ".tmp-2": false,
		"etc/systemd/system/etcd.service.d/.zz-steward-hold.conf.tmp-3":   false,
		next[0][len(root):] + ".steward-" + id + ".partial/restore-" + id: false,
		"etc/.etcd.env.tmp-mine": true, "etc/.shadow.tmp-4": true,
	}
	cleansUp := func(point string) {
		t.Helper()
		if err := os.MkdirAll(next[0]+".steward-"+id+".partial", 0o700); err != nil {
			t.Fatal(err)
		}
		for file := range stays {
			fixture.Put(t, root, file, "")
		}
		runTo(point)
		for file, want := range stays {
			if got := disk.Exists(filepath.Join(root, file)); got != want {
				t.Errorf("at %q, %s exists: %v", point, file, got)
			}
		}
	}
	records := filepath.Join(m.dir, "store/main/successors")
	if err := os.RemoveAll(records); err != nil {
		t.Fatal(err)
	}
	j.Hosts = map[string]dirhost.Host{"m1": m.hosts["m1"]}
	if cleansUp("m1 after do rebuild-m1"); !disk.Exists(records) {
		t.Error("the resumed rebuild did not record the new cluster")
	}

	j.Hosts = m.hosts
	runTo("m1 before do replace-m1")
	if err := os.RemoveAll(next[0]); err != nil {
		t.Fatal(err)
	}
	if err := j.faulty(t, nil); err == nil || !strings.Contains(err.Error(), "has disappeared") {
		t.Errorf("without the rebuilt data: %v", err)
	}
	j.Back = true
	cleansUp("")
}
