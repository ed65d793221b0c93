package survivor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

func numbered(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("key", i))
	}
	return keys
}

func raftSnapshots(t *testing.T, f files) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(f.snap(), "*.snap"))
	if err != nil || len(all) == 0 {
		t.Fatalf("no raft snapshot: %v", err)
	}
	return all
}

// TestPowerFailure damages the only member so that etcd does not start. Every write in its log is saved,
// without --force.
func TestPowerFailure(t *testing.T) {
	t.Parallel()
	versions := lab.Versions()
	if lab.Thorough() {
		versions = append(versions, lab.Early)
	}
	for _, version := range versions {
		c := lab.StartEtcd(t, lab.EtcdOptions{Version: version, ExtraArgs: []string{"--snapshot-count=10"}})
		keys, f := numbered(40), filesOf(c.DataDir(0), "")
		apply(t, c, strings.Join(keys[:5], " "))
		old := saveSnapshot(t, c, filepath.Join(t.TempDir(), "db"))
		apply(t, c, strings.Join(keys[5:], " "))
		c.Stop(0)
		check := func(obstacle string, own bool) {
			t.Helper()
			o := options(t, c.DataDir(0))
			if o.Force, o.Programs = "", []string{lab.Tool(t, "etcd-"+version)}; own {
				o.Programs, o.Own = nil, []string{os.Args[0], "serve"}
			}
			r, err := recoverWith(t, o)
			if obstacle == "" && fail.ExitCode(err) == fail.Unsafe {
				return
			}
			if err != nil || obstacle == "" || !strings.Contains(r.Best().Obstacle, obstacle) {
				t.Fatalf("etcd %s: %v, %+v; want %q", version, err, r.Ranked, obstacle)
			}
			if lost := missing(t, r.File, keys); len(lost) > 0 || r.Info.Revision != 41 || r.Missing != "" || r.Complete {
				t.Errorf("etcd %s, %s: revision %d, lost %q: %s", version, obstacle, r.Info.Revision, lost, r.Proof())
			}
		}
		check("", false)
		const first, misnamed = "/0000000000000000-0000000000000000.wal", "/0000000000000000-0000000000001000.wal"
		must(t, os.Rename(f.wal+first, f.wal+misnamed))
		check("no raft snapshot that", false)
		must(t, os.Rename(f.wal+misnamed, f.wal+first))
		must(t, os.WriteFile(f.db, old[:len(old)-32], 0o600))
		check("older than its raft snapshot", false)
		for _, name := range raftSnapshots(t, f) {
			must(t, os.Truncate(name, 0))
		}
		check("older than its raft snapshot", version == "3.6")
	}
}

// TestContinues checks which logs have everything that follows a database at index 5.
func TestContinues(t *testing.T) {
	for name, c := range map[string]struct {
		entries, snapshots []Position
		want               bool
	}{
		"from the next entry":    {[]Position{{2, 6}, {2, 7}}, []Position{{2, 7}}, true},
		"purged":                 {[]Position{{2, 7}, {2, 8}}, []Position{{2, 8}}, false},
		"a gap":                  {[]Position{{2, 5}, {2, 6}, {2, 9}}, []Position{{2, 8}}, false},
		"overridden":             {[]Position{{2, 6}, {2, 7}, {3, 6}}, []Position{{3, 6}}, true},
		"the leader's snapshot":  {[]Position{{2, 5}, {2, 6}}, []Position{{2, 9}}, false},
		"one over stale entries": {[]Position{{2, 6}, {2, 7}, {3, 8}}, []Position{{3, 7}}, false},
	} {
		l := raftLog{snapshots: c.snapshots}
		for _, e := range c.entries {
			l.span.extend(e)
		}
		if got := l.continues(5); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// TestPromotedOnEarlyEtcd recovers a voter that its own database calls a learner without a name. The truth is
// in a raft snapshot, and without that in its log.
func TestPromotedOnEarlyEtcd(t *testing.T) {
	lab.System(t)
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{Version: lab.Early, ExtraArgs: []string{"--snapshot-count=25"}})
	i, cli := c.AddLearner(t), c.ClientOf(t, 0)
	lab.Eventually(t, time.Minute, "the learner is promoted", func() error {
		st, err := cli.Status(t.Context(), c.Endpoint(i))
		if err != nil || !st.IsLearner {
			return err
		}
		_, err = cli.MemberPromote(t.Context(), st.Header.MemberId)
		return errors.Join(err, errors.New("not yet"))
	})
	keys := numbered(30)
	apply(t, c, strings.Join(keys, " "))
	c.WaitHealthy(t)
	c.Stop(i)
	c.Kill(0)
	for _, remove := range [][]string{nil, raftSnapshots(t, filesOf(c.DataDir(i), ""))} {
		for _, name := range remove {
			must(t, os.Remove(name))
		}
		o := options(t, c.DataDir(i))
		o.Programs = []string{lab.Tool(t, "etcd-"+lab.Early)}
		r, err := recoverWith(t, o)
		must(t, err)
		var raft dbfile.Raft
		must(t, dbfile.Read(r.File, func(f *dbfile.File) (err error) {
			raft, err = f.Raft()
			return err
		}))
		stale := func(m dbfile.Member) bool { return m.Learner || m.Name == "" || len(m.ClientURLs) == 0 }
		if r.Missing != "" || r.Voters != 2 || len(missing(t, r.File, keys)) > 0 || len(raft.Members) != 2 ||
			slices.ContainsFunc(raft.Members, stale) {
			t.Errorf("without %q: %q, %d voters, members %+v", remove, r.Missing, r.Voters, raft.Members)
		}
	}
}
