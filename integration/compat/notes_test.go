package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/copies"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

const notes = "testdata/notes/"

// noted describes a repository with one history, and with the notes that rarer events leave. It is the file
// want.json beside the store and its copy.
type noted struct {
	Ended time.Time
	// Doubted is the last revision before etcd compacted all that could prove its history.
	Doubted object.Revision
	// Restored was made from a file. Stray was refused while the daemon recorded another etcd.
	Restored, Stray clusterAt
	// Source is the name under which the copy knows the store.
	Source string
}

type clusterAt struct {
	ID       object.ClusterID
	Revision object.Revision
}

func identify(t *testing.T, etcd *lab.Cluster) clusterAt {
	header := forge.Must(etcd.Client(t).Get(t.Context(), "/a")).Header
	return clusterAt{object.ClusterID(header.ClusterId), object.Revision(header.Revision)}
}

// TestRecordNotes is TestRecordRepository for the repository of TestNotes.
func TestRecordNotes(t *testing.T) {
	archive := notes + newRelease() + ".tar.gz"
	_, err := os.Stat(archive)
	if err == nil || newRelease() == "" {
		t.Skip("records a new release: STEWARD_RELEASE=NAME go test -count=1 ./integration/compat")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	etcd.AwaitClusterVersion(t)
	client := etcd.Client(t)
	s := site{lab.Path("bin/steward"), t.TempDir()}
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	check(t, os.Mkdir(s.dir+"/copy", 0o700))
	s.writeFile(t, "identity.txt", forge.Must(age.GenerateX25519Identity()).String()) // site.command names it
	s.writeConfig(t, etcd.Endpoint(0),
		fmt.Sprintf("encryption: {none: true}\ncopies: [{store: %q, schedule: '@every 1m'}]", s.dir+"/copy"))

	forge.Must(client.Put(t.Context(), "/a", "doubted"))
	s.runSteward(t, "backup create")
	want := noted{Doubted: identify(t, etcd).Revision, Source: "file://" + s.dir + "/store"}
	for range 3 {
		forge.Must(client.Put(t.Context(), "/a", "overwritten"))
	}
	forge.Must(client.Compact(t.Context(), readState(t, etcd).Revision, clientv3.WithCompactPhysical()))
	s.runSteward(t, "backup create")

	daemon := lab.Start(t, "stewardd", s.command(t, s.steward+"d"))
	lab.Eventually(t, 5*time.Minute, "copying and recording", func() error {
		mark, _, err := s.openRepository(t).Marks().LatestRecorded(t.Context())
		if mark.Time.IsZero() {
			return errors.Join(errors.New("the recorder has not dated its mark"), err)
		}
		_, err = os.Stat(s.dir + "/copy/main/coordination/copied.json")
		return err
	})
	check(t, exec.CommandContext(t.Context(), lab.Tool(t, "etcdctl"), "--endpoints", etcd.Endpoint(0),
		"snapshot", "save", s.dir+"/file.db").Run())
	s.runSteward(t, "restore data-dir --from-file file.db --single --name m1 --yes", "--data-dir", s.dir+"/data",
		"--initial-advertise-peer-urls", "http://"+lab.FreeAddr(t),
		"--owner", fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid()))
	want.Restored = identify(t, lab.StartEtcdOn(t, etcdVersion, s.dir+"/data"))
	stray := lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	want.Stray = identify(t, stray)
	s.expectExit(t, fail.Unsafe, "not the cluster", "backup create --endpoints", stray.Endpoint(0))
	daemon.Stop()
	if t.Failed() {
		return
	}

	want.Ended = time.Now().UTC()
	s.writeFile(t, "want.json", string(forge.Must(json.MarshalIndent(want, "", "  ")))+"\n")
	check(t, exec.CommandContext(t.Context(), "tar", "--format=posix", "-czf", archive, "-C", s.dir,
		"want.json", "store/main", "copy/main").Run())
}

// TestNotes checks that a release's doubt, refused etcd, restored file and progress of a copy keep their
// meaning. A note that cannot be read is ignored, so a restore alone would not show its loss.
func TestNotes(t *testing.T) {
	t.Parallel()
	for _, release := range forge.Must(os.ReadDir(notes)) {
		t.Run(release.Name(), func(t *testing.T) {
			s := site{dir: t.TempDir()}
			check(t, exec.CommandContext(t.Context(), "tar", "-C", s.dir, "-xzf", notes+release.Name()).Run())
			var want noted
			check(t, json.Unmarshal([]byte(readFile(t, s.dir+"/want.json")), &want))
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(want.Ended))
				s.checkNotes(t, want)
				s.checkProgress(t, want)
			})
		})
	}
}

func (s site) checkNotes(t *testing.T, want noted) {
	r := s.openRepository(t)
	history := forge.Must(timeline.ReadHistory(t.Context(), r, forge.Must(r.Catalog(t.Context()))))
	current, _ := history.Default()
	doubts := forge.Must(history.Doubts(t.Context(), current))
	if len(doubts) != 1 || doubts[0].Revision != want.Doubted {
		t.Errorf("the doubts are %v, want one at revision %d", doubts, want.Doubted)
	}
	isStray := func(b timeline.Break) bool { return b.After.Timeline.Cluster == want.Stray.ID }
	if !slices.ContainsFunc(history.Open(), isStray) {
		t.Errorf("the open breaks are %v, want one of cluster %s", history.Open(), want.Stray.ID)
	}
	cause := history.Cause(timeline.Cluster{ID: want.Restored.ID, Revision: want.Restored.Revision})
	if cause != "" {
		t.Errorf("the restored cluster is a break: %s", cause)
	}
}

// A movedStore has the name of the place where it was recorded.
type movedStore struct {
	store.Store
	name string
}

func (m movedStore) String() string { return m.name }

// checkProgress relies on the one visible effect of that note: backups that only the copy has are not listed.
func (s site) checkProgress(t *testing.T, want noted) {
	open := func(dir string) store.Store {
		return forge.Must(store.Open(t.Context(), store.Config{URL: dir}))
	}
	emptied := forge.Must(repo.Open(t.Context(), movedStore{open(t.TempDir()), want.Source}, "main"))
	copied := forge.Must(repo.Open(t.Context(), open(s.dir+"/copy"), "main"))
	for _, recent := range []bool{false, true} {
		listed := len(forge.Must(copies.Compare(t.Context(), emptied, copied, recent)).There.Backups())
		if (listed == 0) != recent {
			t.Errorf("%d backups of the copy are listed (only recent ones: %t)", listed, recent)
		}
	}
}
