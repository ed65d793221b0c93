package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/internal/probe"
)

// repo opens the repository as this operator's machine does.
func (f *follower) repo() *repo.Repo {
	f.t.Helper()
	r, err := openRepo(f.t.Context(), f.path("store", "main"), f.path("state"))
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

// object returns the only file of the repository that matches.
func (f *follower) object(pattern string) string {
	f.t.Helper()
	found, err := filepath.Glob(f.path("store", "main", "*", "snapshots", "*", pattern))
	if err != nil || len(found) != 1 {
		f.t.Fatalf("%s: %v, %v", pattern, found, err)
	}
	return found[0]
}

// record stores every change, as stewardd does on a master, until stop is called.
func (f *follower) record() (stop func()) {
	f.t.Helper()
	rec, err := recordtest.Start(recorder.Options{
		Repo: f.repo(), Cluster: snapshot.Cluster{Access: probe.Access{Endpoints: f.Endpoints()}},
		SpoolDir: f.path("recorder"),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	stop = func() {
		if err := rec.Stop(); err != nil {
			f.t.Errorf("record: %v", err)
		}
	}
	f.t.Cleanup(stop)
	if err := rec.Wait(f.t.Context(), object.Revision(f.put())); err != nil {
		f.t.Fatal(err)
	}
	return stop
}

func (f *follower) put() (revision int64) {
	f.t.Helper()
	r, err := f.Client(f.t).Put(f.t.Context(), "a", "b")
	if err != nil {
		f.t.Fatal(err)
	}
	return r.Header.Revision
}

var backupAdvice = []adviceCase{
	{
		"no backup",
		[]health.Kind{"backup-none", "verify-old", "single-voter"},
		func(_ *testing.T, f *follower) {
			f.Cluster = lab.StartEtcd(f.t, lab.EtcdOptions{UnsafeNoFsync: true})
			f.follow()
		},
	},
	{"an old backup", []health.Kind{"backup-old"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{})
		manifest := f.object("*.json")
		_, err := agedCopy(t.Context(), f.repo(), f.path("store", "main"), manifest, 60*time.Hour)
		if err == nil {
			err = os.Remove(manifest)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.follow()
	}},
	{"a damaged backup", []health.Kind{"verify-failed"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{})
		path := f.object("*.zst")
		b, err := os.ReadFile(path)
		if err == nil {
			b[len(b)/2] ^= 1
			err = os.WriteFile(path, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.run("steward backup verify")
		f.must("steward backup create")
		f.follow()
	}},
	{"no store", []health.Kind{"backup-not-configured", "fault-tolerance"}, func(_ *testing.T, f *follower) {
		f.start(lab.EtcdOptions{Members: 2})
		f.store = ""
		f.rehearse([]health.Finding{f.finds("backup-not-configured")})
		f.follow()
	}},
	{"a store that is not there", []health.Kind{"backup-store"}, func(t *testing.T, f *follower) {
		f.start(lab.EtcdOptions{})
		f.store = "file://" + f.path("elsewhere")
		_, command, _ := strings.Cut(f.finds("backup-store").Next.String(), "or create it: ")
		f.must(command)
		f.met["backup-store"] = true
		f.follow()
	}},
	{"nothing recorded", []health.Kind{"record-lag"}, func(_ *testing.T, f *follower) {
		f.start(lab.EtcdOptions{})
		f.settings = nil
		f.advises("record-lag", "systemctl status stewardd")
		f.record()
		f.follow()
	}},
	{"a gap in the change log", []health.Kind{"record-gap"}, adviseGap},
	{"a job that fails", []health.Kind{"job-failing"}, adviseJob},
}

func adviseGap(t *testing.T, f *follower) {
	f.start(lab.EtcdOptions{})
	f.settings = nil
	f.record()()
	f.put()
	if _, err := f.Client(t).Compact(t.Context(), f.put(), clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	f.record()
	f.finds("record-gap")
	f.follow()
}

// adviseJob runs a master whose verifications fail.
func adviseJob(t *testing.T, f *follower) {
	f.start(lab.EtcdOptions{})
	job := coord.FailingJob{
		Job: "verify", Since: time.Now().Add(-time.Hour), Reason: "found-wanting",
		Error: "damaged",
	}
	d := coord.Daemon{Host: "master-2", At: time.Now(), Failing: []coord.FailingJob{job}}
	if err := f.repo().Marks().PutDaemon(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	found := f.finds("job-failing")
	f.obey(found, found.Commands[0].String())
	d.Failing = nil
	if err := f.repo().Marks().PutDaemon(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	f.follow()
}
