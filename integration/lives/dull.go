package lives

import "slices"

// Dull returns 90 days in which nothing happens that needs a person.
func Dull() (Life, error) {
	const (
		work  = "update; update 1; update 2; compact-etcd;"
		daily = work + "hours 12;" + work + "hours 12; upkeep;"
	)
	unusual := map[int]string{
		5:  work + "stop;" + work + work + "hours 10; start;",
		20: "kill; restart-etcd; start;",
		33: "outage;" + work + "outage-ends;",
		41: work + "kill; halt-etcd; hours 1; restart-etcd;" + work + work + "start;",
	}
	text := "put 5; start;"
	for i := range 90 {
		text += unusual[i] + daily
	}
	return Parse(text + "expect green; expect live data; expect no growth")
}

// upkeep does the daily jobs of a daemon with the default settings.
func (p *player) upkeep(Event) {
	for _, job := range [][]string{{"backup", "verify", "--last", "4"}, {"backup", "prune", "--yes"}} {
		p.typeCommand(job...)
		if p.last.Exit != 0 {
			p.violated(Quiet, "%v fails after %d days: %s", job, len(p.sizes), p.last.Said)
		}
	}
	p.sizes = append(p.sizes, len(p.site.Objects()))
}

// hasGrown compares the store with its largest size up to a month ago. A monthly backup may have joined it,
// with its manifest and the record of its verification.
func (p *player) hasGrown() bool {
	const month, monthly = 30, 3
	days := len(p.sizes)
	return days <= month || p.sizes[days-1] > slices.Max(p.sizes[:days-month])+monthly
}
