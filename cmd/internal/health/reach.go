package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// reach judges which members answer.
func (j *judge) reach() {
	if j.View.Unasked {
		j.add(Info, "members-unseen", 0, draft{
			Text:     "this machine has no etcd, so only the backups are judged",
			Evidence: "it takes no snapshots, and no endpoints are set",
			Next:     hint.F("to check the members, on a master: {steward health}").Elsewhere(),
		})
		return
	}
	refused := slices.ContainsFunc(j.View.Answers, func(a probe.Answer) bool { return a.AuthRefused })
	if len(j.up) == 0 && !refused {
		next := steps(hint.F("on each master: {steward doctor}"),
			hint.F("if no member can be started and a data directory is left, on its machine: %s", restoreSurvivor),
			when("if none is left", j.advice.Recover()))
		if j.Owner != nil && j.Owner.Controller != nil {
			next = hint.F("k0s lets only this controller's member be asked, so the others may work: {steward recover}")
		}
		evidence := j.View.Silence()
		if j.Obstacle != nil {
			evidence = j.Obstacle.Text
		}
		if j.Obstacle != nil && j.Obstacle.Output != "" {
			evidence += "; its last error: " + j.Obstacle.Output
		}
		j.add(Critical, NoAnswer, 0, draft{Text: "no member answers", Evidence: evidence, Next: next})
	}
	for i := range j.View.Answers {
		j.endpoint(&j.View.Answers[i])
	}
	for _, m := range j.agreed.Members {
		if j.isMisrouted(m) && !j.minority {
			j.add(Warning, "misrouted", m.ID, draft{
				Text:     "its advertised client URL does not lead other machines to it",
				Evidence: strings.Join(m.ClientURLs, ", ") + "; it should be " + m.AtPeer(),
				Next:     j.readvertise(m.ID),
			})
		}
		switch {
		case j.view.ByID(m.ID) != nil, j.stranger(m) != nil: // the latter is a finding of its own
		case j.minority && j.failsHandshake(m.ID): // the way to it is open
			j.silent(m)
		case j.minority && j.standings[m.ID].IsHidden():
		case m.Name == "":
			role := "voter"
			if m.Learner {
				role = "learner"
			}
			j.add(Warning, "never-started", m.ID, draft{
				Text:     "was added as a " + role + ", and has never started",
				Evidence: strings.Join(m.PeerURLs, ", "),
				Next: steps(hint.F("if a plan is adding it, resume that: {steward plan list}"),
					when("otherwise", j.advice.Remove(m.ID)).Or(j.firstStep())),
				Recoverable: true,
			})
		case j.minority:
			j.add(Warning, "unreachable", m.ID, draft{
				Text: "is down, or cut off from the others", Next: onItsHost, Confidence: Likely,
				Evidence: j.signOfDeath(m.ID),
			})
		default:
			j.silent(m)
		}
	}
}

// isMisrouted reports whether a member's client URL is a mistake. A distribution may choose loopback, as k0s
// does.
func (j *judge) isMisrouted(m probe.Member) bool {
	isChosen := j.Owner != nil && slices.ContainsFunc(m.ClientURLs, address.IsLoopback)
	return probe.Misled(m, j.agreed.Members) && !isChosen
}

// endpoint judges an endpoint.
func (j *judge) endpoint(a *probe.Answer) {
	who := cmp.Or(a.MemberID, a.Named)
	switch {
	case a.Proxy:
		j.add(Warning, "endpoint", 0, draft{
			Member: a.Endpoint, Text: "this endpoint is a gRPC proxy, which hides the members",
			Evidence: "its member list names only proxies",
			Next:     hint.Plain("set --endpoints to the members' own client URLs, as in the proxy's --endpoints"),
		})
	case a.AuthRefused:
		severity, f := Warning, draft{
			Text: "denies this user some requests",
			Next: hint.Plain("use a user with the role root, or a certificate whose common name is one"),
		}
		if who == 0 {
			f.Member = a.Endpoint
		}
		if a.AuthErr != nil {
			f.Evidence, f.Next = a.AuthErr.Error(), fail.AdviceOf(a.AuthErr).Or(f.Next)
		}
		if len(j.up) == 0 {
			severity, f.Text = Critical, "denies this user all requests"
		}
		if len(j.up) == 0 && errors.Is(a.AuthErr, probe.ErrLoginQuorum) {
			f.Text, f.Confidence, f.Recoverable = "runs, but has no quorum to check the password", Likely, true
			f.Next = steps(hint.Plain("start etcd on the other members"),
				hint.F("if that is impossible and a data directory is left, on its machine: %s", restoreSurvivor),
				hint.F("to see more, %s", f.Next))
		}
		j.add(severity, "auth-refused", who, f)
	case a.Err != nil && a.Given && len(j.up) > 0 && len(j.agreed.Members) == 0: // it may well be a member
		j.add(Warning, "endpoint", 0, draft{
			Member: a.Endpoint, Text: "this endpoint does not answer", Evidence: a.Err.Error(), Next: onItsHost,
		})
	case a.Err != nil && a.Given && a.Named == 0:
		j.add(Warning, "endpoint", 0, draft{
			Member: a.Endpoint, Text: "this endpoint does not answer, and no member advertises it",
			Evidence: a.Err.Error(), Next: steps(fail.AdviceOf(a.Err).Or(hint.Plain("check --endpoints")),
				when("if it is no member, leave it out", j.askOurs())),
		})
	case a.Err == nil && a.ClusterID == j.agreed.ClusterID && a.Named != 0 && a.Named != a.MemberID &&
		!j.isMisled(a.Named):
		j.add(Warning, "misrouted", a.Named, draft{
			Text:     "its client URL leads to another member",
			Evidence: fmt.Sprintf("%s is answered by %s", a.Endpoint, j.name(a.MemberID)),
			Next:     j.readvertise(a.Named),
		})
	}
	for _, text := range a.Errors {
		if !strings.Contains(text, "no leader") { // a finding of its own
			j.add(Warning, "server-error", a.MemberID,
				draft{Text: "reports an error", Evidence: text, Next: onItsHost})
		}
	}
}

