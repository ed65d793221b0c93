package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// histories has archives, because a summary takes over 500 segments, and git keeps no times of files.
const histories = "testdata/histories/"

// A life describes a repository whose cluster was wiped twice. It is the file want.json beside the store.
type life struct {
	Identity, Trust string
	Ended           time.Time
	// Summarized lies in the summarized part of the first history, and Imported is a file of that history.
	// Accepted follows the first wipe. Nobody has decided about Open, which follows the second.
	Summarized, Imported, Accepted, Open stage
}

// A stage is a state of etcd, and the backup that was stored last before it.
type stage struct {
	Timeline object.Timeline
	ID       object.SnapshotID
	State    state
}

// TestRecordHistories is TestRecordRepository for a repository with several histories.
func TestRecordHistories(t *testing.T) {
	archive := histories + newRelease() + ".tar.gz"
	if _, err := os.Stat(archive); err == nil || newRelease() == "" {
		t.Skip("records a new release: STEWARD_RELEASE=NAME go test -count=1 ./integration/compat")
	}
	identity, err := age.GenerateX25519Identity()
	check(t, err)
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Version: etcdVersion})
	etcd.AwaitClusterVersion(t)
	s, l := site{lab.Path("bin/steward"), t.TempDir()}, life{Identity: identity.String()}
	check(t, os.Mkdir(s.dir+"/store", 0o700))
	s.writeFile(t, "identity.txt", l.Identity)
	s.writeConfig(t, etcd.Endpoint(0), fmt.Sprintf("encryption: {recipients: [%s]}", identity.Recipient()))
	s.writeFile(t, "config.yaml",
		strings.Replace(readFile(t, s.dir+"/config.yaml"), "flush: 1s", "flush: 1s, segment: 64KiB", 1))
	put := func(value string, times int) {
		client := etcd.Client(t)
		for range times {
			_, err := client.Put(t.Context(), "/a", value)
			check(t, err)
		}
	}
	staged := func(at state) stage {
		c, err := s.openRepository(t).Catalog(t.Context())
		check(t, err)
		last := c.Entries[len(c.Entries)-1]
		return stage{last.Timeline, last.ID, at}
	}
	recorded := func(value string) stage {
		put(value, 1)
		now := readState(t, etcd)
		lab.Eventually(t, 5*time.Minute, "storing "+value, func() error {
			if out, _ := s.command(t, s.steward, "keys", "get", "/a").Output(); !strings.Contains(string(out), value) {
				return fmt.Errorf("got %.100s", out)
			}
			return nil
		})
		return staged(now)
	}
	wipe := func() {
		etcd.Stop(0)
		check(t, os.RemoveAll(etcd.DataDir(0)))
		etcd.Restart(t, 0)
		etcd.WaitHealthy(t)
		etcd.AwaitClusterVersion(t)
	}

	daemon := lab.Start(t, "stewardd", s.command(t, s.steward+"d"))
	file := recorded("imported").State
	check(t, exec.Command(lab.Tool(t, "etcdctl"), "--endpoints", etcd.Endpoint(0), "snapshot", "save",
		s.dir+"/file.db").Run())
	segment := strings.Repeat("x", 64<<10)
	put(segment, 20)
	l.Summarized = recorded("summarized")
	put(segment, 500)
	_, err = etcd.Client(t).Compact(t.Context(), recorded("lost").State.Revision, clientv3.WithCompactPhysical())
	check(t, err)
	_, err = etcd.Client(t).Defragment(t.Context(), etcd.Endpoint(0))
	check(t, err)
	s.runSteward(t, "backup create")
	daemon.Stop()
	s.runSteward(t, "backup create --from-file file.db")
	l.Imported = staged(file)

	wipe()
	put("wiped", 3)
	s.runSteward(t, "backup create --adopt")
	daemon = lab.Start(t, "stewardd", s.command(t, s.steward+"d"))
	l.Accepted = recorded("accepted")
	daemon.Stop()
	s.runSteward(t, "backup verify --all")

	wipe()
	put("open", 1)
	s.runSteward(t, "backup create")
	l.Open, l.Ended = staged(readState(t, etcd)), time.Now().UTC()

	host, err := os.Hostname()
	check(t, err)
	l.Trust = "--trust=" + host + " " +
		regexp.MustCompile(`ed25519:[^"]+`).FindString(s.runSteward(t, "backup trust list -o json"))
	text, err := json.MarshalIndent(l, "", "  ")
	check(t, err)
	s.writeFile(t, "want.json", string(text)+"\n")
	check(t, exec.Command("tar", "--format=posix", "-czf", archive, "-C", s.dir, "want.json", "store/main").Run())
}

func (s site) openRepository(t *testing.T) *repo.Repo {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + s.dir + "/store"})
	check(t, err)
	r, err := repo.Open(t.Context(), st, "main")
	check(t, err)
	return r
}

// TestHistories checks that a release's break, acceptance, import and summary keep their meaning.
func TestHistories(t *testing.T) {
	t.Parallel()
	releases, err := os.ReadDir(histories)
	check(t, err)
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			s := newReader(t)
			check(t, exec.Command("tar", "-C", s.dir, "-xzf", histories+release.Name()).Run())
			var l life
			check(t, json.Unmarshal([]byte(readFile(t, s.dir+"/want.json")), &l))
			s.writeFile(t, "identity.txt", l.Identity)
			synctest.Test(t, func(t *testing.T) { s.checkAgeing(t, l) })

			s.expectExit(t, fail.OK, "(?m)^accepted$", "keys get /a", l.Trust)
			s.expectExit(t, fail.Unsafe, "break", "backup export newest --to export.db", l.Trust)
			s.expectExit(t, fail.OK, "(?m)^imported$", "keys get /a --id", string(l.Imported.ID), l.Trust)
			s.expectExit(t, fail.OK, "(?m)^open$", "keys get /a --timeline", l.Open.Timeline.String(), l.Trust)
			for _, at := range []stage{l.Summarized, l.Accepted} {
				s.checkRestore(t, recording{Trust: l.Trust}, at.State, "--timeline", at.Timeline.String())
			}
		})
	}
}

// checkAgeing needs a simulated clock. The summary expires, but the decisions hold on every later day.
func (s site) checkAgeing(t *testing.T, l life) {
	for _, days := range []int{0, 8, 31, 4000} {
		time.Sleep(time.Until(l.Ended.AddDate(0, 0, days)))
		r := s.openRepository(t)
		if n := repo.ReadSummary(t.Context(), r.Documents()).Runs.Count(); (n > 500) != (days == 0) {
			t.Errorf("day %d: the summary stands for %d segments", days, n)
		}
		c, err := repo.BackupCatalog(t.Context(), r)
		check(t, err)
		h, err := timeline.ReadHistory(t.Context(), r, c)
		check(t, err)
		if got, _ := h.Default(); got != l.Accepted.Timeline {
			t.Errorf("day %d: the default is %s, want %s", days, got, l.Accepted.Timeline)
		}
		if open := h.Open(); len(open) != 1 || open[0].After.Timeline != l.Open.Timeline {
			t.Errorf("day %d: the open breaks are %v, want one before %s", days, open, l.Open.Timeline)
		}
		if !h.Imported(l.Imported.ID) || !h.Aside(l.Imported.Timeline) {
			t.Errorf("day %d: the older file %s is not kept aside as an import", days, l.Imported.ID)
		}
		if days < 30 && !slices.Contains(h.Held(time.Now()), l.Summarized.Timeline) {
			t.Errorf("day %d: the history before the acceptance is not held", days)
		}
	}
}
