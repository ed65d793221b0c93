package recovery

import (
	"strings"
	"testing"

	"etcd-steward/internal/host/disk"
)

// halfForced has m1 forced into a cluster of its own at revision 110, with m2 added. m2 has its old disk.
func halfForced(isMute bool, revision int64) *follower {
	s := newFleet(2)
	first, second := s.machines[0], s.machines[1]
	for _, step := range forceNewCluster(s, nil)[:4] {
		step()
		s.settle()
	}
	first.isMute, second.revision = isMute, revision
	return &follower{fleet: s}
}

func TestAddedVoterAsks(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		isMute   bool
		revision int64
		differs  func(*Disk)
		wishes   Wishes
		want     Action
	}{
		"the disk is behind":           {revision: 100, want: AskHistory},
		"it has only start-up objects": {revision: 9, differs: func(d *Disk) { d.Dispensable = disk.Unused }, want: StartAdded},
		"the disk is ahead":            {revision: 120, want: AskHistory},
		"its log is ahead":             {revision: 100, differs: func(d *Disk) { d.Reach = 120 }, want: AskHistory},
		"the disk has no revision":     {differs: func(d *Disk) { d.State = InUse }, want: AskHistory},
		"the cluster tells none":       {isMute: true, revision: 120, want: AskHistory},
		"the cluster is chosen":        {isMute: true, revision: 120, wishes: Wishes{Use: "m1"}, want: StartAdded},
		"the disk is given up":         {isMute: true, revision: 120, wishes: Wishes{Wiped: []string{"m2"}}, want: StartAdded},
		"the disk never had a key":     {isMute: true, revision: firstRevision, want: StartAdded},
		"there is nothing to rename":   {isMute: true, differs: func(d *Disk) { *d = Disk{State: NoData} }, want: StartAdded},
	} {
		p := halfForced(x.isMute, x.revision)
		m := p.factsOf(p.machine("m2"))
		if x.differs != nil {
			x.differs(&m.Disk)
		}
		c := Choose([]Master{m}, x.wishes)
		if c.Action != x.want {
			t.Errorf("%s: got %s, want %s: %s", name, c.Action, x.want, c.Found)
		}
		for _, h := range c.Histories {
			if strings.Contains(h.Text, "revision 0") {
				t.Errorf("%s: an unread revision is shown as one: %s", name, h.Text)
			}
		}
	}
}

// TestAddedVoterAnswers follows the hints after each answer, which must decide whose data the cluster has.
func TestAddedVoterAnswers(t *testing.T) {
	t.Parallel()
	for _, isMute := range []bool{false, true} {
		for _, isFlag := range []bool{false, true} {
			for use, want := range map[string]int64{"m1": 110, "m2": 120} {
				p := halfForced(isMute, 120)
				second := p.machine("m2")
				err := p.follow(typing{second, Wishes{Use: use, Insists: isFlag}})
				if err != nil || second.revision%bump != want {
					t.Errorf("mute %v, flag %v, %s: %v, at revision %d\n%s", isMute, isFlag, use, err, second.revision, p.log)
				}
			}
		}
	}
}

// TestHintGivesUpNoUnreadDisk has five voters, of which only the second answers.
func TestHintGivesUpNoUnreadDisk(t *testing.T) {
	t.Parallel()
	for state, isGivenUp := range map[*Disk]bool{
		{State: NoData}: true, {State: NotChecked}: false, {State: InUse, Cluster: ours}: false,
	} {
		facts := newWorld(stopped, running, dead, dead, dead).look("m1")
		facts[0].Disk = *state
		// The flag overrules the refusal of a disk that was not checked.
		w := Wishes{Gone: []string{"m3", "m4"}, Intact: []string{"m5"}, Use: "m5", Insists: true}
		if state.State == InUse {
			w = Wishes{Gone: []string{"m3", "m4", "m5"}}
		}
		c := Choose(facts, w)
		if c.Action != Elsewhere || strings.Contains(c.Next.String(), "--wiped m1") != isGivenUp {
			t.Errorf("%s: got %s: %s %s", state.State, c.Action, c.Found, c.Next)
		}
	}
}
