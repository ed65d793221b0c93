package survivor

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/backup/dbfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/survivor/salvage"
)

// dirOf returns the directory of member id in a cluster of n voters, with its last entry.
func dirOf(n int, id uint64, term, index uint64) *Directory {
	d := &Directory{
		Path: fmt.Sprintf("/m%d", id), Cluster: 7, Member: datadir.MemberID(id),
		Last: Position{term, index}, Applied: Position{term, index},
	}
	for i := range n {
		d.Members = append(d.Members, dbfile.Member{ID: uint64(i + 1), Name: fmt.Sprintf("m%d", i+1)})
	}
	return d
}

func flawed(d *Directory, applied Position) *Directory {
	d.Flaw, d.Applied = "flawed", applied
	return d
}

func archived(d *Directory) *Directory {
	d.Archived = true
	return d
}

func TestJudge(t *testing.T) {
	runs := func(ids ...datadir.MemberID) (all []Running) {
		for _, id := range ids {
			all = append(all, Running{Cluster: 7, Member: id})
		}
		return all
	}
	for name, c := range map[string]struct {
		dirs     []*Directory
		running  []Running
		best     datadir.MemberID
		complete bool
		refused  string // part of the reason; "" if it goes on
	}{
		"one of three": {dirs: []*Directory{dirOf(3, 1, 2, 9)}, best: 1},
		"two of three are a quorum": {
			dirs: []*Directory{dirOf(3, 1, 2, 9), dirOf(3, 2, 2, 10)}, best: 2, complete: true,
			refused: "the data of 2 of 3 voters is intact (m1, m2)",
		},
		"two copies of one member": {dirs: []*Directory{dirOf(3, 1, 2, 9), dirOf(3, 1, 2, 8)}, best: 1},
		"one of three, and another runs": {
			dirs: []*Directory{dirOf(3, 1, 2, 9)}, running: runs(3), best: 1, refused: "and m3 runs",
		},
		"the others run": {
			dirs: []*Directory{dirOf(3, 1, 2, 9)}, running: runs(2, 3), best: 1,
			refused: "2 of 3 voters run (m2, m3)",
		},
		"a member of another cluster runs": {
			dirs: []*Directory{dirOf(3, 1, 2, 9)}, running: []Running{{Cluster: 8, Member: 3}}, best: 1,
		},
		"a snapshot, and a quorum runs": {
			dirs: []*Directory{snapshotOf(3)}, running: runs(2, 3), refused: "2 of 3 voters run (m2, m3)",
		},
		"an archive may be old, and proves nothing": {
			dirs: []*Directory{dirOf(3, 1, 2, 9), archived(dirOf(3, 2, 2, 7))}, best: 1,
		},
		"the only voter": {
			dirs: []*Directory{dirOf(1, 1, 2, 9)}, best: 1, complete: true, refused: "only voter",
		},
		"one of two has everything": {dirs: []*Directory{dirOf(2, 2, 2, 9)}, best: 2, complete: true},
		"two of four have everything": {
			dirs: []*Directory{dirOf(4, 1, 3, 5), dirOf(4, 2, 2, 9)}, best: 1, complete: true,
		},
		"two of five": {dirs: []*Directory{dirOf(5, 1, 2, 9), dirOf(5, 2, 2, 9)}, best: 1},
		"the term beats the index": {
			dirs: []*Directory{dirOf(5, 1, 2, 148), dirOf(5, 2, 3, 109)}, best: 2,
		},
		"a database without its log is no vote": {
			dirs: []*Directory{dirOf(3, 1, 2, 9), flawed(dirOf(3, 2, 2, 9), Position{2, 8})}, best: 1,
		},
		"a database that is ahead of every log": {
			dirs: []*Directory{dirOf(3, 1, 2, 9), flawed(dirOf(3, 2, 2, 9), Position{2, 20})}, best: 2,
		},
		"equal, but one has its log": {
			dirs: []*Directory{flawed(dirOf(3, 2, 2, 9), Position{2, 9}), dirOf(3, 1, 2, 9)}, best: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			v, err := judge(c.dirs, c.running)
			if err != nil {
				t.Fatal(err)
			}
			if v.Best().Member != c.best || v.Complete != c.complete {
				t.Errorf("best %s, complete %t: %s", v.Best().Member, v.Complete, v.Proof())
			}
			err = v.refuse()
			if c.refused == "" && err != nil || c.refused != "" && (fail.ExitCode(err) != fail.Unsafe ||
				!strings.Contains(err.Error(), c.refused) || fail.AdviceOf(err).IsZero()) {
				t.Errorf("got %v, want %q", err, c.refused)
			}
		})
	}
}

// snapshotOf returns a snapshot of a cluster of n voters, which does not tell the IDs of cluster and member.
func snapshotOf(n int) *Directory {
	d := flawed(dirOf(n, 0, 2, 9), Position{2, 9})
	d.Cluster = 0
	return d
}

