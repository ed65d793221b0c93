package incident

import (
	"cmp"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/trait"
	"etcd-steward/membership/health"
)

// Covers reports whether a finding's advice is something that `steward recover` would choose or rule out by
// itself. That for a missing member names no command right after an election.
func Covers(kind health.Kind, advice hint.Text) bool {
	if trait.Has(kind, trait.Recoverable) {
		return true
	}
	return advice.Has("member add", "member remove", "member replace", "member update", "member move-leader",
		"restore plan", "restore run", "restore survivor", "restore kit", "tls recover", "nospace", "alarm disarm")
}

// Applies reports whether a checkup is of a cluster that `steward recover` may change.
func Applies(in health.Input) bool {
	return in.View != nil && !in.View.Unasked && in.Owner == nil && in.Unrestorable == nil &&
		len(in.Forced) == 0
}

// Helps reports whether `steward recover` has something to do or to ask, as far as a checkup can tell. It
// reads no disk, and so sees every machine from outside.
func Helps(in health.Input, findings []health.Finding) bool {
	if !Applies(in) || (in.Obstacle != nil && in.Obstacle.Manual) {
		return false
	}
	m := Observe(in, findings)
	// If no member answers, none names the others.
	m.Configured = []Member{{Name: cmp.Or(in.Place.Name, "a master"), PeerURL: in.Place.PeerURL}}
	if len(m.Findings) == 0 {
		return false
	}
	action := Choose([]Master{m}, Wishes{}).Action
	return action != Nothing && action != Refuse && action != AskLogin
}
