package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/backup/timeline"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// firstRevision is that of a cluster that never had a key.
const firstRevision = 1

// A rival is a history that only a person may give up. At most one of its fields is set; with none, it is
// the store's.
type rival struct {
	side   *Side
	master *Master
}

func (s *scene) describe(r rival) History {
	switch {
	case r.side != nil:
		what := "what runs on "
		isReplaced := func(old Side) bool { return probe.DataReplaces(r.side.Revision, old.Revision) }
		if slices.ContainsFunc(s.sides, isReplaced) {
			what = "the restored cluster on "
		}
		return History{Use: labels(r.side.Members)[0], Text: what + r.side.Describe()}
	case r.master != nil:
		d := r.master.Disk
		text := d.Dir + " on " + r.master.Host
		if d.State == Damaged {
			text = "what can be saved of the damaged " + text
		} else if d.Revision > 0 {
			text += fmt.Sprintf(", at revision %d", d.Revision)
		}
		return History{Use: r.master.Self.Label(), Text: text}
	}
	return History{Use: UseStore, Text: "the store, " + s.store.Describe()}
}

// Describe names the members, and says how far they are.
func (side Side) Describe() string {
	state := ""
	if !side.Quorum {
		state = ", without a quorum"
	}
	if side.Revision == 0 { // it does not say without a password
		return list(labels(side.Members)) + state
	}
	return fmt.Sprintf("%s%s, at revision %d", list(labels(side.Members)), state, side.Revision)
}

// Describe says how far a store with backups goes.
func (s Store) Describe() string {
	if s.AsOf.IsZero() {
		return fmt.Sprintf("at revision %d", s.Revision)
	}
	return fmt.Sprintf("at revision %d, as of %s", s.Revision, term.Time(s.AsOf))
}

// isChosen reports whether the person has named a history.
func (s *scene) isChosen(r rival) bool {
	switch {
	case r.side != nil:
		return slices.Contains(labels(r.side.Members), s.Use)
	case r.master != nil:
		return s.Use == UseSurvivor || s.Use == r.master.Self.Label()
	}
	return s.Use == UseStore
}

// settle returns the only history, or the one that the person has chosen. Otherwise it returns the question.
func (s *scene) settle(rivals []rival, found string) (rival, *Choice) {
	chosen := slices.DeleteFunc(slices.Clone(rivals), func(r rival) bool { return !s.isChosen(r) })
	// "survivor" is the best disk of one cluster, and does not choose among several.
	isOfOther := func(r rival) bool {
		return s.Use == UseSurvivor && r.master.Disk.Cluster != chosen[0].master.Disk.Cluster
	}
	switch {
	case len(rivals) == 1:
		return rivals[0], nil
	case len(chosen) > 0 && !slices.ContainsFunc(chosen, isOfOther):
		return chosen[0], nil
	}
	return rival{}, new(s.ask(rivals, found))
}

func (s *scene) ask(rivals []rival, found string) Choice {
	c := Choice{
		Order: Order{Action: AskHistory}, Found: found,
		Loses: "Histories are never merged. The others stay in the store, or in renamed directories.",
	}
	for _, r := range rivals {
		c.Histories = append(c.Histories, s.describe(r))
		if m := r.master; m != nil && s.hasQuorum() && m.Disk.SurplusStatus.IsUnread() {
			c.Found += " " + m.Disk.describeUncompared()
			c.Patience = electionTime
		}
	}
	return c
}

