package recovery

import (
	"cmp"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/host"
)

// Applies reports whether a checkup is of a cluster that `steward recover` may change.
func Applies(in health.Input) bool {
	return in.View != nil && !in.View.Unasked && in.Owner == nil && in.Unrestorable == nil &&
		len(in.Forced) == 0 && in.Place.Pods == nil // in pods, each finding names the member
}

// Helps reports whether `steward recover` has something to do or to ask, as far as a survey can tell. A
// survey reads no disk, and so sees every machine from outside.
func Helps(in health.Input, findings []health.Finding) bool {
	m := Observe(in, findings)
	// If no member answers, none names the others.
	m.Configured = []Member{{Name: cmp.Or(in.Place.Name, "a master"), PeerURL: in.Place.PeerURL}}
	return Applies(in) && Foresee(m).Helps
}

// An Outlook is what `steward recover` would do on a master.
type Outlook struct {
	// Helps reports that it has something to do or to ask, and Repairs that it would take a step here.
	Helps, Repairs bool
	// Cause is the first of [Causes], if `steward recover` would leave that to a person; nil otherwise.
	Cause *host.Cause
}

// Foresee makes the choice of `steward recover` with the facts that `steward health` has.
func Foresee(m Master) Outlook {
	m.PlanStatus = fact.Found(false) // recover reads it, and continues or names the plan
	m.Disk.SurplusStatus = fact.Found(m.Disk.Surplus != "")
	if len(m.Findings) == 0 {
		return Outlook{}
	}
	action, causes := Choose([]Master{m}, Wishes{}).Action, Causes([]Master{m})
	// A start only tries whether the cause is still there. Each other step has been chosen in spite of it.
	isStep := action.Weight() > 0 && action != Start
	switch {
	case action == Nothing && (len(causes) == 0 || !causes[0].IsAlarm()), action == AskLogin:
		return Outlook{}
	case action == Nothing, !isStep && hasLasting(causes),
		action == Refuse && len(causes) > 0 && causes[0].Rank == host.RankNetwork:
		return Outlook{Cause: &causes[0]}
	}
	return Outlook{Helps: action != Refuse, Repairs: action.Weight() > 0}
}
