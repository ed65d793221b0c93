package recovery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// TestNoDeadEnds plays a person without ssh or a store, who answers truthfully and follows each hint. Nothing
// but the data is at fault, so the cluster must become whole, and no screen may come twice in the same state.
// That holds with a terminal and without one, and no step gives up a write unasked.
func TestNoDeadEnds(t *testing.T) {
	t.Parallel()
	seed, failures := lab.Seed(t), 0
	for i := uint64(0); i < 2000 && failures < 3; i++ {
		random := rand.New(rand.NewPCG(seed, i))
		p := &follower{fleet: randomFleet(random), isScript: random.IntN(2) == 0}
		before := p.String()
		alive := p.where(func(m *machine) bool { return m.state != dead })
		err := p.follow(typing{on: alive[random.IntN(len(alive))]})
		if err != nil {
			failures++
			t.Errorf("fleet %d: %v\nbefore:\n%s\nafter:\n%s\n%s", i, err, before, p.String(), p.log)
		}
	}
}

type follower struct {
	*fleet
	log string
	// isScript has --yes and no terminal, so each answer is a flag in the next command.
	isScript bool
	// rejected are the clusters to which the person has preferred another.
	rejected []string
}

// A typing is one command on one master.
type typing struct {
	on *machine
	Wishes
}

func (p *follower) follow(next typing) error {
	var seen []string
	for range 30 {
		c, err := p.run(next)
		screen := fmt.Sprintf("%s %q: %s %s\n%s", next.on.name, next.Flags(), c.Found, c.Next, p)
		switch {
		case err != nil:
			return err
		case c.Action == Nothing:
			return p.checkWhole(next.on)
		case strings.Contains(c.Found, "There is no backup either"):
			return p.checkNoneSound()
		case slices.Contains(seen, screen):
			return errors.New("the same screen comes twice")
		}
		seen = append(seen, screen)
		said := len(next.Gone) + len(next.Wiped)
		if c.Action == AskSilent {
			p.answer(&next.Wishes, c.Silent)
			next.Intact = nil // it has no flag
		}
		switch {
		case len(next.Gone)+len(next.Wiped) > said:
		case c.Action == AskHistory:
			next.Use, next.Insists = c.Histories[0].Use, true
		default:
			carried := next
			if next, err = p.read(c, next.on); err != nil {
				return err
			}
			if next.on == carried.on && len(next.Gone) == 0 {
				next.Gone = carried.Gone
			}
		}
	}
	return errNoEnd
}

func (p *follower) checkWhole(m *machine) error {
	if len(p.peers(m)) < len(m.voters) {
		return errors.New("it is called whole, and lacks a voter")
	}
	return nil
}

func (p *follower) checkNoneSound() error {
	if len(p.where(func(m *machine) bool { return m.state == running || m.state == stopped })) > 0 {
		return errors.New("sound data is passed over")
	}
	return nil
}

var (
	onMachines = regexp.MustCompile(`on (m\d)(?:, m\d)*: steward recover((?: --\w+ [^ ;]+)*)`)
	stopOn     = regexp.MustCompile(`stop etcd on ((?:m\d(?:, )?)+), then: steward recover((?: --\w+ [^ ;]+)*)`)
	beyond     = regexp.MustCompile(`beyond revision (\d+), on ((?:m\d(?:, )?)+): steward recover(.*); if none does: steward recover(.*)`)
	useDisk    = regexp.MustCompile(`steward recover( --use m\d)`)
)

// read returns what a hint has the person type next.
func (p *follower) read(c Choice, here *machine) (typing, error) {
	text, _, _ := strings.Cut(c.Next.String(), "; if some have lost it")
	if m := beyond.FindStringSubmatch(text); m != nil {
		for name := range strings.SplitSeq(m[2], ", ") {
			if o := p.machine(name); o.revision > here.revision {
				return typing{o, flagsOf(m[3])}, nil
			}
		}
		return typing{here, flagsOf(m[4])}, nil
	}
	if _, there, isOffered := strings.Cut(text, "stop etcd here"); isOffered && slices.Contains(p.rejected, here.cluster) {
		here.state, text = stopped, there
	}
	if m := stopOn.FindStringSubmatch(text); m != nil {
		for name := range strings.SplitSeq(m[1], ", ") {
			p.machine(name).state = stopped
			if strings.Contains(c.Found, "another cluster") {
				p.rejected = append(p.rejected, p.machine(name).cluster)
			}
		}
		return typing{here, flagsOf(m[2])}, nil
	}
	if m := onMachines.FindStringSubmatch(text); m != nil {
		if p.machine(m[1]).state == dead {
			return typing{here, Wishes{Gone: p.dead(here)}}, nil
		}
		return typing{p.machine(m[1]), flagsOf(m[2])}, nil
	}
	if m := useDisk.FindStringSubmatch(text); m != nil {
		return typing{here, flagsOf(m[1])}, nil
	}
	return typing{}, errors.New("the hint leads nowhere")
}

