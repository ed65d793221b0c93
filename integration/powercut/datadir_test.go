package powercut

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

// The data directories on the disk. The first two begin with old data.
const (
	plainDir   = "etcd"
	mountPoint = "mounted"
	splitDir   = "split" // has its write-ahead log beside it
	suffix     = "cut"
	peerURL    = "http://127.0.0.1:2380"
)

// dataFiles stand for a data directory where only its renames matter.
var dataFiles = []string{"member/snap/db", "member/wal/0.wal", "notes"}

func contentOf(file, age string) string { return strings.Repeat(age+" "+file+"\n", 1000) }

func writeData(dir, age string) error {
	for _, file := range dataFiles {
		name := filepath.Join(dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700),
			os.WriteFile(name, []byte(contentOf(file, age)), 0o600)); err != nil {
			return err
		}
	}
	return nil
}

func hasFile(dir, file, age string) bool {
	data, _ := os.ReadFile(filepath.Join(dir, file))
	return string(data) == contentOf(file, age)
}

func hasData(dir, age string) bool {
	for _, file := range dataFiles {
		if !hasFile(dir, file, age) {
			return false
		}
	}
	return true
}

// findOldData returns an error unless every old file is in its directory, or where SetAside puts it.
func (s *scene) findOldData() error {
	asides := []string{"", ".bak-" + suffix, "/bak-" + suffix, "/bak-" + suffix + ".part"}
	for _, name := range []string{plainDir, mountPoint} {
		dir := filepath.Join(s.disk, name)
		for _, file := range dataFiles {
			found := false
			for _, aside := range asides {
				found = found || hasFile(dir+aside, file, "old")
			}
			if !found {
				return fmt.Errorf("the old %s of %s is lost", file, name)
			}
		}
	}
	return nil
}

func walDirOf(dir string) string {
	if filepath.Base(dir) == splitDir {
		return dir + "-wal"
	}
	return ""
}

// restoreDirs sets old data aside and runs `steward restore data-dir`, for each layout.
func restoreDirs(w *worker) error {
	config := fmt.Sprintf("store: %s/%s\ns3: {endpoint: %q, ca_file: %s}\n", w.Site.URL, w.Store, w.Site.S3,
		w.Site.CA)
	for _, name := range []string{plainDir, splitDir, mountPoint} {
		w.beginStep(name)
		dir := filepath.Join(guestDisk, name)
		if _, _, err := disk.SetAside(dir, suffix, disk.Accepted); err != nil {
			return err
		}
		args := []string{
			"restore", "data-dir", "--cluster", cluster, "--identity", identityFile, "--data-dir", dir,
			"--single", "--name", "m1", "--initial-advertise-peer-urls", peerURL, "--bump-revision", "0",
			"--allow-stale-caches", "--allow-unsigned", "a test", "--yes",
		}
		if wal := walDirOf(dir); wal != "" {
			args = append(args, "--wal-dir", wal)
		}
		if err := w.steward(config, args...); err != nil {
			return err
		}
		w.note(mark{Kind: acknowledged, Name: name})
	}
	return nil
}

// checkDataDirs wants the old data intact, and each target either complete or restorable again.
func checkDataDirs(s *scene) (outcome string, err error) {
	if err := s.findOldData(); err != nil {
		return s.ifLied("lost: old data, in a damaged file system", err)
	}
	for _, name := range s.past.named(stepBegins) {
		if outcome, err = s.checkDataDir(name); err != nil || !strings.HasPrefix(outcome, "ok") {
			break
		}
	}
	return outcome, err
}

