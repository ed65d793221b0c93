package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Yield returns ErrStray (fail.Unsafe) if a cluster must leave the repository to another history: one that
// was recorded within grace, and can be running elsewhere. cause is why the cluster contradicts the
// established history, if it does. Yield tells the other masters.
func (h *History) Yield(ctx context.Context, c Cluster, cause string, grace time.Duration) error {
	if h.main == nil || h.expects(c) {
		return nil
	}
	var live *line
	switch {
	case h.Replaced(c) != "" && h.successorMayRun(c, grace):
		live = h.main
		cause = cmp.Or(cause, h.Replaced(c))
	case cause != "":
		live = h.rivalOf(c, grace)
	}
	if live == nil {
		return nil
	}
	// The refusal matters more than the notes.
	_ = h.noteSplit(ctx, c, live)
	_ = putNote(ctx, h.repo, strayKey, strayKind,
		strayNote{Cluster: c.ID, Revision: c.Revision, Cause: cause, Host: c.Host, At: h.now.UTC()})
	sign := "timeline " + live.side.Timeline.String() + " is in use"
	if !live.mark.Time.IsZero() {
		sign = fmt.Sprintf("%s recorded timeline %s %s ago", live.mark.Host, live.side.Timeline,
			term.Age(max(h.now.Sub(live.mark.Time), 0)))
	}
	return fail.Refused(fmt.Errorf("%w: %s, and %s", ErrStray, cause, sign),
		hint.F("if that cluster still runs, follow the advice on one of its masters: %s; if this etcd replaces it: {steward backup create --adopt}",
			hint.F("{steward health}").Elsewhere()))
}

// successorMayRun reports whether the cluster that has replaced this one was not given up. A person who does
// that starts the old data on its machines.
func (h *History) successorMayRun(c Cluster, grace time.Duration) bool {
	members := h.main.lastMembers()
	returned := shared(c.Answering, members)
	sameHost := h.main.mark.Host == c.Host && (returned > 0 || len(c.Members) == 1)
	if sameHost || returned > 0 && 2*returned >= len(members) {
		return false
	}
	// Once both were seen to run, its silence decides nothing.
	wasStray := h.stray != nil && h.stray.Cluster == c.ID && h.stray.At.After(h.main.began)
	answers := slices.Contains(c.Beside, h.main.side.Timeline.Cluster)
	return wasStray || answers || h.now.Sub(h.main.recordedAt()) <= grace
}

// rivalOf returns the line whose cluster may be running beside this one; nil if there is none.
func (h *History) rivalOf(c Cluster, grace time.Duration) *line {
	own := h.newestOf(c.ID)
	live := h.main
	isRecent := func(t time.Time) bool { return h.now.Sub(t) <= grace }
	switch {
	case own == nil:
	case own.standing == undecided && c.lacksQuorumOf(own):
		if isRecent(own.recordedAt()) || own.last != nil && isRecent(own.side.Time) {
			return own
		}
	case own.last == nil && own.contradictedBy(c) != "":
		live = own // the established cluster may just have returned, and has no snapshot yet
	}
	// Two etcds with default settings even have the same member. Only their hosts tell them apart.
	twin := len(c.Members) == 1 && live.mark.Host != c.Host && h.main.last.Source.Host != c.Host
	if !twin && !c.lacksMemberOf(h.main) || !isRecent(live.recordedAt()) || live.beyondGap {
		return nil
	}
	return live
}

// recordedAt returns the last sign of a recorder at work; zero if the line has none, or has ended.
func (l *line) recordedAt() time.Time {
	if l.mark.Ended != "" {
		return time.Time{}
	}
	return cmp.Or(l.mark.Time, l.members.newest().At) // a recorder's first mark has no time
}

// Replaced returns why a cluster's history is no longer the default, although it has no break; "" unless a
// restored or accepted cluster has taken its place.
func (h *History) Replaced(c Cluster) string {
	if h.Judge(c).Relation != RelationReplaced || h.expects(c) {
		return ""
	}
	return fmt.Sprintf("cluster %s was replaced by cluster %s", c.ID, h.main.side.Timeline.Cluster)
}

// SplitOff returns why a cluster may be a minority of the one that its timeline follows; "" if it is not.
func (h *History) SplitOff(c Cluster) string {
	own := h.newestOf(c.ID)
	if own == nil || !c.lacksQuorumOf(own) {
		return ""
	}
	return "the cluster lacks most of the members " + namesOf(own.lastMembers())
}

// lacksMemberOf reports whether a line's cluster could run beside this one.
func (c Cluster) lacksMemberOf(l *line) bool {
	return len(c.Members) > 0 && shared(c.Members, l.lastMembers()) < len(l.lastMembers())
}

// lacksQuorumOf reports whether this cluster is a part of a line's, which could go on without it.
func (c Cluster) lacksQuorumOf(l *line) bool {
	n := shared(c.Members, l.lastMembers())
	return n > 0 && 2*n < len(l.lastMembers())
}