// recommending names the commonest accident: a single member has started without its data.
func (s *scene) recommending(ask Choice, rivals []rival) Choice {
	if len(rivals) != 2 || rivals[0].side == nil || rivals[1] != (rival{}) {
		return ask
	}
	side := *rivals[0].side
	m := s.masterOf(side.Members[0])
	current, isAccident := s.store.Clusters.Of(s.store.Cluster), true
	switch {
	case m != nil && m.Disk.Founded.After(s.store.AsOf.Add(-Recently)) && m.Disk.Founded.After(current.Since):
		ask.Found = fmt.Sprintf("etcd on %s started empty at %s. The store has the data from before.", m.Host,
			term.Time(m.Disk.Founded))
	case side.Revision == firstRevision:
		ask.Found = "The cluster that runs has never had a key. The store has the data from before."
	case current.ID != "" && s.store.Clusters.Judge(side.data()).Successor == current.ID:
		ask.Found = "The cluster that runs was replaced, and has returned. The store has the writes since."
	default:
		isAccident = false
	}
	if s.store.Recording && len(slices.DeleteFunc(slices.Clone(s.store.Members), side.Has)) > 0 {
		ask.Found += " Other masters have stored changes a moment ago. If their cluster still works, open the " +
			"network, and choose nothing."
	} else if isAccident {
		store := ask.Histories[1]
		store.Recommended = true
		ask.Histories = []History{store, ask.Histories[0]}
	}
	return ask
}

// claims returns the sides that could be the cluster.
func (s *scene) claims() []rival {
	var all, withKeys []rival
	for i := range s.sides {
		side := &s.sides[i]
		if !side.Quorum || side.Outvoted {
			continue
		}
		all = append(all, rival{side: side})
		if side.Revision > firstRevision {
			withKeys = append(withKeys, rival{side: side})
		}
	}
	switch {
	case len(withKeys) > 0:
		return withKeys
	case len(all) > 0:
		return all[:1]
	}
	// Masters have seen the same members differently.
	return []rival{{side: &s.sides[slices.IndexFunc(s.sides, func(side Side) bool { return side.Quorum })]}}
}

// rivalsOf adds to the running sides what they may have lost: other members' data, and the store's. One
// question then has all that an answer gives up.
func (s *scene) rivalsOf(claims []rival) []rival {
	all := slices.Clone(claims)
	isKept := func(is func(kept Side) bool) bool {
		return slices.ContainsFunc(claims, func(c rival) bool { return is(*c.side) })
	}
	for i, side := range s.sides {
		if !side.Quorum && !isKept(func(kept Side) bool { return s.whySideGivesWay(side, kept) != "" }) {
			all = append(all, rival{side: &s.sides[i]})
		}
	}
	for _, m := range byProgress(s.masters) {
		givesWay := func(kept Side) bool {
			mayStart := m.Disk.belongs(kept) && m.Disk.Revision <= kept.Revision
			return mayStart || s.whyGivesWay(m, kept) != ""
		}
		isRead := m.Disk.State != NotChecked && s.sideOf(m.Self) == nil
		if isRead && !isKept(givesWay) {
			all = append(all, rival{master: &m})
		}
	}
	isEmpty := claims[0].side.Revision == firstRevision && s.store.Revision > firstRevision
	isLacking := !isKept(func(kept Side) bool {
		return !s.isBroken(kept) && (len(claims) == 1 || !s.isForeignToStore(kept))
	})
	if isEmpty || isLacking {
		all = append(all, rival{})
	}
	return all
}

// isReplaced reports whether a disk may be passed over without a question, while no cluster works.
func (s *scene) isReplaced(d Disk) bool {
	if s.store.Configured {
		return s.store.Clusters.Judge(d.data()).Relation == timeline.RelationReplaced
	}
	isNewer := func(m Master) bool { return probe.DataReplaces(m.Disk.Revision, d.Revision) }
	runsNewer := func(side Side) bool { return probe.DataReplaces(side.Revision, d.Revision) }
	return slices.ContainsFunc(s.masters, isNewer) || slices.ContainsFunc(s.sides, runsNewer)
}

func (d Disk) data() timeline.ClusterData {
	return timeline.ClusterData{
		Cluster: d.Cluster, Revision: d.Revision, Founded: d.Founded, Written: d.Written,
	}
}

func (side Side) data() timeline.ClusterData {
	return timeline.ClusterData{Cluster: side.Cluster, Revision: side.Revision}
}

// differs reports whether members with the ID of a side's cluster are known to have other data.
func (s *scene) differs(side Side) bool {
	return slices.ContainsFunc(s.sides, func(other Side) bool {
		return other.Cluster == side.Cluster && !has(other.Members, side.Members[0])
	})
}