func (s *scene) checkDataDir(name string) (string, error) {
	r, dir := s.openRepository(), filepath.Join(s.disk, name)
	rev := must(s.locate(r, point.Point{})).Revision
	old := hasFile(dir, dataFiles[0], "old")
	if !old && disk.Exists(filepath.Join(dir, "member")) {
		if err := s.serveOnce(dir, rev); errors.Is(err, errRefused) {
			return s.ifLied("detected: etcd refuses the directory", err)
		} else if err != nil {
			return "", err
		}
		return "ok: complete, and etcd serves it", nil
	}
	if s.past.has(acknowledged, name) {
		return s.ifLied("lost: the whole restore", fmt.Errorf("%s is not in place", name))
	}
	err := s.restoreAgain(r, dir)
	if err != nil {
		return s.ifLied("detected: the next restore fails", err)
	}
	if !s.lied {
		err = errors.Join(s.findOldData(), findLitter(s.disk, name))
	}
	return "ok: restored again", errors.Join(err, s.compareWithEtcd(s.ctx, datadir.DBPath(dir), rev))
}

func (s *scene) restoreAgain(r *repo.Repo, dir string) error {
	if _, _, err := disk.SetAside(dir, suffix, disk.Accepted); err != nil {
		return err
	}
	p, err := restore.Prepare(s.ctx, restore.Options{
		Repo: r, Identities: s.site.identities(), DataDir: dir, WALDir: walDirOf(dir), Clone: true,
		Single: true, Name: "m1", InitialAdvertisePeerURLs: []string{peerURL}, BumpRevision: new(int64),
	})
	if err == nil {
		_, err = p.Execute(s.ctx)
	}
	return err
}

// findLitter returns an error if a working directory of a restore to name is left.
func findLitter(root, name string) error {
	beside := must(fs.Glob(os.DirFS(root), name+"*.partial"))
	if all := append(beside, must(fs.Glob(os.DirFS(root), name+"/*.partial"))...); len(all) > 0 {
		return fmt.Errorf("%q is left", all)
	}
	return nil
}

var errRefused = errors.New("etcd has exited")

// serveOnce is serveDataDir, once for each content.
func (s *scene) serveOnce(dir string, rev object.Revision) error {
	dirs := []string{filepath.Join(dir, "member")}
	if wal := walDirOf(dir); disk.Exists(wal) {
		dirs = append(dirs, wal)
	}
	content, err := digestTree(dirs...)
	if err != nil {
		return err
	}
	serve, _ := s.served.LoadOrStore(content, sync.OnceValue(func() error {
		return s.serveDataDir(dir, rev)
	}))
	return serve.(func() error)()
}

// serveDataDir starts etcd on a directory, and wants the source's HashKV from it.
func (s *scene) serveDataDir(dir string, rev object.Revision) error {
	if !s.lied { // etcd would make up for a missing log with a new cluster
		wal := walDirOf(dir)
		if wal == "" {
			wal = datadir.WALPath(dir)
		}
		if logs := must(filepath.Glob(wal + "/*.wal")); len(logs) != 1 {
			return fmt.Errorf("%s has the logs %q", dir, logs)
		}
	}
	endpoint := "http://" + lab.FreeAddr(s.t)
	etcd := lab.Start(s.t, "restored", exec.Command(lab.Tool(s.t, "etcd-3.6"), "--name=m1", "--data-dir="+dir,
		"--wal-dir="+walDirOf(dir), "--listen-client-urls="+endpoint, "--advertise-client-urls="+endpoint,
		"--listen-peer-urls=http://"+lab.FreeAddr(s.t), "--heartbeat-interval=10", "--election-timeout=100",
		"--log-level=error"))
	defer etcd.Kill()
	want := must(s.etcd.HashKV(s.ctx, s.site.Etcd, int64(rev)))
	result := errRefused
	err := waitUntil(s.ctx, "etcd answers or exits", func() bool {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		got, err := s.etcd.HashKV(ctx, endpoint, 0)
		if err != nil {
			return etcd.Ended()
		}
		if result = nil; got.Hash != want.Hash || got.Header.Revision != int64(rev) {
			result = fmt.Errorf("etcd serves %s with HashKV %08x at revision %d, want %08x at %d", dir,
				got.Hash, got.Header.Revision, want.Hash, rev)
		}
		return true
	})
	return errors.Join(err, result)
}
