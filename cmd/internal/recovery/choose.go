package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// How long things take that need no help.
const (
	electionTime = 15 * time.Second
	restartTime  = time.Minute
	settlingTime = 2 * time.Minute // for the daemons to notice a repair
	joiningTime  = 5 * time.Minute
)

var (
	recoverThere = hint.F("{steward recover}").Elsewhere()
	doctorThere  = hint.F("{steward doctor}").Elsewhere()
	removeCause  = hint.Plain("remove the cause, and type this command again")
	giveAddress  = hint.Plain("give etcd this machine's address in its client and peer URLs, and type this command again")
	stopFirst    = hint.Plain("to have its data checked, stop etcd, and type this command again")
)

// Choose returns the next step, given the masters that this run reaches. There must be at least one.
//
// Whatever they say, it keeps to these rules:
//   - etcd starts only on a directory that is sound, and of the cluster that the others or the store have.
//   - A master that does not answer keeps its vote and its data until a person says otherwise.
//   - A member is replaced only on evidence about its data. A failed start is none.
//   - No write is given up unless it was compared, or a person has accepted that.
//   - A fact that could not be read never leads to a step that loses more, and a success names it.
//   - The cluster is whole only with each of the [proofs].
func Choose(masters []Master, w Wishes) Choice {
	s := newScene(masters, w)
	if c, applies := s.adviseOnK0s(); applies { // steward takes no step there, so none is checked
		return c
	}
	done := s.alreadyRestored()
	if done != nil { // what follows is that of a run without a point
		s.Point, s.Move, s.PointFlags, s.isPointRestored = "", Move{}, nil, true
	}
	s.readMove()
	c := s.propose()
	for _, check := range checks {
		c = check(s, c)
	}
	c.IsSuccession = s.Move != Move{}
	if done != nil {
		c.Restored = done.describe(w.PointFlags)
	}
	return c
}

// rules are tried in this order, and the first that applies proposes the step. The last always applies.
var rules = []func(*scene) (c Choice, applies bool){
	(*scene).applyCard,              // an empty machine does not know its store
	(*scene).continuePlan,           // a plan is unfinished
	(*scene).renewCertificates,      // certificates have expired
	(*scene).askForMap,              // only the store is left, and the machines are new
	(*scene).enrollRestoringMachine, // a new machine has restored, and the others do not trust it yet
	(*scene).replaceDeadMaster,      // a new machine comes to a cluster that goes on
	(*scene).restoreNamedPoint,      // the person has asked for a restore
	(*scene).restoreNodeKit,         // a master lacks its settings and certificates
	(*scene).diagnose,
}

// checks are passed by every proposal, in this order. Each returns it, adds to it, or puts a refusal or a
// question in its place.
var checks = []func(*scene, Choice) Choice{
	(*scene).refuseIfUnread,
	(*scene).stopOldMembers,
	(*scene).askIfUncompared,
	(*scene).refuseIfNotPermitted,
	(*scene).clearPackagedEtcd,
	(*scene).addV2KeysToLoss,
	(*scene).addFormerVoters,
}

func (s *scene) propose() (c Choice) {
	for _, rule := range rules {
		var applies bool
		if c, applies = rule(s); applies {
			break
		}
	}
	return c
}

// diagnose finds the step from the state of the members and their data.
func (s *scene) diagnose() (Choice, bool) {
	if s.hasQuorum() {
		return s.refuseIfHindered(s.repairWithQuorum()), true
	}
	return s.refuseIfHindered(s.regainQuorum()), true
}

// A scene is what all masters of a run know together.
type scene struct {
	Wishes
	masters []Master
	sides   []Side
	store   Store
	// kept is the side that goes on, once that is settled.
	kept *Side
	// isPointRestored reports that the person has named a point, and that its cluster runs.
	isPointRestored bool
}

func newScene(masters []Master, w Wishes) *scene {
	masters = separated(masters)
	s := &scene{Wishes: w, masters: masters}
	// A master that has seen members differ knows more than one that has not compared them.
	byKnowledge := slices.Clone(masters)
	slices.SortStableFunc(byKnowledge, func(a, b Master) int { return membersSeen(b) - membersSeen(a) })
	best := -1
	for _, m := range byKnowledge {
		for _, side := range m.Sides {
			s.place(side, m)
		}
		if m.Store.rank() > best {
			s.store, best = m.Store, m.Store.rank()
		}
	}
	// Masters read the store at different moments, and may trust different keys.
	s.store.Break = slices.ContainsFunc(masters, func(m Master) bool { return m.Store.Break })
	return s
}

// Known returns the sides and the store, as several masters know them together.
func Known(masters []Master) ([]Side, Store) {
	s := newScene(masters, Wishes{})
	return s.sides, s.store
}

