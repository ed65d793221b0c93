package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// A Restoration is a restore that is done, or under way.
type Restoration struct {
	// Cluster is the one that the restore makes, and Revision the restore point.
	Cluster  string `json:"cluster_id,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	// Snapshot is set if the restore point is that backup alone.
	Snapshot string `json:"snapshot,omitempty"`
	// Typed has the flags with which a person asked for it, and Resolved the same with an absolute time. Only
	// the master that has made the plan knows them.
	Typed    string `json:"typed,omitempty"`
	Resolved string `json:"resolved,omitempty"`
	// Done is when it ended.
	Done time.Time `json:"done,omitzero"`
}

// isRepeatedWithin is how soon a time such as -1m must be typed again to mean an unfinished restore.
const isRepeatedWithin = time.Hour

// means reports whether the person has named a point with flags that were recorded. A map that steward has
// proposed follows the typed ones.
func means(recorded, flags string) bool {
	return flags != "" && (recorded == flags || strings.HasPrefix(recorded, flags+" --map "))
}

// asksFor reports whether the person's point is that of a restore. A relative time moves on between two runs,
// and names another point once it lies in the restored cluster's own life.
func (s *scene) asksFor(r Restoration, isUnfinished bool) bool {
	limit := r.Done
	if isUnfinished {
		limit = limit.Add(isRepeatedWithin)
	}
	isRetyped := means(r.Typed, s.Point) && (r.Done.IsZero() || s.Time.Before(limit))
	isNamed := (s.Revision > 0 && s.Revision == r.Revision) || (s.Snapshot != "" && s.Snapshot == r.Snapshot)
	return isRetyped || means(r.Resolved, strings.Join(s.PointFlags, " ")) || (isNamed && !s.Mapped)
}

// alreadyRestored returns the restore of the person's point, as long as its cluster runs; nil otherwise.
func (s *scene) alreadyRestored() *Restoration {
	for _, m := range s.masters {
		r := m.Restored
		runs := func(side Side) bool { return side.Quorum && side.ownCluster() == r.Cluster }
		// One that has only joined knows nothing of the file on the master that would plan now.
		isKnown := r != nil && (r.Revision > 0 || m.Host == s.planner().Host)
		if s.Point != "" && isKnown && slices.ContainsFunc(s.sides, runs) && s.asksFor(*r, m.Unfinished.Planned) {
			return r
		}
	}
	return s.restoredWithoutThis()
}

// restoredWithoutThis is for a file that a person names on each master in turn, without a store. A peer has
// restored it, if that runs a newer cluster which has left this master out.
func (s *scene) restoredWithoutThis() *Restoration {
	m := s.masters[0]
	for _, side := range s.sides {
		isLeftOut := m.Disk.Cluster != "" && side.Cluster != m.Disk.Cluster && !has(side.list(), m.Self)
		if s.HasFile && s.Point != "" && !s.store.Configured && side.Quorum && isLeftOut &&
			probe.DataReplaces(side.Revision, m.Disk.Revision) {
			return &Restoration{Cluster: side.Cluster}
		}
	}
	return nil
}

// describe says why the person's point is not restored again. flags ask for that point.
func (r Restoration) describe(flags []string) hint.Text {
	if r.Revision == 0 {
		return hint.F("Another master was restored already. Its data was NOT COMPARED with this file. To restore anew, "+
			"and lose the writes since: {steward restore plan %s}", flags)
	}
	return hint.F("The point was already restored at %s, as revision %d, and is not restored twice. To restore anew, "+
		"and lose the writes since: {steward restore plan %s}", term.Time(r.Done), r.Revision, flags)
}

// restoreNamedPoint restores the point that the person has named.
func (s *scene) restoreNamedPoint() (Choice, bool) {
	if s.Point == "" {
		return Choice{}, false
	}
	if s.NoLock && cmp.Or(s.MapSize, len(s.withoutGone(Voters(s.masters)))) > 1 {
		next := hint.Plain("restore each master by hand: docs/restore/cluster.md#by-hand")
		if s.Mapped {
			next = hint.Plain("give --map one member; afterwards, type steward recover on each of the other new machines")
		}
		return refusal("You have asked for "+s.Point+", but a store without a lock cannot restore several masters.",
			next), true
	}
	c := Choice{
		Order: Order{Action: Rewind, Gone: s.Gone}, On: []string{s.planner().Host},
		Found: "You have asked for " + s.Point + ".", Does: "Restore all masters. The plan shows what that loses.",
	}
	switch {
	case !s.store.Configured && !s.HasFile:
		return refusal(fmt.Sprintf("You have asked for %s, but no store is configured on %s.", s.Point, list(hosts(s.masters))),
			hint.F("type it on a master; or: {steward recover --ssh HOSTS %s}; on a new machine, add --card-file FILE",
				s.PointFlags)), true
	case !s.store.Configured:
		return s.restoreAlone(c), true
	case len(s.Gone) > 0 && !s.Mapped:
		c.Members = s.withoutGone(Voters(s.masters))
	}
	return c, true
}

// restoreAlone restores a file on one master, since the others could take part only through a store. While
// the cluster works, it removes them first: their etcds then end, and cannot form that cluster again.
func (s *scene) restoreAlone(c Choice) Choice {
	m := s.planner()
	others, side := Voters(s.masters), s.sideOf(m.Self)
	works := side != nil && side.Quorum && has(side.Voters, m.Self)
	if works {
		others = slices.Concat(side.list(), s.remembered())
	}
	names := slices.Compact(labels(slices.DeleteFunc(slices.Clone(others), m.Self.is)))
	c.Gone = slices.Compact(slices.Sorted(slices.Values(slices.Concat(names, s.Gone, s.Wiped))))
	if len(names) > 0 {
		c.Does = "Restore " + m.Host + ". The other masters join afterwards. The plan shows what that loses."
	}
	if !works || len(names) == 0 || s.Mapped {
		return c
	}
	c.Removes = names
	c.Does = fmt.Sprintf("Remove %s from the cluster, and restore %s. They join again afterwards. The plan shows "+
		"what that loses.", list(names), m.Host)
	return s.askForLogin(c)
}

// isAskedFor reports whether the person's point is that of an open restore.
func (s *scene) isAskedFor(p *Plan) bool {
	isTyped := func(recorded string) bool {
		return means(recorded, s.Point) || means(recorded, strings.Join(s.PointFlags, " "))
	}
	return slices.ContainsFunc(p.Points, isTyped) ||
		s.asksFor(Restoration{Revision: p.Revision, Snapshot: p.Snapshot}, true)
}

// refuseOtherPoint keeps an open restore from taking the place of the person's point. Only the master that
// has made the plan can compare a time, a file or a map. A script types the same point on every master, so
// the others join a plan that is recent.
func (s *scene) refuseOtherPoint(taking []Master) (Choice, bool) {
	p := taking[max(0, slices.IndexFunc(taking, func(m Master) bool { return m.Plan.Leads }))].Plan
	isComparable := (p.Leads && !p.Late) || s.Revision > 0 || (s.Snapshot != "" && p.Snapshot != "")
	isLikely := p.IsRecent || p.Late || strings.HasPrefix(s.Point, "--map")
	if s.Point == "" || s.isAskedFor(p) || (!isComparable && isLikely) {
		return Choice{}, false
	}
	found := fmt.Sprintf("You have asked for %s, but a restore of revision %d is unfinished.", s.Point, p.Revision)
	next := hint.F("to finish that one: {steward recover --to-revision %d}", p.Revision)
	if !isComparable {
		found += " Only " + p.By + " can tell whether that is the same point."
	}
	if !p.Late { // otherwise the other masters have finished it
		next = hint.F("%s; to give it up, on %s: %s, then type this command again", next, list(p.Begun),
			hint.F("{steward restore rollback}").Elsewhere())
	}
	return refusal(found, next), true
}

// askAgain returns the question for a restore that was given up, if etcd has taken writes since. The person
// has agreed to the loss that they were shown, and not to that of these writes.
func (s *scene) askAgain(taking []Master) (Choice, bool) {
	// Only the master that has made the plan knows what was confirmed.
	m := taking[max(0, slices.IndexFunc(taking, func(m Master) bool { return m.Plan.Leads }))]
	p := m.Plan
	isRepeated := s.Point != "" && s.isAskedFor(p) && s.Time.Before(p.Made.Add(isRepeatedWithin))
	writes := s.writesSince(m)
	if !p.Dormant || writes <= 0 || isRepeated || s.Reconfirmed {
		return Choice{}, false
	}
	since := "it was confirmed"
	if p.Confirmed == 0 {
		since = "its restore point"
	}
	counted := term.Counted(int(writes), "write", "writes")
	rollback := hint.F("{steward restore rollback}")
	if len(p.Begun) > 1 || !p.Leads || len(s.masters) > 1 {
		rollback = hint.F("on %s: %s", list(p.Begun), rollback.Elsewhere())
	}
	return Choice{
		Order: Order{Action: AskPlan, Plan: p.ID},
		Found: fmt.Sprintf("A plan that was made on %s is unfinished: %s. It has stopped nothing, and etcd has taken "+
			"%s since %s.", p.By, p.Title, counted, since),
		Loses: "To continue it discards those writes. A rollback keeps them, and ends the plan.",
		Next: hint.F("to keep the writes: %s; to discard them: {steward recover --to-revision %d --yes}",
			rollback, p.Revision),
	}, true
}

// writesSince counts the revisions that are newer than what the person has seen.
func (s *scene) writesSince(m Master) (n int64) {
	// Without a quorum, a revision also grows while etcd applies its log, which the restore point has.
	known := max(m.Plan.Confirmed, m.Plan.Revision)
	if m.Plan.Leads {
		n = m.Disk.Revision - known
	}
	for _, side := range s.sides {
		n = max(n, side.Revision-known)
		if side.Quorum && m.Plan.Confirmed > 0 {
			n = max(n, side.Revision-m.Plan.Confirmed)
		}
	}
	return n
}

// addV2KeysToLoss adds them to the loss of a restore.
func (s *scene) addV2KeysToLoss(c Choice) Choice {
	onDisk := slices.ContainsFunc(s.masters, func(m Master) bool { return m.Disk.V2Keys })
	served := slices.ContainsFunc(s.sides, func(side Side) bool { return side.V2Keys })
	if c.Action.Weight() == Restore.Weight() && (onDisk || served) {
		c.LosesV2Keys = true
		c.Loses = sentences("ALL KEYS OF THE v2 API are lost, since no restore carries them.", c.Loses)
	}
	return c
}

func sentences(first, second string) string {
	if second == "" {
		return first
	}
	return first + " " + second
}
