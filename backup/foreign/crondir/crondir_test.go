package crondir

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"etcd-steward/internal/fail"
)

func TestDate(t *testing.T) {
	now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	modified := time.Date(2026, 12, 30, 4, 5, 6, 0, time.UTC)
	const byModification = "2026-12-30 04:05:06"
	for name, want := range map[string]string{
		"etcd-2026-12-21.db":                   "2026-12-20 23:00:00",
		"etcd-2026-12-30.db":                   byModification,
		"etcd-20261221-0300.db.gz":             "2026-12-21 02:00:00",
		"etcd-20261221030102.db":               "2026-12-21 02:01:02",
		"etcd-2026122103.db":                   "2026-12-20 23:00:00",
		"snapshot_2026-12-21_030102.db":        "2026-12-21 02:01:02",
		"etcd backup 2026-12-21 03:01.db":      "2026-12-21 02:01:00",
		"etcd-2026-12-21_03:01:02/snapshot.db": "2026-12-21 02:01:02",
		"2026-12-21T03:01:02Z.db":              "2026-12-21 03:01:02",
		"2026-12-21T03:01:02+05:30.db":         "2026-12-20 21:31:02",
		"2026-12-21T03:01:02-08:00.db":         "2026-12-21 11:01:02",
		"snapshot-2026-12-21_03:01:02_UTC.db":  "2026-12-21 03:01:02",
		"2026/12/21/etcd.db":                   "2026-12-20 23:00:00",
		"2026-12-21/0300.db":                   "2026-12-21 02:00:00",
		"2026-12-01/etcd-2026-12-21-0300.db":   "2026-12-21 02:00:00",
		"etcd-2026-12-21-10.0.0.1.db":          "2026-12-20 23:00:00",
		"etcd-snapshot-master1-1797822000":     "2026-12-21 03:00:00",
		"etcd-21-12-2026.db":                   "2026-12-20 23:00:00",
		"etcd-28-07-2026_06-25-01.db":          "2026-07-28 05:25:01",
		"etcd-07-28-2026-06-25.db":             "2026-07-28 05:25:00",
		"etcd-05-Jul-2026-0625.db":             "2026-07-05 05:25:00",
		"etcd July 5, 2026 06.25 PM.db":        "2026-07-05 17:25:00",
		"etcd-05-05-2026_06-25.db":             "2026-05-05 05:25:00",
		"2026/07/07-28-2026/snapshot.db":       "2026-07-27 23:00:00",
		"2026-07-05/etcd-05-07-2026_06-25.db":  "2026-07-04 23:00:00",
		"ip-10-0-11-12-2026-07-28.db":          "2026-07-27 23:00:00",
		"k8s-1-28-2026-07-12-0300.db":          "2026-07-12 02:00:00",
		"etcd-3.5.12-2026-07-12.db":            "2026-07-11 23:00:00",
		"primary-01-2026-07-12.db":             "2026-07-11 23:00:00",
		"weimar-01-2026-07-12.db":              "2026-07-11 23:00:00",
		"k8s-1-28-2026-07-12.db":               "2026-07-11 23:00:00",
		"master1-28-07-2026-06-25.db":          "2026-07-28 05:25:00",
		"etcd01-01-2026-07-12.db":              byModification,
		"etcd-2026-07-12-2015.db":              "2026-07-12 19:15:00",
		"etcd-05-07-2026_06-25.db":             byModification,
		"etcd-28-07-26-2020.db":                byModification,
		"Tue_Jul_28_06_25_01_2026.db":          byModification,
		"etcd-2026-02-31.db":                   byModification,
		"etcd-2031-01-01.db":                   byModification,
		"etcd-revision-920261221.db":           byModification,
		"etcd-Monday.db":                       byModification,
	} {
		got := File{Name: name}.Date(modified, now).Time
		if got.Format(time.DateTime) != want {
			t.Errorf("%s: got %v, want %s", name, got, want)
		}
	}
}

func TestList(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{
		"12/a b.db", "b.db.part", ".c.db.gz.Xy12Ab", "copy/member/snap/db", "copy/member/wal/0.wal",
		"store/main/repository.json", "lost+found/x",
	} {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("12", dir+"/latest"); err != nil {
		t.Fatal(err)
	}
	all, err := List(t.Context(), dir)
	got := map[string]string{}
	for _, f := range all {
		got[f.Name] = f.Ignored
	}
	want := map[string]string{
		"12/a b.db": "", "b.db.part": Unfinished, ".c.db.gz.Xy12Ab": Unfinished, "copy": "", "latest": Link,
		"store/main": Repository,
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, other := range []string{"copy", "b.db.part", "store/main"} {
		if _, err := List(t.Context(), filepath.Join(dir, other)); fail.ExitCode(err) != fail.Usage {
			t.Errorf("%s: %v", other, err)
		}
	}
	linked, err := List(t.Context(), dir+"/latest")
	if err != nil || len(linked) != 1 || linked[0].Changed() {
		t.Fatalf("through a link: %v, %v", linked, err)
	}
	if err := os.WriteFile(linked[0].Path, []byte("more"), 0o600); err != nil || !linked[0].Changed() {
		t.Errorf("a write was not noticed: %v", err)
	}
}
