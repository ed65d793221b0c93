package recovery

import (
	"cmp"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/fact"
	"etcd-steward/internal/hint"
)

// A Use says what `steward recover` can do about the findings of a checkup.
type Use int

// The uses.
const (
	// Useless is for a cluster that it must not change, or would find nothing to do about.
	Useless Use = iota
	// Allowed is for a checkup that has seen too little to rule it out, such as a daemon's survey.
	Allowed
	Helpful
)

// UseOfRecover judges a survey of the members, which has read neither a disk nor the store.
func UseOfRecover(in health.Input, findings []health.Finding) Use {
	switch {
	case Helps(in, findings):
		return Helpful
	case Applies(in):
		return Allowed
	}
	return Useless
}

// FirstAdvice returns what a person should do first about a finding: command, which is the caller's way to
// say `steward recover`, or else the finding's own advice. health, the status page and messages all show it.
func FirstAdvice(f health.Finding, use Use, command hint.Text) hint.Text {
	own := hint.Behind(f.Remedy, f.Next)
	switch {
	case f.Severity == health.Info:
	case f.Kind == health.NoAnswer && f.Cause == health.CauseObstacle && !Covers("", own):
		// Its advice removes the reason why etcd does not start.
	case use == Helpful && Covers(f.Kind, own),
		use == Allowed && f.Severity == health.Critical && health.HasTrait(f.Kind, health.TraitRecoverable):
		return command
	}
	return own
}

// Covers reports whether a finding's advice is something that `steward recover` would choose or rule out by
// itself. That for a missing member names no command right after an election.
func Covers(kind health.Kind, advice hint.Text) bool {
	if health.HasTrait(kind, health.TraitRecoverable) {
		return true
	}
	return advice.Has("member add", "member remove", "member replace", "member update", "member move-leader",
		"restore plan", "restore run", "restore survivor", "restore kit", "tls recover", "nospace", "alarm disarm")
}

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
	Cause *Cause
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
		action == Refuse && len(causes) > 0 && causes[0].rank == rankNetwork:
		return Outlook{Cause: &causes[0]}
	}
	return Outlook{Helps: action != Refuse, Repairs: action.Weight() > 0}
}
