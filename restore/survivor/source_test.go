package survivor

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"etcd-steward/backup/dbfile"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// options are those of a test with etcd 3.6. They are forced, since a single member is always a quorum.
func options(t *testing.T, path string) Options {
	t.Helper()
	return Options{
		From: []Source{{Path: path}}, Programs: []string{lab.Tool(t, "etcd-3.6")}, Force: "a test",
		To: filepath.Join(t.TempDir(), "survivor.db"), Checker: checker,
	}
}

// recoverFrom makes a snapshot of a source.
func recoverFrom(t *testing.T, path string) (Result, error) {
	t.Helper()
	return recoverWith(t, options(t, path))
}

func recoverWith(t *testing.T, o Options) (Result, error) {
	t.Helper()
	c, err := Examine(t.Context(), o)
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	if err != nil {
		return Result{Verdict: c.Verdict}, err
	}
	return c.Recover(t.Context())
}

// TestSources: a data directory, an archive of one and a snapshot give the same keys, and stay unchanged.
func TestSources(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 300})
	want := c.HashKV(t, 0, 0)
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	snapshot := saveSnapshot(t, c, at("snapshot.db"))
	c.Stop(0)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(w.AddFS(os.DirFS(filepath.Dir(c.DataDir(0)))), w.Close()); err != nil {
		t.Fatal(err)
	}
	zipped := zipOf(t, "k3s/snapshots/etcd-snapshot-m1-1700000000", snapshot)
	for name, content := range map[string][]byte{
		"tar.zst": zstandard(t, archive.Bytes()), "snapshot.db.gz": gzipped(t, snapshot),
		"snapshot.zip": zipped, "snapshot.db": snapshot,
	} {
		if err := os.WriteFile(at(name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{
		c.DataDir(0), filepath.Join(c.DataDir(0), "member"), at("tar.zst"),
		at("snapshot.db.gz"), at("snapshot.zip"), at("snapshot.db"),
	} {
		t.Run(filepath.Base(path), func(t *testing.T) {
			r, err := recoverFrom(t, path)
			if err != nil {
				t.Fatal(err)
			}
			if r.Info.HashKV != want.Hash || int64(r.Info.Revision) != want.Header.Revision {
				t.Errorf("revision %d, HashKV %08x, want %d, %08x", r.Info.Revision, r.Info.HashKV,
					want.Header.Revision, want.Hash)
			}
			whole := !strings.Contains(path, "snapshot")
			if whole != (r.Etcd != "") || whole != (r.Missing == "") {
				t.Errorf("replayed by %q, missing %q", r.Etcd, r.Missing)
			}
			lab.Etcdutl(t, "snapshot", "status", r.File)
			if names, err := os.ReadDir(filepath.Dir(r.File)); err != nil || len(names) != 1 {
				t.Errorf("left beside the result: %v, %v", names, err)
			}
		})
	}
	o := options(t, c.DataDir(0))
	o.DatabaseOnly, o.Programs = true, nil
	if r, err := recoverWith(t, o); err != nil || r.Info.HashKV != want.Hash || r.Missing == "" {
		t.Errorf("the database only: %+v, %v", r.Info, err)
	}
	c.Restart(t, 0) // on the directory, which nobody has changed
	c.WaitHealthy(t)
	if got := c.HashKV(t, 0, 0); got.Hash != want.Hash {
		t.Errorf("the directory changed: HashKV %08x, was %08x", got.Hash, want.Hash)
	}
}

func saveSnapshot(t *testing.T, c *lab.Cluster, path string) []byte {
	t.Helper()
	r, err := c.Client(t).Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	b, err := io.ReadAll(r)
	if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// commitDatabase waits until the database of the first member lists the members. A new one does not.
func commitDatabase(t *testing.T, c *lab.Cluster) {
	t.Helper()
	_, err := c.ClientOf(t, 0).Defragment(t.Context(), c.Endpoint(0))
	must(t, err)
}

func gzipped(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(b); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func zstandard(t *testing.T, b []byte) []byte {
	t.Helper()
	w, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	return w.EncodeAll(b, nil)
}

func zipOf(t *testing.T, name string, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	f, err := w.Create(name)
	if err == nil {
		_, err = f.Write(b)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// TestHotCopies: directories that were copied while etcd wrote. The order of copying decides how much is
// there, and a torn database is reported.
func TestHotCopies(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	cli := c.Client(t)
	n := 0
	put := func(count int) (keys []string) {
		t.Helper()
		for range count {
			n++
			key := fmt.Sprintf("key-%06d", n)
			if _, err := cli.Put(t.Context(), key, strings.Repeat("v", 1000)); err != nil {
				t.Fatal(err)
			}
			keys = append(keys, key)
		}
		return keys
	}
	keys := put(500)
	from := filesOf(c.DataDir(0), "")
	copyPart := func(dir string, wal bool) {
		t.Helper()
		part := from.snap()
		if wal {
			part = from.wal
		}
		if err := os.CopyFS(filepath.Join(dir, "member", filepath.Base(part)), os.DirFS(part)); err != nil {
			t.Fatal(err)
		}
	}
	// etcd commits its database for a snapshot. Nothing is written while the files are copied.
	saveSnapshot(t, c, filepath.Join(t.TempDir(), "ignored"))
	good, late := filepath.Join(t.TempDir(), "good"), filepath.Join(t.TempDir(), "late")
	copyPart(good, false)
	copyPart(late, true)
	put(500)
	saveSnapshot(t, c, filepath.Join(t.TempDir(), "ignored"))
	copyPart(late, false)
	copyPart(good, true)

	r, err := recoverFrom(t, good)
	if err != nil || r.Missing != "" {
		t.Fatalf("database first: missing %q, %v", r.Missing, err)
	}
	if lost := missing(t, r.File, keys); len(lost) > 0 {
		t.Errorf("database first: lost %q", lost)
	}
	if r, err = recoverFrom(t, late); err != nil || !strings.Contains(r.Missing, "ends at index") {
		t.Fatalf("log first: missing %q, %v", r.Missing, err)
	}
	if lost := missing(t, r.File, keys); len(lost) > 0 {
		t.Errorf("log first: lost %q", lost)
	}
	db := filesOf(good, "").db
	b, err := os.ReadFile(db)
	if err != nil {
		t.Fatal(err)
	}
	clear(b[len(b)/8 : len(b)/2])
	if err := os.WriteFile(db, b, 0o600); err != nil {
		t.Fatal(err)
	}
	r, err = recoverFrom(t, good) // the log still has the cluster's first write
	if err != nil || r.Best().state() != "recoverable" || len(missing(t, r.File, keys)) > 0 {
		t.Errorf("a torn database: %+v, %v", r.Best(), err)
	}
}

// TestWALDirOfFile: only a data directory can have its log elsewhere.
func TestWALDirOfFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Examine(t.Context(), Options{From: []Source{{Path: file, WALDir: "/wal"}}, To: file + ".new"})
	if fail.ExitCode(err) != fail.Usage || !strings.Contains(fail.AdviceOf(err).String(), "--wal-dir") {
		t.Errorf("got %v", err)
	}
}

// TestCopyUpTo: the copy of a file that grows ends.
func TestCopyUpTo(t *testing.T) {
	for text, want := range map[string]string{"four, and more": "four", "two": "two"} {
		var out bytes.Buffer
		err := copyUpTo(t.Context(), &out, strings.NewReader(text), 4)
		if err != nil || out.String() != want {
			t.Errorf("%q: got %q, %v", text, out.String(), err)
		}
	}
}

// TestLearner: etcd cannot be forced on a learner's directory, but its database is there.
func TestLearner(t *testing.T) {
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 50})
	learner := c.AddLearner(t)
	want := c.HashKV(t, 0, 0)
	cli := c.ClientOf(t, 0)
	leader, err := cli.Status(t.Context(), c.Endpoint(0))
	must(t, err)
	lab.Eventually(t, time.Minute, "the learner has caught up", func() error { // it answers before that
		st, err := cli.Status(t.Context(), c.Endpoint(learner))
		if err == nil && st.RaftAppliedIndex < leader.RaftIndex {
			err = errors.New("not yet")
		}
		return err
	})
	c.Stop(learner)
	c.Kill(0)
	r, err := recoverFrom(t, c.DataDir(learner))
	if err != nil || !strings.Contains(r.Missing, "learner") || r.Info.HashKV != want.Hash {
		t.Errorf("missing %q, HashKV %08x, want %08x: %v", r.Missing, r.Info.HashKV, want.Hash, err)
	}
}

// TestOwnEngine: where no etcd program is installed, this program's own etcd replays the log.
func TestOwnEngine(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := lab.StartEtcd(t, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	c.Stop(2) // every write needs the survivor now
	c.WaitHealthy(t, 0, 1)
	commitDatabase(t, c)
	lab.Fill(t, c.ClientOf(t, 0), lab.FillOptions{Keys: 50})
	want := c.HashKV(t, 0, 0)
	c.Kill(0)
	c.Kill(1)
	o := options(t, c.DataDir(0))
	o.Programs, o.Own = nil, []string{self, "serve"}
	if err := os.WriteFile(o.To+".log", []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := recoverWith(t, o)
	if mine, err := os.ReadFile(o.To + ".log"); string(mine) != "mine" {
		t.Errorf("another file was changed: %q, %v", mine, err)
	}
	if err != nil || r.Info.HashKV != want.Hash {
		t.Fatalf("%+v, %v: want HashKV %08x; from %+v", r.Info, err, want.Hash, r.Best())
	}
	if err := dbfile.Read(r.File, func(f *dbfile.File) error {
		raft, err := f.Raft()
		if len(raft.Members) != 3 || len(raft.Removed) != 0 {
			t.Errorf("the members are %+v, removed %x", raft.Members, raft.Removed)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}

// TestFindEngine: a program of the log's minor version or of the next one is used. Otherwise the refusal
// names the versions.
func TestFindEngine(t *testing.T) {
	all := map[string]string{}
	for _, v := range []string{"3.5", "3.6", "3.7"} {
		all[v] = lab.Tool(t, "etcd-"+v)
	}
	own := []string{"steward", "serve"}
	for _, c := range []struct {
		log      string
		programs []string
		own      []string
		want     string // the program's minor version; "" if there is none
	}{
		{"3.5.0", []string{all["3.7"], all["3.6"]}, own, "3.6."},
		{"3.5.0", []string{all["3.7"]}, own, ""},
		{"3.6.0", []string{all["3.5"]}, own, "3.7."},
		{"3.6.0", []string{all["3.5"]}, nil, ""},
		{"3.7.0", []string{all["3.6"], all["3.7"]}, nil, "3.7."},
		{"3.0.0", []string{all["3.5"]}, own, "3.5."},
		{"", []string{"/nowhere/etcd", all["3.6"]}, own, "3.6."},
	} {
		e, err := findEngine(t.Context(), Options{Programs: c.programs, Own: c.own}, c.log)
		switch {
		case c.want == "" && (fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), c.log[:3])):
			t.Errorf("%s: got %v", c.log, err)
		case c.want != "" && (err != nil || !strings.HasPrefix(e.version.String(), c.want)):
			t.Errorf("%s: got %+v, %v, want %s", c.log, e, err, c.want)
		}
	}
}
