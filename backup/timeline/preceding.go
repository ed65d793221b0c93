package timeline

import "etcd-steward/backup/repo/object"

// Preceding returns the timeline of the established history that was backed up last before t began, and
// whether there is one.
func (h *History) Preceding(t object.Timeline) (earlier object.Timeline, found bool) {
	for _, l := range h.lines {
		if l.side.Timeline == t {
			return earlier, found
		}
		if l.standing == established && l.last != nil {
			earlier, found = l.side.Timeline, true
		}
	}
	return object.Timeline{}, false
}
