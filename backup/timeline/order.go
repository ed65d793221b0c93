package timeline

import "slices"

// order sorts the lines so that each follows those that it is known to have come after. Only the rest is
// left to the dates of their oldest backups, which pruning and wrong clocks change.
func (h *History) order(byCut []*line) {
	placed := map[*line]bool{}
	var place func(l *line)
	place = func(l *line) {
		if l == nil || placed[l] {
			return
		}
		placed[l] = true
		for _, before := range h.predecessors(l, byCut) {
			place(before)
		}
		h.add(l, byCut)
	}
	byDate := slices.Clone(byCut)
	slices.SortStableFunc(byDate, func(a, b *line) int { return a.began.Compare(b.began) })
	for _, l := range byDate {
		place(l)
	}
}

// predecessors returns the lines that existed when one began; nil for one that is gone.
func (h *History) predecessors(l *line, byCut []*line) (all []*line) {
	t := l.side.Timeline
	i := slices.Index(byCut, l)
	if i > 0 && byCut[i-1].side.Timeline.Cluster == t.Cluster {
		all = append(all, byCut[i-1])
	}
	if l.origin != nil {
		all = append(all, find(byCut, l.origin.After))
	}
	for _, r := range h.restores {
		if r.Cluster == t.Cluster && r.from.Cluster != t.Cluster && t.Cut == 1 {
			all = append(all, find(byCut, r.from))
		}
	}
	return all
}

// add files a line under the live histories or the imports. Imports at which a break began are the earlier
// side of that break, so they are judged and kept as a live history is.
func (h *History) add(l *line, all []*line) {
	breaksFromIt := func(later *line) bool {
		return later.origin != nil && later.origin.Cause != "" && later.origin.After == l.side.Timeline
	}
	if !l.unreadAt.IsZero() {
		h.unreadable = append(h.unreadable, l)
	}
	switch {
	case l.last == nil && (l.mark.Timeline.Cut == 0 || l.mark.Ended != ""):
	case l.hasOnlyImports() && !slices.ContainsFunc(all, breaksFromIt):
		h.imports = append(h.imports, l)
	default:
		h.lines = append(h.lines, l)
	}
}
