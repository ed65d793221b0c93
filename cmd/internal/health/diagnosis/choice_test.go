package diagnosis

import (
	"fmt"
	"slices"
	"testing"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
)

// A cluster has sound data on all its members. The first ones end with a cause whenever they start.
type cluster struct {
	voters  []recovery.Member
	running []bool
	broken  int
	cause   *host.Cause
	// stored adds a store that has every write.
	stored bool
}

func newCluster(size, broken int, cause *host.Cause, stored bool) *cluster {
	c := &cluster{broken: broken, cause: cause, stored: stored}
	for i := range size {
		name := fmt.Sprint("m", i+1)
		c.voters = append(c.voters, recovery.Member{Name: name, ID: name, PeerURL: "https://" + name + ":2380"})
		c.running = append(c.running, i >= broken)
	}
	return c
}

const (
	clusterID = "00000000000000aa"
	revision  = 100
)

// look returns the facts of the first masters.
func (c *cluster) look(masters int) (all []recovery.Master) {
	side := recovery.Side{Cluster: clusterID, Voters: c.voters, Revision: revision}
	for i, v := range c.voters {
		if c.running[i] {
			side.Members = append(side.Members, v)
		}
	}
	side.Quorum = 2*len(side.Members) > len(c.voters)
	for i, v := range c.voters[:masters] {
		m := recovery.Master{Host: v.Name, Self: v, Running: c.running[i], Disk: recovery.Disk{
			State: recovery.InUse, Cluster: clusterID, Member: v.ID, Voters: c.voters,
			Revision: revision, Reach: revision,
		}}
		if !c.running[i] { // the output stays after the cause has been removed
			m.Disk.State, m.Disk.Dispensable, m.Ended = recovery.Sound, disk.Contained, c.cause
		}
		if len(side.Members) > 0 {
			m.Sides = []recovery.Side{side}
		}
		if c.stored {
			m.Store = recovery.Store{
				Configured: true, Revision: revision, Cluster: clusterID, Members: c.voters,
			}
		}
		none := fact.Found(false)
		m.Store.State = fact.Found(c.stored).State
		m.PlanStatus, m.Store.KitStatus, m.Disk.SurplusStatus = none, none, none
		all = append(all, m)
	}
	return all
}

// recover takes starts, and returns all choices up to the first other one.
func (c *cluster) recover(masters int, w recovery.Wishes) (all []recovery.Choice) {
	for range 5 {
		choice := recovery.Choose(c.look(masters), w)
		all = append(all, choice)
		if choice.Action != recovery.Start {
			break
		}
		for _, host := range choice.On {
			i := slices.IndexFunc(c.voters, func(v recovery.Member) bool { return v.Name == host })
			c.running[i] = i >= c.broken
			w.Tried = append(w.Tried, recovery.Attempt{Action: recovery.Start, Host: host})
		}
	}
	return all
}

func quotes(c recovery.Choice, line string) bool {
	return slices.ContainsFunc(c.Causes, func(cause host.Cause) bool { return cause.Output == line })
}

// TestSoundDataStays plays every recorded breakage against the choice: on one member or on all, from one
// master or over ssh, with and without a store.
func TestSoundDataStays(t *testing.T) {
	eachRecording(t, func(t *testing.T, b breakage, output string) {
		cause := endOf(t, output)
		for _, layout := range []struct{ size, broken, masters int }{
			{1, 1, 1}, {3, 1, 1}, {3, 1, 3}, {3, 3, 1}, {3, 3, 3},
		} {
			for _, stored := range []bool{false, true} {
				c := newCluster(layout.size, layout.broken, cause, stored)
				err := c.play(layout.masters, b.ofData)
				if err != nil {
					t.Errorf("%+v, with a store: %t: %v", layout, stored, err)
				}
			}
		}
	})
}

func (c *cluster) play(masters int, ofData bool) error {
	choices := c.recover(masters, recovery.Wishes{})
	last := choices[len(choices)-1]
	// One master alone cannot know what has become of the others.
	isBlind := masters < c.broken
	isRepair := func(choice recovery.Choice) bool {
		return choice.Action.Weight() > recovery.Start.Weight() ||
			(isBlind && choice.Action == recovery.AskSilent)
	}
	switch {
	case !quotes(choices[0], c.cause.Output):
		return fmt.Errorf("the first screen does not quote etcd: %+v", choices[0])
	case ofData && !isRepair(last):
		return fmt.Errorf("unusable data is not repaired: %+v", last)
	case ofData:
		return nil
	case last.Action != recovery.Refuse || !quotes(last, c.cause.Output):
		return fmt.Errorf("want a refusal that quotes etcd, got %+v", last)
	}
	overruling := recovery.Wishes{Insists: true, Use: "m1"}
	if c.broken < len(c.voters) {
		overruling = recovery.Wishes{Wiped: []string{"m1"}}
	}
	dropsV2 := c.cause.ID == "upgrade-too-far" && c.broken == len(c.voters) // a rejoin would get it again
	mayHelp := c.cause.Kind == host.OfUnknown || c.cause.ID == "disk-fails" || dropsV2
	if last.Next.Has("recover") != mayHelp {
		return fmt.Errorf("new data may help: %v; but the advice is: %s", mayHelp, last.Next)
	}
	choices = c.recover(masters, overruling)
	if !isRepair(choices[len(choices)-1]) {
		return fmt.Errorf("%+v does not overrule it: %+v", overruling, choices)
	}
	c.broken = 0
	choices = c.recover(len(c.voters), recovery.Wishes{})
	if choices[len(choices)-1].Action != recovery.Nothing {
		return fmt.Errorf("without the cause, the cluster does not become whole: %+v", choices)
	}
	return nil
}