// TestCondition: neither the proof nor the advice to start etcd holds for older copies.
func TestCondition(t *testing.T) {
	v, err := judge([]*Directory{dirOf(3, 1, 2, 9), dirOf(3, 2, 2, 10)}, nil)
	if err != nil || !strings.Contains(v.Proof(), lastStates) ||
		!strings.Contains(fail.AdviceOf(v.refuse()).String(), lastStates) {
		t.Errorf("%s; %s; %v", v.Proof(), fail.AdviceOf(v.refuse()).String(), err)
	}
}

// TestUnusableHasNoVerdict: the table names the damage, and no count of voters follows.
func TestUnusableHasNoVerdict(t *testing.T) {
	v, err := judge([]*Directory{{Path: "/m1", Damage: "the database is empty"}}, nil)
	page := new(term.Page)
	v.Print(page)
	if text := page.String(); err == nil || !strings.HasSuffix(strings.TrimSpace(text), "the database is empty") {
		t.Errorf("%v:\n%s", err, text)
	}
}

// TestUnknownMembers: without a member list, the verdict counts no voters and still warns of a loss.
func TestUnknownMembers(t *testing.T) {
	v, err := judge([]*Directory{snapshotOf(0)}, nil)
	if want := "The cluster's members are unknown. " + othersWrites; err != nil || v.Proof() != want {
		t.Errorf("got %q, %v; want %q", v.Proof(), err, want)
	}
}

// TestStandInIsNamed: the revision and the checks of an older snapshot must not pass for the member's.
func TestStandInIsNamed(t *testing.T) {
	d := dirOf(3, 1, 2, 9)
	d.Base, d.Obstacle, d.Info.Revision = "old.db", "old.db stands in", 4711
	v, err := judge([]*Directory{d}, nil)
	page := new(term.Page)
	v.Print(page)
	text := page.String()
	if err != nil || strings.Contains(text, "4711") || !strings.Contains(text, "Checked: the snapshot's pages") {
		t.Errorf("%v:\n%s", err, text)
	}
	if !strings.Contains(text, "--from /m1 --from DIR") {
		t.Errorf("the command for a further directory drops this one:\n%s", text)
	}
}

// TestFurtherSource: the command keeps the usable sources and the flags, also after a salvage.
func TestFurtherSource(t *testing.T) {
	standIn, fromStore, salvaged := dirOf(5, 1, 2, 9), dirOf(5, 2, 2, 8), dirOf(3, 1, 2, 9)
	standIn.Base, fromStore.Base = "old.db", "a backup"
	salvaged.Doubt, salvaged.Salvage = "damaged", &salvage.Report{}
	// Only a further source can make the later log of an unusable directory count.
	ahead, behind := dirOf(5, 2, 2, 10), dirOf(5, 3, 2, 8)
	for _, d := range []*Directory{ahead, behind} {
		d.Damage, d.wal = "no database", t.TempDir()
	}
	sound := dirOf(5, 1, 2, 9)
	sound.Cluster = 0 // the empty logs above name no cluster
	for want, dirs := range map[string][]*Directory{
		"--from /m1 --from /m2 --from DIR":               {sound, ahead, behind},
		"--from /m1 --from old.db --from /m2 --from DIR": {standIn, fromStore, {Path: "/m3", Damage: "empty"}},
		"--from /m1 --from PATH":                         {salvaged},
	} {
		v, err := judge(dirs, nil)
		v.sources = []Source{{Path: "old.db"}}
		v.otherFlags = func() []string { return []string{"--dry-run"} }
		page := new(term.Page)
		v.Print(page)
		if err != nil || !strings.Contains(page.String(), "steward restore survivor "+want+" --dry-run\n") {
			t.Errorf("%v; want %s:\n%s", err, want, page)
		}
	}
}

// TestDatabaseOnly: doing without the logs does not hide that the quorum is intact.
func TestDatabaseOnly(t *testing.T) {
	all := func() []*Directory { return []*Directory{dirOf(3, 1, 2, 9), dirOf(3, 2, 2, 10)} }
	if _, err := (Options{DatabaseOnly: true}).judgeQuorum(all(), nil); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("got %v", err)
	}
	v, err := Options{DatabaseOnly: true, Force: "a test"}.judgeQuorum(all(), nil)
	if err != nil || v.Best().Flaw == "" || v.Complete {
		t.Errorf("forced: %+v, %v", v, err)
	}
}

// TestLearnersDoNotVote: a learner counts neither as a voter nor as a vote.
func TestLearnersDoNotVote(t *testing.T) {
	d := dirOf(4, 1, 2, 9)
	d.Members[3].Learner = true
	learner := flawed(dirOf(4, 4, 2, 9), Position{2, 9})
	v, err := judge([]*Directory{d, learner}, nil)
	if err != nil || v.Voters != 3 || len(v.Found) != 1 || v.Complete {
		t.Errorf("%+v, %v", v, err)
	}
}

// TestTwoClusters: directories of different clusters are not ranked.
func TestTwoClusters(t *testing.T) {
	other := dirOf(3, 2, 9, 9)
	other.Cluster = 8
	if _, err := judge([]*Directory{dirOf(3, 1, 2, 9), other}, nil); fail.ExitCode(err) != fail.Usage {
		t.Errorf("got %v", err)
	}
}