func membersSeen(m Master) (n int) {
	for _, side := range m.Sides {
		n += 100 + len(side.Members)
	}
	return n
}

// rank prefers the facts of a master that can read the store.
func (s Store) rank() int {
	switch {
	case len(s.Clusters) > 0:
		return 4
	case s.Revision > 0:
		return 3
	case s.isUnread():
		return 1
	case s.Configured:
		return 2
	}
	return 0
}

// sideOf returns nil for a member that does not answer.
func (s *scene) sideOf(m Member) *Side {
	i := slices.IndexFunc(s.sides, func(side Side) bool { return has(side.Members, m) })
	if i < 0 {
		return nil
	}
	return &s.sides[i]
}

// masterOf returns nil for a member whose machine this run does not reach.
func (s *scene) masterOf(m Member) *Master {
	i := slices.IndexFunc(s.masters, func(master Master) bool { return master.Self.is(m) })
	if i < 0 {
		return nil
	}
	return &s.masters[i]
}

// named returns the master of a host in a choice.
func (s *scene) named(host string) *Master {
	return &s.masters[slices.IndexFunc(s.masters, func(m Master) bool { return m.Host == host })]
}

func (s *scene) where(is func(Master) bool) []Master {
	return slices.DeleteFunc(slices.Clone(s.masters), func(m Master) bool { return !is(m) })
}

func hosts(masters []Master) (all []string) {
	for _, m := range masters {
		all = append(all, m.Host)
	}
	return all
}

func list(names []string) string { return strings.Join(names, ", ") }

// refuseIfNotPermitted turns a step into advice if steward does not control its machine, or if that is to be
// left out.
func (s *scene) refuseIfNotPermitted(c Choice) Choice {
	for _, m := range s.masters {
		isOn := slices.Contains(c.On, m.Host)
		isOfAll := len(c.On) == 0 && c.Action != Nothing
		switch {
		case m.Foreign != "" && isOn && c.Action == Rewind: // the distribution's steps take its place
			return refusal(fmt.Sprintf("%s steward does not change %s: %s.", c.Found, m.Host, m.Foreign),
				hint.F("on %s: {steward restore plan %s}", m.Host, s.PointFlags))
		case m.Foreign != "" && isOn && c.Action == Finish && m.Unfinished.DaemonDown:
			return refusal("etcd works on "+m.Host+", but stewardd does not run there.",
				hint.F("on %s: {steward setup --join}", m.Host))
		case m.Foreign != "" && (isOn || isOfAll):
			return leaveForeign(m, c.Found)
		case isOn && c.Action != Stop && s.isGone(m.Self) && (!s.Mapped || !m.Blank):
			return refusal("You have said that "+m.Self.Label()+" is gone, and this is its machine.",
				hint.Plain("type the command on a master that stays"))
		}
	}
	return c
}

// leaveForeign refuses a machine that steward must not change. If a mistake in its settings is the reason,
// the correction is the way on.
func leaveForeign(m Master, found string) Choice {
	causes := ranked(ownCauses([]Master{m}))
	if len(causes) > 0 && causes[0].BarsChanges {
		return refusal("The settings of etcd on "+m.Host+" must be corrected first.", removeCause).because(causes)
	}
	if len(m.Findings) > 0 { // the disk of such a machine may not have been read
		found = "health finds: " + m.Findings[0].Text + "."
	}
	return refusal(fmt.Sprintf("%s steward does not change %s: %s.", found, m.Host, m.Foreign),
		m.ForeignAdvice.Or(worstAdvice(m))).because(causes)
}

func refusal(found string, next hint.Text) Choice {
	return Choice{Order: Order{Action: Refuse}, Found: found, Next: next}
}

// worstAdvice returns what health says about a master's worst finding.
func worstAdvice(m Master) hint.Text {
	if len(m.Findings) == 0 {
		return doctorThere
	}
	return m.Findings[0].Next.Or(doctorThere)
}

