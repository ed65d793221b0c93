package health

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/sides"
)

// withoutStore adapts advice to a machine without a store. A new machine then joins by itself, and a restore
// takes a file. Setup comes only before the steps that cannot do without it.
func (j *judge) withoutStore(next hint.Text) hint.Text {
	has := func(step string, commands ...string) bool {
		return slices.ContainsFunc(commands, func(c string) bool { return strings.Contains(step, "steward "+c) })
	}
	whole := next.String()
	var all []string
	ready := has(whole, "setup")
	for step := range strings.SplitSeq(whole, "; ") {
		switch {
		case has(step, "member replace ", "member add "):
			step = onNewMachine(step) + " " + hint.F("{--endpoints %s}", j.joinURL(has(whole, "member update "))).String()
		case !ready && has(step, "backup ", "tls rotate "):
			all, ready = append(all, hint.F("the next step needs a store: {steward setup}").String()), true
		}
		all = append(all, step)
	}
	if has(whole, "restore plan") {
		all = append(all, hint.F("if you only have a snapshot file: {steward restore plan --from-file FILE}").String())
	}
	if adapted := strings.Join(all, "; "); adapted != whole {
		return hint.Parse(adapted)
	}
	return next
}

// onNewMachine adds to a step where its command is typed.
func onNewMachine(step string) string {
	condition, command, ok := strings.Cut(step, ": steward ")
	switch {
	case !ok:
		return "on the new machine: " + step
	case strings.HasPrefix(command, "member replace "):
		return "on its machine or a new one, " + step
	case strings.Contains(condition, "machine"):
		return condition + ", typed there: steward " + command
	}
	return condition + ", on the new machine: steward " + command
}

// joinURL returns the client URL of a voter, for another machine. If the only one is still to leave
// localhost, its host is a placeholder.
func (w *adviser) joinURL(leavesLocalhost bool) (url string) {
	for _, a := range w.view.Answers {
		if a.Err != nil || a.Learner || a.Proxy || a.ClusterID != w.agreed.ClusterID ||
			w.sides.StateOf(a.MemberID) == sides.Diverged {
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
