package lives

import "math/rand/v2"

// dataIncidents are lists of choices, as generator.add takes them.
var dataIncidents = [][]string{
	{"stop||", "diverge fewer|diverge fewer 2", "lead|", "start|", "backups|corrupt|corrupt 3"},
	{"stop||", "diverge more|diverge more 2", "lead|", "start|", "backups|corrupt 1|corrupt 2"},
	{"wipe-one|wipe-one 2"},
	{"wipe-most"},
	{"force|force 2|force 3", "backups|"},
	{"stop|", "leave-out"},
	{"leave-out most"},
	{"remove|remove 2"},
	{"reboot", "heal", "lose-sight"},
}

// GenerateNetwork returns a life in which masters fail one by one. Consecutive seeds take the faults and the
// incidents in turn, so that a few dozen lives have them all.
func GenerateNetwork(seed uint64, r Range) Life {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	g.add("network", "three|three|three|five")
	if r.Versions {
		g.add("version 5|version 7|")
	}
	g.add("put 3|put 8", "start", writes)
	fault := string(Faults[seed%uint64(len(Faults))])
	g.add(fault+"|"+fault+"|"+fault+" 2", "cut masters|pause etcd|cut store||", "backups||", "heal")
	g.add("update|delete|lease|compact-etcd 1|backup|", "mend|")
	g.add(dataIncidents[seed%uint64(len(dataIncidents))]...)
	g.add("heal", "mend")
	return g.life
}