// continuePlan comes before any diagnosis, since a plan stops things on purpose.
func (s *scene) continuePlan() (Choice, bool) {
	seeing := s.where(func(m Master) bool { return m.Plan != nil })
	if len(seeing) == 0 {
		return Choice{}, false
	}
	taking := s.where(func(m Master) bool { return m.Plan != nil && m.Plan.Mine })
	p := seeing[0].Plan
	found := fmt.Sprintf("A plan that was made on %s is unfinished: %s.", p.By, p.Title)
	if len(taking) == 0 || p.Kind == OtherPlan {
		c := refusal(found, hint.F("see what it waits for: {steward plan status %s}; "+
			"if nobody will finish it: {steward plan close %[1]s --force REASON}", p.ID))
		if p.Kind != OtherPlan {
			c.Patience = joiningTime
		}
		return c, true
	}
	m := taking[0]
	c := Choice{Order: Order{Plan: p.ID}, On: []string{m.Host}, Found: found, Does: "Continue it."}
	switch {
	case p.Kind == RestorePlan:
		other, isRefused := s.refuseOtherPoint(taking)
		if isRefused {
			return other, true
		}
		if s.Point != "" && !slices.ContainsFunc(taking, func(m Master) bool { return s.isAskedFor(m.Plan) }) {
			c.Found += fmt.Sprintf(" It restores revision %d, which is NOT COMPARED with %s.", p.Revision, s.Point)
		}
		question, isAsked := s.askAgain(taking)
		if isAsked {
			return question, true
		}
		leading := s.where(func(m Master) bool { return m.Plan != nil && m.Plan.Mine && m.Plan.Leads })
		following := slices.DeleteFunc(slices.Clone(taking), func(m Master) bool { return m.Plan.Leads })
		c.Action, c.On = Continue, hosts(slices.Concat(leading, following))
		c.Loses = passedOver(taking, p.Revision)
		isStaying := func(name string) bool { return !slices.Contains(s.Gone, name) }
		if len(leading) > 0 {
			c.Gone = slices.DeleteFunc(slices.Clone(leading[0].Plan.Awaited), isStaying)
		}
		if m.Plan.Late && len(leading) == 0 { // nothing makes late masters wait for each other
			c.On = c.On[:1]
		}
	case m.Plan.Leads && m.Plan.Adds != (Member{}):
		c.Action, c.Member, c.SetAside = Rejoin, m.Plan.Adds, true
		for i, side := range slices.Backward(s.sides) {
			if side.Quorum && len(side.endpoints(m.Self)) > 0 {
				c.Endpoints, s.kept = side.endpoints(m.Self), &s.sides[i]
			}
		}
	default:
		c.Action, c.Member = Resume, m.Plan.Adds
	}
	if p.Kind == MemberPlan {
		c = s.askForLogin(c)
	}
	return c, true
}

// passedOver names the disks that go further than a restore point.
func passedOver(masters []Master, revision int64) string {
	var all []string
	for _, m := range masters {
		isRestored := probe.DataReplaces(m.Disk.Revision, revision)
		if m.Disk.Revision > revision && !isRestored {
			all = append(all, fmt.Sprintf("%s on %s is at revision %d", m.Disk.Dir, m.Host, m.Disk.Revision))
		}
	}
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: what follows revision %d stays only in the renamed directory.", list(all), revision)
}

func (side Side) endpoints(except Member) (all []string) {
	for _, m := range side.Members {
		if !m.is(except) && m.Endpoint != "" {
			all = append(all, m.Endpoint)
		}
	}
	return all
}

// renewCertificates comes early: with expired certificates, healthy members look dead.
func (s *scene) renewCertificates() (Choice, bool) {
	if !slices.ContainsFunc(s.masters, func(m Master) bool { return m.ExpiredAnywhere }) {
		return Choice{}, false
	}
	const found = "Certificates have expired."
	expired := s.where(func(m Master) bool { return m.Expired && !s.tried(Renew, m.Host) })
	if len(expired) > 0 {
		return Choice{
			Order: Order{Action: Renew}, On: hosts(expired[:1]), Found: found,
			Does: "Replace them, and restart only the programs that must load them.",
		}, true
	}
	left := s.where(func(m Master) bool { return m.Expired })
	if len(left) > 0 {
		return refusal(found, worstAdvice(left[0])), true
	}
	c := s.elsewhere(found, "each of the other masters in turn")
	c.Patience = electionTime
	return c, true
}

// planner returns the master that makes a plan from the store. One that needs no kit is quicker.
func (s *scene) planner() Master {
	for _, m := range s.masters {
		if !m.Blank && !s.isGone(m.Self) {
			return m
		}
	}
	return s.masters[0]
}

func (s *scene) isGone(m Member) bool { return slices.Contains(s.Gone, m.Label()) }

// isGivenUp reports whether a person has said that a member has no data worth waiting for.
func (s *scene) isGivenUp(m Member) bool { return s.isGone(m) || slices.Contains(s.Wiped, m.Label()) }

func (s *scene) withoutGone(voters []Member) []Member {
	return slices.DeleteFunc(slices.Clone(voters), s.isGone)
}

// critical returns the first master with a critical finding; nil if there is none.
func (s *scene) critical() *Master {
	isCritical := func(m Master) bool { return health.Worst(m.Findings) == health.Critical }
	i := slices.IndexFunc(s.masters, isCritical)
	if i < 0 {
		return nil
	}
	return &s.masters[i]
}