// failsHandshake reports whether a member has shown a certificate, and then no answer.
func (j *judge) failsHandshake(id uint64) bool {
	return slices.ContainsFunc(j.View.Answers,
		func(a probe.Answer) bool { return a.Named == id && a.Err != nil && len(a.Certificates) > 0 })
}

// signOfDeath returns why a member counts as down where most members cannot be asked.
func (j *judge) signOfDeath(id uint64) string {
	if err := j.View.SilentPeers[id]; err != nil && j.isNearPeers() {
		return err.Error()
	}
	return "the metrics of " + j.names(j.ours()) + " show no messages from it"
}

// unseen says how to check the members of a cluster that has a quorum and cannot be seen from here.
func (j *judge) unseen() {
	var names []string
	next := hint.Plain("to see them, run this check on each of their machines")
	for _, m := range j.agreed.Members {
		if !j.minority || !j.standings[m.ID].IsHidden() {
			continue
		}
		if len(names) == 0 && probe.Misled(m, j.agreed.Members) && j.Owner == nil {
			next = steps(next, hint.F("for one machine to see all, add each member's own address, such as %s, to its --listen-client-urls and make it its --advertise-client-urls",
				m.AtPeer()))
		}
		names = append(names, j.name(m.ID))
	}
	if len(names) > 0 {
		j.add(Info, "members-unseen", 0, draft{
			Text:     "the cluster has a quorum, but not every member can be seen from here",
			Evidence: "no answer from " + strings.Join(names, ", "), Next: next,
		})
	}
}

// isNearPeers reports whether this machine should reach the peer ports. If it reaches none, and the members
// reach each other, a firewall or a forwarded port is in between.
func (j *judge) isNearPeers() bool {
	return slices.ContainsFunc(j.up, func(a *probe.Answer) bool {
		return a.PeerAsked && a.PeerErr == nil || address.IsLoopback(a.Endpoint) && !j.agreed.Quorum
	})
}

// peers judges whether the peer URLs can be reached.
func (j *judge) peers() {
	for _, a := range j.ours() {
		severity := Warning
		switch {
		case a.PeerErr == nil:
			continue
		case len(j.agreed.Members) == 1 && j.agreed.Members[0].Leads(a.Endpoint) &&
			address.IsLoopback(a.Endpoint):
			severity = Info // it matters only once a second member is added
		case !j.isNearPeers():
			continue
		}
		j.add(severity, PeerUnreachable, a.MemberID, draft{
			Text:     "answers clients, but its peer URL cannot be reached from here",
			Evidence: a.PeerErr.Error(), Confidence: Likely,
			Next: steps(hint.F("check its peer port and the firewall, %s", onItsHost),
				when("if its address changed", j.advice.Readdress(a.MemberID))),
			Recoverable: true,
		})
	}
}

// silent judges a member that has started before and does not answer now.
func (j *judge) silent(m probe.Member) {
	var why []string
	var access hint.Text
	for _, a := range j.View.Answers {
		if a.Named != m.ID {
			continue
		}
		if a.Err == nil || a.AuthRefused {
			return // its URL leads to another member, or it does answer: findings of their own
		}
		why = append(why, fmt.Sprintf("%s: %v", a.Endpoint, a.Err))
		access = fail.AdviceOf(a.Err).Or(hint.F("{steward config show}"))
	}
	if j.isMisrouted(m) {
		return // unknown until its URL is right
	}
	f := draft{Text: "does not answer from here", Evidence: strings.Join(why, "; "), Next: onItsHost}
	switch {
	case j.standings[m.ID] == probe.Heard:
		f.Text = "does not answer from here, although the other members hear it"
		f.Next = hint.F("check its client port and the firewall, %s", onItsHost)
	case j.state.CanCommit(): // otherwise quorum-lost says what to do
		f.Next = j.ifLeft(m).Or(steps(f.Next, j.ifLost(m.ID)))
	}
	switch {
	case len(m.ClientURLs) == 0:
		f.Text, f.Evidence = "advertises no client URL, so it cannot be asked", strings.Join(m.PeerURLs, ", ")
		f.Next = j.readvertise(m.ID)
	case len(why) == 0:
		f.Evidence, f.Confidence = "it was not asked: "+strings.Join(m.ClientURLs, ", "), Possible
	case strings.Contains(f.Evidence, "certificate") || strings.Contains(f.Evidence, "TLS"):
		f.Next = access // it runs, and the way to it is wrong
	}
	j.add(Warning, "unreachable", m.ID, f)
}