// isBroken reports whether a side contradicts the store. After a restore, new machines see that until the
// master that planned it has joined the roster.
func (s *scene) isBroken(side Side) bool {
	return (s.store.Break || side.IsBreak) && !s.isJustRestored()
}

func (s *scene) isJustRestored() bool {
	return slices.ContainsFunc(s.masters, func(m Master) bool { return m.JustRestored != "" })
}

// isForeignToStore reports whether the backups are of another cluster than a side. No daemon calls that a
// break while the cluster of the backups may still be running.
func (s *scene) isForeignToStore(side Side) bool {
	return s.store.Cluster != "" && side.ownCluster() != s.store.Cluster
}

// mayPrecede reports whether a disk can be an earlier state of the best one. Members that began anew get the
// cluster's ID again, and would mix their data into its history.
func (s *scene) mayPrecede(d, best Disk) bool {
	if d.Member == best.Member || len(best.Voters) == 0 {
		return true
	}
	standing := probe.DiskAgainstStore(d.Reach, s.store.Revision, probe.ContentNotCompared)
	isSuspect := s.store.Break || !has(d.Voters, Member{ID: best.Member})
	return has(best.Voters, Member{ID: d.Member}) && (standing != probe.DiskBehind || !isSuspect)
}

// doubted returns the masters of a side that have a sign of other data.
func (s *scene) doubted(side Side) []Master {
	return s.where(func(m Master) bool { return m.Doubt != nil && side.Has(m.Self) })
}

// accept notes a person's choice of a doubted cluster, so that no later run asks again.
func (s *scene) accept(side Side) (Choice, bool) {
	var on []string
	for _, m := range s.doubted(side) {
		if (s.isChosen(rival{side: &side}) || s.isGivenUp(m.Self)) && !s.tried(Accept, m.Host) {
			on = append(on, m.Host)
		}
	}
	return Choice{
		Order: Order{Action: Accept}, On: on, Found: "You have chosen the cluster that began empty.",
		Does: "Accept it for good. The earlier data stays where it is.",
	}, len(on) > 0
}

// refuseDoubted names the other data, and both ways on.
func (s *scene) refuseDoubted(doubted []Master) Choice {
	m := doubted[0]
	found := fmt.Sprintf("The cluster works, but it began empty at %s, in place of other data.%s",
		term.Time(m.Disk.Founded), s.describeUnread())
	next := DoubtAdvice(*m.Doubt, m.Self.Label())
	if s.store.isUnread() {
		next = hint.F("first the store: %s; %s", s.store.repair(), next)
	}
	causes := s.doubts()
	for i := range causes {
		if causes[i].Host == m.Host {
			causes[i].Remedy = nil // Next has it, with the flags of this run
		}
	}
	return refusal(found, next).because(causes)
}

// doubts returns the signs of other data on all masters.
func (s *scene) doubts() (all []host.Cause) {
	for _, m := range s.masters {
		all = appendCause(all, m, m.Doubt)
	}
	return all
}

func acceptAdvice(member string) hint.Text {
	return hint.F("to accept the running cluster for good: {steward recover --use %s}", member)
}

// DoubtAdvice returns how the other data comes back, and how a member's running cluster is accepted instead.
func DoubtAdvice(doubt host.Cause, member string) hint.Text {
	steps := slices.Clone(doubt.Remedy)
	return hint.Join("; ", append(steps, acceptAdvice(member))...)
}

// refuseWithoutBackup names whatever shows that there is data after all.
func (s *scene) refuseWithoutBackup(found string) Choice {
	const withFile = "with a snapshot file: {steward recover --from-file FILE}"
	c := refusal(found+" There is no backup either.",
		hint.F(withFile+"; with another disk: {steward restore survivor --from DIR}"))
	if s.store.Incomplete != "" {
		c = refusal(found+" The store shows no backup, but "+s.store.Incomplete+".",
			hint.F("%s; "+withFile, s.store.repair()))
	}
	if len(s.Wiped) > 0 {
		c.Next = hint.F("%s; if the data on one of %s is only damaged, type this there", c.Next, list(s.Wiped))
	}
	return c.because(s.doubts())
}
