package health

import (
	"cmp"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// withoutStore adapts advice to a machine without a store. A new machine then joins by itself, and a restore
// takes a file. Setup comes only before the steps that cannot do without it.
func (j *judge) withoutStore(advice hint.Text) hint.Text {
	next := advice.Parsed() // membership gives its advice as strings
	var all []hint.Step
	ready := next.Has("setup")
	for _, step := range next.Steps() {
		switch {
		case step.Do.Has("member replace", "member add"):
			step = onNewMachine(step, j.joinURL(next.Has("member update")))
		case !ready && step.Do.Has("backup", "tls rotate"):
			all = append(all, hint.Step{Condition: "the next step needs a store", Do: hint.F("{steward setup}")})
			ready = true
		}
		all = append(all, step)
	}
	if next.Has("restore plan") {
		all = append(all, hint.Step{
			Condition: "if you only have a snapshot file", Do: hint.F("{steward restore plan --from-file FILE}"),
		})
	}
	adapted := hint.Remedy(all...)
	if adapted.String() == advice.String() {
		return advice // with only the commands that its author has named
	}
	return adapted
}

// onNewMachine returns a step that the joining machine takes by itself, with the help of the member at url.
func onNewMachine(step hint.Step, url string) hint.Step {
	step.Do = step.Do.Map(func(c hint.Command) hint.Command {
		if c.Is("member replace", "member add") {
			c.Words = append(c.Words, "--endpoints", url)
		}
		return c
	})
	switch {
	case step.Machine != "":
		step.Machine += ", typed there"
	case step.Condition != "" && step.Do.Has("member replace"):
		return hint.Step{Machine: "on its machine or a new one, " + step.Condition, Do: step.Do}
	default:
		step.Machine = "on the new machine"
	}
	return step
}

// joinURL returns the client URL of a voter, for another machine. If the only one is still to leave
// localhost, its host is a placeholder.
func (w *adviser) joinURL(leavesLocalhost bool) (url string) {
	for _, a := range w.view.Answers {
		if a.Err != nil || a.Learner || a.Proxy || a.ClusterID != w.agreed.ClusterID ||
			w.sides.StateOf(a.MemberID) == probe.MemberDiverged {
			continue
		}
		// The leader is least likely to be the member that is replaced.
		if !address.IsLoopback(a.Endpoint) && (address.IsLoopback(url) || a.MemberID == w.agreed.Leader) {
			url = a.Endpoint
		}
		url = cmp.Or(url, a.Endpoint)
	}
	if scheme, _, _ := strings.Cut(url, "://"); leavesLocalhost && address.IsLoopback(url) {
		return scheme + "://THIS_HOST" + url[strings.LastIndex(url, ":"):]
	}
	return url
}
