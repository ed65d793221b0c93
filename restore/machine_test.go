package restore

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// mountTmpfs mounts a small file system for the test. It needs root.
func mountTmpfs(t *testing.T, dir, size string) {
	t.Helper()
	lab.NeedRoot(t)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("this machine lets nothing be mounted: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// TestFullDisk: too little space is reported before anything is fetched; a disk that fills later has nothing
// left of the restore.
func TestFullDisk(t *testing.T) {
	s := snapshotOf(t, "3.6")
	r, _ := folderRepo(t)
	publish(t, r, s, nil, nil)
	for size, late := range map[string]bool{"100m": false, "256m": true} {
		dir := filepath.Join(t.TempDir(), "disk")
		mountTmpfs(t, dir, size)
		o := memberOptions(t, dir, 1)[0]
		o.Repo = r
		if !late {
			wantFailure(t, o, fail.Unsafe, "MiB needed")
			continue
		}
		for _, step := range []string{"fetch", "log"} {
			filler := filepath.Join(dir, "filler")
			o.step = atStep(step, func() { fillDisk(t, filler) })
			_, err := DataDir(t.Context(), o)
			if err == nil || !strings.Contains(err.Error(), "no space left") || step == "fetch" &&
				fail.AdviceOf(err).IsZero() {
				t.Errorf("full before %q: %v", step, err)
			}
			wantNothing(t, dir, []string{"", "/filler"})
			if err := os.Remove(filler); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	chunk := make([]byte, 1<<20)
	for {
		if _, err := f.Write(chunk); err != nil {
			return
		}
	}
}

// TestMountPoint: the data directory and the log are mount points of their own.
func TestMountPoint(t *testing.T) {
	s := snapshotOf(t, "3.6")
	r, directory := folderRepo(t)
	publish(t, r, s, nil, nil)
	dir := t.TempDir()
	o := memberOptions(t, dir, 1)[0]
	o.Repo, o.WALDir = r, filepath.Join(dir, "wal")
	mountTmpfs(t, o.DataDir, "256m")
	mountTmpfs(t, o.WALDir, "256m")
	for _, old := range []string{"lost+found", "bak-20260102T030405Z"} { // and what a person set aside
		if err := os.Mkdir(filepath.Join(o.DataDir, old), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []string{"log placed", "cleaned"} { // killed, and the one that clears up killed too
		crash(t, o, directory, step)
	}
	restoreAgain(t, s, o, dir)
	member := &lab.EtcdMember{Name: o.Name, DataDir: o.DataDir, PeerURL: o.InitialAdvertisePeerURLs[0]}
	c := lab.StartEtcdMembers(t, lab.EtcdOptions{
		Version: "3.6", UnsafeNoFsync: true,
		ExtraArgs: []string{"--wal-dir", o.WALDir},
	}, []*lab.EtcdMember{member})
	wantSample(t, s, c.Client(t))
}

// TestOwner: the result belongs to the requested user, the user that etcd runs as, or the previous owner.
func TestOwner(t *testing.T) {
	lab.NeedRoot(t)
	s := snapshotOf(t, "3.6")
	r, _ := folderRepo(t)
	publish(t, r, s, nil, nil)
	owner := func(path string) [2]uint32 {
		t.Helper()
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		sys := st.Sys().(*syscall.Stat_t)
		return [2]uint32{sys.Uid, sys.Gid}
	}
	dir := t.TempDir()
	if err := os.Chown(dir, 4321, 4322); err != nil {
		t.Fatal(err)
	}
	base := memberOptions(t, dir, 1)[0]
	base.Repo = r
	etcd := Owner{UID: 5000, GID: 5001, Why: "etcd runs as etcd"}
	for name, c := range map[string]struct {
		owner string
		etcd  string // the data directory of this machine's etcd
		prior func(dataDir string)
		want  [2]uint32
	}{
		"a rebuilt machine's": {etcd: "a rebuilt machine's", want: [2]uint32{5000, 5001}},
		"root's empty one": {
			etcd: "root's empty one", prior: func(d string) { mkdirAs(t, d, 0) },
			want: [2]uint32{5000, 5001},
		},
		"beside etcd's": {etcd: "elsewhere", want: [2]uint32{5000, 5001}},
		"another user's": {
			etcd: "elsewhere", prior: func(d string) { mkdirAs(t, d, 2000) },
			want: [2]uint32{2000, 2000},
		},
		"as asked, not as etcd": {
			owner: "1234:1235", etcd: "as asked, not as etcd",
			want: [2]uint32{1234, 1235},
		},
		"as asked":              {owner: "1234:1235", want: [2]uint32{1234, 1235}},
		"by name":               {owner: "nobody", want: [2]uint32{65534, 65534}},
		"the parent's":          {want: [2]uint32{4321, 4322}},
		"the empty directory's": {prior: func(d string) { mkdirAs(t, d, 2000) }, want: [2]uint32{2000, 2000}},
		"the moved directory's": {
			owner: "auto",
			prior: func(d string) { mkdirAs(t, d+".old", 0); mkdirAs(t, d+".old/member", 3000) },
			want:  [2]uint32{3000, 3000},
		},
		"with a log elsewhere": {owner: "1234:1235", want: [2]uint32{1234, 1235}},
	} {
		o := base
		o.Owner, o.DataDir, o.Mode = c.owner, filepath.Join(dir, strings.ReplaceAll(name, " ", "-")), 0o750
		if c.etcd != "" {
			o.Etcd = &Etcd{DataDir: filepath.Join(dir, strings.ReplaceAll(c.etcd, " ", "-")), Owner: etcd}
		}
		if strings.Contains(name, "log") {
			o.WALDir = o.DataDir + "-wal"
		}
		if c.prior != nil {
			c.prior(o.DataDir)
		}
		res, err := DataDir(t.Context(), o)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, root := range []string{res.DataDir, res.WALDir} {
			if root == "" {
				continue
			}
			for _, path := range tree(t, root) {
				if got := owner(root + path); got != c.want {
					t.Errorf("%s: %s belongs to %v, want %v", name, root+path, got, c.want)
				}
			}
		}
		if st, err := os.Stat(res.DataDir); err != nil || st.Mode().Perm() != 0o750 {
			t.Errorf("%s: mode %v, %v", name, st.Mode(), err)
		}
	}
}

func mkdirAs(t *testing.T, dir string, id int) {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(dir, id, id); err != nil {
		t.Fatal(err)
	}
}

// TestReadOnlyCredentials: read-only credentials can restore, and a note says that the daemons do not know
// the new cluster.
func TestReadOnlyCredentials(t *testing.T) {
	s := snapshotOf(t, "3.6")
	s3 := lab.StartS3(t, lab.S3Options{Accounts: true})
	publish(t, openRepo(t, s3.StoreConfig()), s, nil, nil)
	s3.CreateUser("reader", "reader-secret-0123456789")
	s3.PutBucketPolicy(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["reader"]},"Action":["s3:GetObject","s3:ListBucket"],
		"Resource":["arn:aws:s3:::` + s3.Bucket + `","arn:aws:s3:::` + s3.Bucket + `/*"]}]}`)
	o := memberOptions(t, t.TempDir(), 1)[0]
	o.Repo = openRepo(t, s3.StoreConfigFor("reader", "reader-secret-0123456789"))
	res, err := DataDir(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if res.Recorded || !strings.Contains(strings.Join(res.Notes, "\n"),
		"could not be recorded in the repository") {
		t.Errorf("recorded %v, notes %q", res.Recorded, res.Notes)
	}
	if res.HashKV != s.hash {
		t.Errorf("hash %08x, want %08x", res.HashKV, s.hash)
	}
}
