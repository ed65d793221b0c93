package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/fail"
)

// TestImport: a snapshot file becomes a backup, on a timeline of its own, and is verified like any
// other. A damaged one is refused before anything is stored.
func TestImport(t *testing.T) {
	r := newRig(t)
	content, info := snapshotFile(t, 5)
	before := r.add(t, content, info, time.Now().Add(-time.Hour), true)
	older, olderInfo := snapshotFile(t, 3)
	o := ImportOptions{
		Repo: r.repo, File: filepath.Join(t.TempDir(), "survivor.db"), Scratch: t.TempDir(), Host: "h",
		Survivor: true, Recipients: []age.Recipient{r.id.Recipient()},
	}
	write := func(b []byte) {
		t.Helper()
		if err := os.WriteFile(o.File, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(older)
	m, err := Import(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if m.Timeline.Cluster != testCluster || m.Timeline.Cut != before.Timeline.Cut+1 ||
		m.Database.HashKV != olderInfo.HashKV || m.Source.Quorum {
		t.Errorf("imported as %+v", m)
	}
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if newest, ok := c.Newest(); !ok || newest.ID != m.ID {
		t.Errorf("the newest backup is %+v, want %s", newest, m.ID)
	}
	h, err := timeline.ReadHistory(t.Context(), r.repo, c)
	if err != nil {
		t.Fatal(err)
	}
	if file, _ := h.ImportOf(m.ID); file.String() != "the data of a surviving member, saved for a restore" {
		t.Errorf("described as %s", file)
	}
	rep, err := verify.Run(t.Context(), verify.Options{
		IDs: []object.SnapshotID{m.ID}, Repo: r.repo, Identities: []age.Identity{r.id}, Scratch: t.TempDir(), Host: "h",
	})
	if err != nil || !rep.OK || len(rep.Backups) == 0 || rep.Backups[0].ID != m.ID {
		t.Errorf("verified: %+v, %v", rep, err)
	}
	stored := len(r.objects(t))
	for what, b := range map[string][]byte{
		"a flipped bit in the hash": append(older[:len(older)-1:len(older)-1], older[len(older)-1]^1),
		"no hash":                   older[:len(older)-32], "half of it": older[:len(older)/2],
	} {
		write(b)
		if _, err := Import(t.Context(), o); fail.ExitCode(err) != fail.Wanting ||
			fail.AdviceOf(err).IsZero() {
			t.Errorf("%s: %v", what, err)
		}
	}
	if n := len(r.objects(t)); n != stored {
		t.Errorf("%d objects were stored for damaged files", n-stored)
	}
}

// TestIsForeign: a file needs a member in common with the newest backup, if both name their members.
func TestIsForeign(t *testing.T) {
	backup := object.Source{MemberID: "00000000000000aa", Members: []object.ClusterMember{
		{Name: "m1", PeerURLs: []string{"https://10.0.0.1:2380"}},
		{Name: "m2", PeerURLs: []string{"https://10.0.0.2:2380"}},
	}}
	of := func(id uint64, urls ...string) dbfile.Raft {
		return dbfile.Raft{Members: []dbfile.Member{{ID: id, Name: "m1", PeerURLs: urls}}}
	}
	for name, c := range map[string]struct {
		backup object.Source
		file   dbfile.Raft
		want   bool
	}{
		"another cluster with the same names": {backup, of(1, "https://10.9.0.1:2380"), true},
		"one member is left":                  {backup, of(1, "https://10.0.0.2:2380"), false},
		"a member with a new address":         {backup, of(0xaa, "https://10.9.0.1:2380"), false},
		"the backup names no members":         {object.Source{}, of(1, "https://10.9.0.1:2380"), false},
		"the file names no members":           {backup, dbfile.Raft{}, false},
	} {
		if got := isForeign(c.backup, c.file); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// TestRefuseForeign: the members are compared with those of the newest backup.
func TestRefuseForeign(t *testing.T) {
	r := newRig(t)
	content, info := snapshotFile(t, 1)
	m, data := r.sealed(t, content, info, time.Now(), true)
	m.Source.Members = []object.ClusterMember{{Name: "m1", PeerURLs: []string{"https://10.0.0.1:2380"}}}
	r.put(t, m, data)
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	newest, _ := c.Newest()
	staging := dbfile.Raft{Members: []dbfile.Member{{ID: 1, PeerURLs: []string{"https://10.9.0.1:2380"}}}}
	o := ImportOptions{Repo: r.repo}
	err = o.refuseForeign(t.Context(), newest, staging)
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), "--adopt") ||
		!errors.Is(err, timeline.ErrForeignFile) {
		t.Errorf("got %v", err)
	}
}

// TestImportFirst: an empty repository accepts a snapshot, too.
func TestImportFirst(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	empty, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	content, _ := snapshotFile(t, 3)
	o := ImportOptions{
		Repo: empty, File: filepath.Join(t.TempDir(), "snapshot.db"), Scratch: t.TempDir(), Unencrypted: true,
	}
	if err := os.WriteFile(o.File, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if m, err := Import(t.Context(), o); err != nil || m.Timeline.Cut != 1 {
		t.Errorf("%+v, %v", m, err)
	}
}