// dead returns the machines that are lost, also by the URL under which a voter has never started.
func (p *follower) dead(here *machine) (names []string) {
	for _, m := range p.where(func(m *machine) bool { return m.state == dead }) {
		entry, _ := find(here.voters, Member{PeerURL: m.url()})
		names = append(names, m.name)
		if entry.ID != "" && entry.Name == "" {
			names = append(names, m.url())
		}
	}
	return names
}

func flagsOf(text string) (w Wishes) {
	for pair := range slices.Chunk(strings.Fields(text), 2) {
		switch names := strings.Split(pair[1], ","); pair[0] {
		case "--gone":
			w.Gone = names
		case "--wiped":
			w.Wiped = names
		case "--use":
			w.Use, w.Insists = pair[1], true
		}
	}
	return w
}

// run is one command. It returns the last screen.
func (p *follower) run(t typing) (Choice, error) {
	w := t.Wishes
	for range 30 {
		c := Choose([]Master{p.factsOf(t.on)}, w)
		p.log += fmt.Sprintf("%s: %s: %s %s\n", t.on.name, c.Action, c.Found, c.Next)
		w.Former, t.on.former = c.Former, c.Former
		switch {
		case p.isScript && c.Action.IsQuestion():
			return c, nil
		case p.givesUp(c, t.on, w):
			return c, errors.New("a write is given up unasked")
		case c.Action == AskSilent:
			p.answer(&w, c.Silent)
		case c.Action == AskHistory && w.Use == "":
			w.Use = c.Histories[0].Use
		case c.Action.Weight() == 0:
			return c, nil
		default:
			err := p.take(c, t.on)
			if err != nil {
				return c, err
			}
			p.settle()
			w.Tried = append(w.Tried, Attempt{c.Action, t.on.name})
			if c.Action.IsRestore() {
				w.Restored, w.Use, w.Insists = true, "", false
			}
		}
	}
	return Choice{}, errNoEnd
}

// givesUp reports whether a step sets a write aside that its cluster lacks, and nobody has accepted that.
func (p *follower) givesUp(c Choice, m *machine, w Wishes) bool {
	isMember := func(o *machine) bool { return o.state == running && has(c.Members, Member{ID: o.member}) }
	kept := p.where(isMember)
	if c.Action == Rejoin {
		kept = []*machine{p.machine(hostOf(c.Endpoints[0]))}
	}
	isAccepted := w.Use != "" || slices.Contains(w.Wiped, m.name)
	return (c.Action == Rejoin || c.Action == StartAdded) && !isAccepted && kept[0].lacks(m.data)
}

// answer is by the words of the question: a disk that has etcd's data is intact.
func (p *follower) answer(w *Wishes, silent []string) {
	for _, label := range silent {
		switch p.machine(hostOf(label)).state {
		case dead:
			w.Gone = append(w.Gone, label)
		case running, stopped:
			w.Intact = append(w.Intact, label)
		case damaged, wiped, blank:
			w.Wiped = append(w.Wiped, label)
		}
	}
}

// take does what the commands of a step would, and returns the error with which they would refuse.
func (p *follower) take(c Choice, m *machine) error {
	through := func() *machine { return p.machine(hostOf(c.Endpoints[0])) }
	switch c.Action {
	case Start:
		p.start(m)
	case StartAdded:
		entry := Member{ID: c.Member.ID}
		awaits := func(o *machine) bool { return o.state == running && has(o.voters, entry) }
		p.join(m, p.where(awaits)[0], c.Member.ID)
	case Remove:
		p.changeList(through(), c.Member)
	case Rejoin:
		by, entry := through(), Member{Name: m.name, PeerURL: m.url(), ID: p.newID()}
		m.state = stopped
		p.changeList(by, Member{PeerURL: m.url()}, entry)
		p.join(m, by, entry.ID)
	case Survive:
		return p.survive(c, m)
	default:
		return fmt.Errorf("unexpected step %s", c.Action)
	}
	return nil
}

func (p *follower) survive(c Choice, m *machine) error {
	for _, o := range p.machines {
		isSound := o.state == running || o.state == stopped
		switch {
		case o != m && o.state == running && has(m.voters, Member{PeerURL: o.url()}):
			return errors.New("the plan refuses, since " + o.name + " still answers")
		case isSound && o.cluster == m.cluster && o.revision > m.revision && c.Use == "" &&
			!slices.Contains(p.rejected, m.cluster):
			return errors.New("the disk of " + o.name + " has more writes")
		}
	}
	p.found([]*machine{m}, m.revision+bump)
	return nil
}
