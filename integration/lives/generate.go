package lives

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// A Range says which lives a site can play.
type Range struct {
	// Days lets time pass, and etcd hold hundreds of keys.
	Days bool
	// Races hurries some events.
	Races bool
	// Versions varies etcd.
	Versions bool
}

// A theme is a group of events. A "|" separates those that are equally likely. Each life leaves out many
// themes. With all of them, one alarm would hide most other faults.
type theme struct {
	share  float64 // of the lives that have it
	weight int
	events string
	sequel string // follows some events later
}

var routine = []theme{
	{1, 1, "update|update 1|update 5|delete|delete 3", ""},
	{1, 1, "check|mend", ""},
	{0.6, 2, "stop|stop|stop|kill|stop 1|kill 2", "start"},
	{0.7, 2, "backup", ""},
	{0.4, 3, "lease", "revoke"},
	{0.3, 2, "user", "user|drop-user"},
	{0.5, 2, "compact-etcd|compact-etcd 1|compact-etcd 3", ""},
	{0.2, 1, "restart-etcd", ""},
	{0.2, 1, "lose-state 1|lose-state|lose-key 1", "start"},
	{0.2, 2, "outage", "outage-ends"},
	{0.4, 2, "prune 2|compact|copy|verify", ""},
	{0.1, 1, "rekey", "move"},
	{0.2, 2, "save", "import"},
}

var replacements = []theme{
	{0.3, 2, "restore|restore 2|restore elsewhere|restore elsewhere 1|restore unused 1", ""},
	{0.3, 3, "restore|restore 1|restore elsewhere 2", "give-up"},
	{0.2, 2, "save", "etcdutl|etcdutl bump|etcdutl token"},
	{0.4, 5, "image", "rollback"},
	{0.2, 1, "wipe|wipe|lose-page", ""},
}

var mishaps = []theme{
	{0.2, 1, "adopt", ""},
	{0.2, 2, "lose any|damage any|lose manifest|damage snapshot|lose segment|damage segment", ""},
	{0.1, 1, "lose-store", "remount|check"},
}

var longThemes = []theme{
	{0.6, 3, "hours 2|hours 7|hours 30|hours 100|hours 200", "prune 2|prune 2|prune 4"},
	{0.1, 1, "hours 800", "prune 2"},
	{0.1, 1, "put 300", ""},
}

const (
	mostThemes = 12
	writes     = "put 1|put 1|put 2|put 3|put 6||"
)

type generator struct {
	*rand.Rand
	Range
	// A narrow life has only four themes, two of which replace etcd's data. They thus meet in many orders.
	narrow bool
	life   Life
}

// Generate returns the life of a seed.
func Generate(seed uint64, r Range) Life {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), Range: r, narrow: seed%2 == 1}
	urn := g.drawThemes()
	g.add("three|unpinned|||")
	if r.Versions {
		g.add("version 5|version 7|")
	}
	g.add("put 1|put 3|put 8")
	if seed%10 == 0 { // the only backups come from a job that imports files
		g.add("save", "import")
	} else {
		g.add("start|start|start|backup")
	}
	absences := []float64{0, 0.3, 0.7}[g.IntN(3)]
	var sequels []string
	for left := 4 + g.IntN(mostThemes); left > 0 || len(sequels) > 0; left-- {
		t, i := urn[g.IntN(len(urn))], g.IntN(len(sequels)+2)
		if i < len(sequels) {
			t = theme{events: sequels[i]}
			sequels = slices.Delete(sequels, i, i+1)
		} else if left <= 0 {
			continue
		}
		if t.sequel != "" {
			sequels = append(sequels, t.sequel)
		}
		if g.Float64() < absences {
			g.addUnseen(t.events)
		} else {
			g.add(t.events, writes)
		}
	}
	if g.Days {
		g.add("sweep", "hours 100|", "backup|", "prune 2|")
	}
	g.add("check", "mend")
	return g.life
}

// addUnseen lets an event happen while no daemon runs, amid the work of an ordinary day.
func (g *generator) addUnseen(events string) {
	g.add("stop|stop|kill", writes, "backup|||", events)
	if g.narrow { // two histories are hardest to tell apart near the revision at which the first has ended
		g.add("regrow|regrow 1|regrow 1|regrow 2|put 3", "compact-etcd|compact-etcd|compact-etcd 1|")
	} else {
		g.add(writes, "compact-etcd|compact-etcd 1||||")
	}
	g.add("start", writes, "check||")
}

// drawThemes returns the themes of one life, each as often as its weight says.
func (g *generator) drawThemes() (urn []theme) {
	all := slices.Concat(routine, replacements, mishaps)
	if g.Days {
		all = append(all, longThemes...)
	}
	if g.narrow {
		for _, from := range [][]theme{replacements, replacements, all, all} {
			urn = append(urn, from[g.IntN(len(from))])
		}
		return urn
	}
	for _, t := range all {
		if g.Float64() < t.share {
			urn = append(urn, slices.Repeat([]theme{t}, t.weight)...)
		}
	}
	return urn
}

// add appends one choice of each list, unless that is empty.
func (g *generator) add(lists ...string) {
	for _, list := range lists {
		choices := strings.Split(list, "|")
		e, _ := parseEvent(choices[g.IntN(len(choices))])
		e.Hurried = g.IntN(6) == 0 && g.Races
		if objectKinds[e.Word] != nil {
			e.N = g.IntN(100)
		}
		if e.Verb != "" {
			g.life = append(g.life, e)
		}
	}
}
