package recovery

import (
	"fmt"
	"slices"

	"etcd-steward/internal/hint"
)

// stopOldMembers is the check that a restore's plan would not refuse, or wait for, an etcd of the old
// cluster. Those that this run reaches are stopped first. Any other is left to the person.
func (s *scene) stopOldMembers(c Choice) Choice {
	if !slices.Contains([]Action{Survive, Restore, Rewind}, c.Action) || s.Mapped {
		return c
	}
	isLeftOut := func(m Member) bool {
		return slices.Contains(c.Gone, m.Label()) && !slices.Contains(c.Removes, m.Label())
	}
	// A file would have all masters restored, so nobody has said what has become of the silent ones.
	isOutsider := func(v Member) bool {
		isUnknown := c.Action == Rewind && !s.isGivenUp(v) && (s.mayRun(v) || !s.hasReplied(v, Closed))
		return isLeftOut(v) && s.masterOf(v) == nil && (s.told(v).Cluster != "" || isUnknown)
	}
	var names []string
	voters := Voters(s.masters)
	if c.Action == Survive {
		voters = s.votersOn(*s.named(c.On[0]))
	}
	for _, v := range voters {
		if isOutsider(v) {
			names = append(names, v.Label())
		}
	}
	if len(names) > 0 {
		return s.refuseOutsiders(c, names)
	}
	running := s.where(func(m Master) bool { return m.Running && !s.tried(Stop, m.Host) })
	stopping := slices.DeleteFunc(slices.Clone(running), func(m Master) bool { return !isLeftOut(m.Self) })
	switch {
	case c.Action == Survive && len(s.masters) > 1 && len(running) > 0:
		// The end of a log can be read only while its etcd is stopped.
		others := s.where(func(m Master) bool { return m.Disk.State != NoData && m.Host != c.On[0] })
		c.Order, c.On = Order{Action: Stop}, append(c.On, hosts(others)...)
	case c.Action != Survive && len(stopping) > 0:
		c.Order, c.On = Order{Action: Stop}, hosts(stopping)
		c.Does = fmt.Sprintf("Stop etcd on %s. %s", list(c.On), c.Does)
	}
	return c
}

func (s *scene) refuseOutsiders(c Choice, names []string) Choice {
	slices.Sort(names)
	flags := slices.Concat(s.PointFlags, s.answers(names...))
	switch {
	case c.Use != "":
		flags = append(flags, "--use", s.named(c.On[0]).Self.Label())
	case c.Timeline != "":
		flags = append(flags, "--use", UseStore)
	}
	return refusal(fmt.Sprintf("%s etcd may still run on %s, which would take no part in the restore.", c.Found, list(names)),
		hint.F("to do everything from here: %s; or stop etcd on %s, then: {steward recover %s}", s.onAllMasters(),
			list(names), flags))
}

// onAllMasters returns this run with --ssh. A member's name need not be that of its machine.
func (s *scene) onAllMasters() hint.Text {
	all := hosts(s.masters)
	for _, v := range s.withoutGone(Voters(s.masters)) {
		if s.masterOf(v) == nil && v.isOutside() {
			all = append(all, hostOf(v.PeerURL))
		}
	}
	return hint.F("{steward recover --ssh %s %s}", joinFlag(all), s.PointFlags)
}
