package recovery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"etcd-steward/integration/lab"
)

// TestEveryIncidentEnds plays a person who types only `steward recover`, and answers truthfully. They must
// get a whole cluster with the newest write that a disk or the store still had.
func TestEveryIncidentEnds(t *testing.T) {
	t.Parallel()
	seed := lab.Seed(t)
	for i := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, i))
		w, want := randomWorld(random)
		before := w.String()
		p := &operator{world: w, withSSH: random.IntN(2) == 0, random: random}
		err := p.recover()
		if err == nil {
			err = w.checkWhole(want)
		}
		if err != nil {
			t.Fatalf("world %d (ssh: %v): %v\nbefore: %s\nafter:  %s\n%s", i, p.withSSH, err, before, w, p.log)
		}
	}
}

func (w *world) String() string {
	text := fmt.Sprint("store ", w.stored)
	for _, n := range w.nodes {
		text += fmt.Sprintf("; %+v", *n)
	}
	return text
}

// randomWorld also returns the newest write that is left. As in raft, a majority has the last one.
func randomWorld(random *rand.Rand) (*world, int64) {
	for {
		w := newWorld(make([]state, []int{1, 3, 3, 5}[random.IntN(4)])...)
		w.stored -= random.Int64N(3)
		newest := w.stored
		for rank, i := range random.Perm(len(w.nodes)) {
			n := w.nodes[i]
			n.state = state(random.IntN(int(dead) + 1))
			if rank > len(w.nodes)/2 {
				n.revision -= random.Int64N(5)
			}
			if n.state == stopped && random.IntN(4) == 0 {
				n.cluster, n.revision = earlier, 500
			}
			if n.hasData() {
				newest = max(newest, n.revision)
			}
		}
		w.settle()
		if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.state != dead }) {
			return w, newest
		}
	}
}

func (w *world) checkWhole(want int64) error {
	for _, n := range w.nodes {
		isBack := slices.Contains(w.serving(), n)
		switch {
		case n.state == dead && has(w.voters, n.member()):
			return errors.New(n.name + " is gone, and still votes")
		case n.state == dead:
		case !isBack:
			return errors.New(n.name + " is not back")
		case n.revision%bump != want%bump:
			return fmt.Errorf("%s has the writes up to %d, want %d", n.name, n.revision%bump, want%bump)
		}
	}
	return nil
}

// An operator knows which machines are dead, and what `steward recover` shows on the others.
type operator struct {
	*world
	withSSH bool
	random  *rand.Rand
	log     string
}

func (p *operator) recover() error {
	var alive, gone []string
	for _, n := range p.nodes {
		if n.state == dead {
			gone = append(gone, n.name)
		} else {
			alive = append(alive, n.name)
		}
	}
	if p.withSSH {
		_, err := p.types(alive, gone)
		return err
	}
	for range len(alive) + 2 {
		p.random.Shuffle(len(alive), func(i, j int) { alive[i], alive[j] = alive[j], alive[i] })
		isWhole := true
		for _, name := range alive {
			last, err := p.types([]string{name}, gone)
			if err != nil {
				return err
			}
			isWhole = isWhole && last == Nothing
		}
		if isWhole {
			return nil
		}
	}
	return errors.New("the advice goes in circles")
}

// types is one run. It returns how that has ended.
func (p *operator) types(hosts, gone []string) (Action, error) {
	w := Wishes{Gone: gone}
	for range 30 {
		c := Choose(p.look(hosts...), w)
		p.log += fmt.Sprintf("%v: %s on %v: %s\n", hosts, c.Action, c.On, c.Found)
		switch {
		case c.Action == AskSilent:
			p.answer(&w, c.Silent, p.node(hosts[0]))
		case c.Action == Nothing && len(p.serving()) < len(p.voters):
			return "", errors.New("it is called whole, and lacks a voter")
		case c.Action.Weight() == 0:
			return c.Action, nil
		default:
			err := p.take(c)
			if err != nil {
				return "", err
			}
			for _, host := range c.On {
				w.Tried = append(w.Tried, Attempt{c.Action, host})
			}
			w.Restored = w.Restored || c.Action.IsRestore()
		}
	}
	return "", errors.New("the run does not end")
}

// answer calls a disk intact if it has writes that this machine lacks, or if etcd could start on it.
func (p *operator) answer(w *Wishes, silent []string, here *node) {
	for _, name := range silent {
		n := p.node(name)
		isCurrent := n.hasData() && n.cluster == p.cluster
		hasMore := !here.hasData() || here.cluster != p.cluster || n.revision > here.revision
		canStart := n.state == stopped && (p.hasQuorum() || p.canRegainQuorum())
		if isCurrent && (canStart || (hasMore && !p.hasQuorum())) {
			w.Intact = append(w.Intact, name)
		} else {
			w.Wiped = append(w.Wiped, name)
		}
	}
}

func (w *world) canRegainQuorum() bool {
	able := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool {
		return n.cluster != w.cluster || (n.state != running && n.state != stopped)
	})
	return len(able) > len(w.voters)/2
}
