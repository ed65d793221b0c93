package incident

import (
	"slices"
	"time"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
)

// This file translates facts and choices between release 0.6.0 and later ones, for `steward recover --ssh`.

// FromOlder completes the facts that a master of release 0.6.0 has sent. That release sends a problem with
// the store, and takes every other failure for an absence.
func (m Master) FromOlder() Master {
	m.IsOlder = true
	if m.Store.Problem == "" {
		m.Store.State = fact.Found(m.Store.Revision > 0).State
	}
	if m.Complaint != nil {
		m.Faults = []Cause{*m.Complaint}
	}
	m.PlanStatus = fact.Found(m.Plan != nil)
	m.Store.KitStatus = fact.Found(len(m.Store.KitHosts) > 0)
	m.Disk.SurplusStatus = fact.Found(m.Disk.Surplus != "")
	return m
}

// ForOlder returns the facts with the meanings that a run of release 0.6.0 expects.
func (m Master) ForOlder() Master {
	if !m.Store.Break { // that release takes a founding for a contradiction of the store
		m.Disk.Founded = time.Time{}
	}
	return m
}

// supported refuses a step that release 0.6.0 lacks, and a question that leads to such a step.
func (s *scene) supported(c Choice) Choice {
	isSuccession := c.Action == AskReplaced || (c.Action == RestoreKit && len(c.Moves) > 0)
	isNew := isSuccession || c.Action == Accept || c.Action == StartAdded
	// Without a lock, the other masters join after the restore, which that release refuses.
	needsAll := s.NoLock && c.Action.Weight() == Restore.Weight()
	older := hosts(s.where(func(m Master) bool {
		return m.IsOlder && ((isNew && slices.Contains(c.On, m.Host)) || (needsAll && !s.isGone(m.Self)))
	}))
	if len(older) == 0 {
		return c
	}
	return refusal(c.Found+" Release 0.6.0 lacks the step for that.",
		hint.F("install a newer steward on %s, and type this command again", list(older)))
}

// describeOlder returns what a success has not looked at, in a sentence that begins with a space.
func (s *scene) describeOlder() string {
	older := hosts(s.where(func(m Master) bool { return m.IsOlder }))
	if len(older) == 0 {
		return ""
	}
	return " Release 0.6.0 on " + list(older) + " has NOT CHECKED the control plane, or whether etcd began empty."
}
