package powercut

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/point"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/repotest"
)

// A runningRecorder is the real one, running.
type runningRecorder struct {
	*recorder.Recorder
	stop    func() error
	logged  atomic.Pointer[string] // the last error in its log
	damaged atomic.Bool            // it has signalled a damaged segment
	alarm   atomic.Pointer[string] // the last signal of lost or doubtful revisions
}

func (r *runningRecorder) Write(line []byte) (int, error) {
	r.logged.Store(new(string(line)))
	return len(line), nil
}

func startRecorder(ctx context.Context, at site, to *repo.Repo, root string) (*runningRecorder, error) {
	r := &runningRecorder{}
	var err error
	if r.Recorder, err = recorder.New(recorder.Options{
		Repo: to, Cluster: at.cluster(), Recipients: at.recipients(), SpoolDir: filepath.Join(root, "spool"),
		Host: "test", Flush: 20 * time.Millisecond, ProofEvery: -1,
		Log: slog.New(slog.NewTextHandler(r, &slog.HandlerOptions{Level: slog.LevelError})),
		Signal: func(s recorder.Signal) {
			switch s.Kind {
			case recorder.SignalDamaged:
				r.damaged.Store(true)
			case recorder.SignalGap, recorder.SignalEnded:
				r.alarm.Store(&s.Text)
			}
		},
	}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	r.stop = func() error {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	}
	return r, nil
}

// hasSpooled reports whether the recorder has finished spooling a revision.
func (r *runningRecorder) hasSpooled(rev object.Revision) bool {
	for _, e := range must(os.ReadDir(guestDisk + "/spool")) {
		key, _, _ := strings.Cut(strings.ReplaceAll(e.Name(), "_", "/"), "~")
		if seg, err := object.ParseSegmentKey(key); err == nil && seg.Last >= rev {
			return r.Status().Waiting > 0 // Status waits for the lock under which segments are spooled
		}
	}
	return false
}

// spoolSegments records through three outages of the store. After each one, the spool is uploaded.
func spoolSegments(w *worker) error {
	etcd := must(clientv3.New(clientv3.Config{Endpoints: []string{w.Site.Etcd}}))
	defer etcd.Close()
	to, st := w.openMarked()
	r, err := startRecorder(w.ctx, w.Site, to, guestDisk)
	if err != nil {
		return err
	}
	defer r.stop()
	await := func(what string, reached func() bool) error {
		err := waitUntil(w.ctx, what, func() bool { return reached() || r.logged.Load() != nil })
		if line := r.logged.Load(); line != nil {
			return errors.New(*line)
		}
		return err
	}
	write := func() object.Revision {
		return object.Revision(must(etcd.Put(w.ctx, "spooled", strings.Repeat("x", 5000))).Header.Revision)
	}
	for outage := range 3 {
		rev := write()
		if err := await("it is stored", func() bool { return r.Status().Stored >= rev }); err != nil {
			return err
		}
		st.down.Store(true)
		for i := range 3 {
			w.beginStep(fmt.Sprintf("outage %d, segment %d", outage, i))
			rev = write()
			if err := await("it is spooled", func() bool { return r.hasSpooled(rev) }); err != nil {
				return err
			}
			w.note(mark{Kind: acknowledged, Revision: rev})
		}
		st.down.Store(false)
		if err := await("the spool is empty", func() bool { return r.Status().Waiting == 0 }); err != nil {
			return err
		}
	}
	return nil
}

// checkSpool first runs a recorder without etcd, which would deliver again what the spool has lost. A second
// recorder must then continue up to etcd's newest revision.
func checkSpool(s *scene) (string, error) {
	to, cutOff := s.openRepository(), s.site
	cutOff.Etcd = "http://127.0.0.1:1"
	r, err := startRecorder(s.ctx, cutOff, to, s.disk)
	if err != nil {
		return s.ifLied("detected: the recorder does not start", err)
	}
	err = waitUntil(s.ctx, "the spool is empty", func() bool { return r.Status().Waiting == 0 })
	if err = errors.Join(err, r.stop()); err != nil {
		return "", err
	}
	for _, seg := range must(to.Catalog(s.ctx)).Segments {
		if _, err := verify.CheckSegment(s.ctx, to, seg, s.site.identities()); err != nil {
			return "", fmt.Errorf("the store has a damaged segment: %w", err)
		}
	}
	saved, err := s.restorePoint(to, point.Point{})
	if err != nil {
		return "", err
	}
	if r.damaged.Load() {
		return s.ifLied("detected: a damaged segment is reported as a gap", errors.New(*r.logged.Load()))
	}
	if r, err = startRecorder(s.ctx, s.site, to, s.disk); err != nil {
		return "", err
	}
	head := headOf(s.ctx, s.etcd)
	err = waitUntil(s.ctx, "all is stored", func() bool { return r.Status().Stored >= head })
	if err = errors.Join(err, r.stop()); err != nil {
		return "", err
	}
	if alarm := r.alarm.Load(); alarm != nil {
		return s.ifLied("detected: a gap is reported", errors.New(*alarm))
	}
	if rev, err := s.restorePoint(to, point.Point{}); err != nil || rev != head {
		return "", errors.Join(err, fmt.Errorf("the restore point is at %d, want %d", rev, head))
	}
	if want := s.past.last(acknowledged).Revision; saved < want {
		return s.ifLied("survived: lost segments are read from etcd again",
			fmt.Errorf("revision %d was spooled, but store and spool end at %d", want, saved))
	}
	return "ok: uploaded and continued", nil
}

// createBackups runs `steward backup create` with its spool and its store on the disk.
func createBackups(w *worker) error {
	config := fmt.Sprintf("store: file://%s/store\nencryption: {recipients: [%s]}\n", guestDisk,
		w.Site.recipients()[0])
	if err := os.Mkdir(guestDisk+"/store", 0o700); err != nil {
		return err
	}
	for i := range 3 {
		w.beginStep(fmt.Sprint("backup ", i))
		if err := w.steward(config, "backup", "create", "--cluster", cluster, "--endpoints", w.Site.Etcd,
			"--spool-dir", guestDisk+"/spool"); err != nil {
			return err
		}
		w.note(mark{Kind: acknowledged})
	}
	return nil
}

// checkBackups takes another backup. Then all must be intact, with etcd's HashKV, and none may be missing.
func checkBackups(s *scene) (string, error) {
	dir, spool := filepath.Join(s.disk, "store"), filepath.Join(s.disk, "spool")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.MkdirAll(spool, 0o700),
		snapshot.CleanSpool(spool)); err != nil { // as steward and stewardd do
		return "", err
	}
	st := must(store.Open(s.ctx, store.Config{URL: dir}))
	r, err := repotest.TrustingAnybody(repo.Open(s.ctx, st, cluster))
	if err == nil {
		err = s.site.createBackup(s.ctx, r, spool)
	}
	if err != nil {
		return "", fmt.Errorf("next backup: %w", err)
	}
	report, err := verify.Run(s.ctx, verify.Options{
		Repo: r, All: true, Identities: s.site.identities(), Scratch: s.scratch, Host: "host",
	})
	if err == nil && !report.OK {
		err = fmt.Errorf("%q", report.Problems())
	}
	if err != nil {
		return "", fmt.Errorf("verify: %w", err)
	}
	backups := must(r.Catalog(s.ctx)).Backups()
	for _, b := range backups {
		if _, err := s.restorePoint(r, point.Point{ID: b.ID}); err != nil {
			return "", err
		}
	}
	if left := must(os.ReadDir(spool)); len(left) > 0 {
		return "", fmt.Errorf("the spool still has %v", left)
	}
	if want := len(s.past.named(acknowledged)) + 1; len(backups) < want {
		return "", fmt.Errorf("only %d of %d backups are left", len(backups), want)
	}
	return "ok: all backups verified", nil
}
