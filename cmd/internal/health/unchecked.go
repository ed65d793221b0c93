package health

import "slices"

// Unrefuted returns the findings of an earlier report that this one lacks only because their check could not
// run. They still hold.
func (r Report) Unrefuted(earlier []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(earlier), func(old Finding) bool {
		isRepeated := func(f Finding) bool { return f.Kind == old.Kind && f.MemberID == old.MemberID }
		isBlind := func(c Check) bool {
			return c.Name == old.check && slices.ContainsFunc(c.Omissions, old.isOmitted)
		}
		// An answer refutes silence, whatever it lacks.
		hasAnswered := old.Kind == NoAnswer || old.Kind == "endpoint"
		return old.Severity == Info || hasAnswered || slices.ContainsFunc(r.Findings, isRepeated) ||
			!slices.ContainsFunc(r.Checks, isBlind)
	})
}

// isOmitted reports whether a check has missed the whole cluster, or the finding's member.
func (f Finding) isOmitted(o Omission) bool {
	return len(o.Members) == 0 || slices.Contains(o.Members, f.Member)
}
